"""The tenant of a page that the server fills in."""

from __future__ import annotations

from django.conf import settings
from django.http import HttpRequest

from ingest.api.access.tenancy import Scope, tenants_of
from ingest.profiles.reasons import Rejection


def tenants_of_page(request: HttpRequest, scope: Scope) -> tuple[str, ...] | Rejection:
    """Return the tenants that the address names, as scripts do with a header, or that of the session."""
    if settings.INGEST.multitenancy_enabled and request.GET.get("tenant"):
        request.META["HTTP_X_SCOPE_ORGID"] = request.GET["tenant"]
    return tenants_of(request, scope)
