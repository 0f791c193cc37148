"""The tenant of pages that the server fills: their address names it, as scripts do with a header."""

from __future__ import annotations

from urllib.parse import urlencode

from django.conf import settings
from django.http import HttpRequest

from ingest.api.access.tenancy import Scope, tenants_of
from ingest.profiles.reasons import Rejection


def tenants_of_page(request: HttpRequest, scope: Scope) -> tuple[str, ...] | Rejection:
    """Return the tenants that the address names, or that of the session."""
    if settings.INGEST.multitenancy_enabled and request.GET.get("tenant"):
        request.META["HTTP_X_SCOPE_ORGID"] = request.GET["tenant"]
    return tenants_of(request, scope)


def with_tenant(path: str, tenant: str) -> str:
    """Return a path of this site for the tenant of the page."""
    if not settings.INGEST.multitenancy_enabled:
        return path
    return f"{path}{'&' if '?' in path else '?'}{urlencode({'tenant': tenant})}"
