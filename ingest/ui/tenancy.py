"""Tenant selection for server-rendered pages, which take it from the ``tenant`` query parameter instead of a header."""

from urllib.parse import urlencode

from django.conf import settings
from django.http import HttpRequest

from ingest.api.access.tenancy import Scope, tenants_of
from ingest.profiles.reasons import Rejection


def tenants_of_page(request: HttpRequest, scope: Scope) -> tuple[str, ...] | Rejection:
    """Return the tenants in the query string, or else those that :func:`tenants_of` finds in the request."""
    if settings.INGEST.multitenancy_enabled and request.GET.get("tenant"):
        request.META["HTTP_X_SCOPE_ORGID"] = request.GET["tenant"]
    return tenants_of(request, scope)


def with_tenant(path: str, tenant: str) -> str:
    """Append the ``tenant`` parameter to a path if multi-tenancy is on."""
    if not settings.INGEST.multitenancy_enabled:
        return path
    return f"{path}{'&' if '?' in path else '?'}{urlencode({'tenant': tenant})}"
