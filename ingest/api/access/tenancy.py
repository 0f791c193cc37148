"""Determines the tenants of a request, and checks the caller's permissions for those tenants."""

from django.conf import settings

from ingest.access.policy import rejection_for, resolve_tenants
from ingest.access.types import Principal, Scope
from ingest.api.access.credentials import Request, audit_denial, principal_of
from ingest.api.access.gate import credentials_needed, cross_origin_rejection
from ingest.application import single_tenancy
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.tenant import DEFAULT_TENANT, validate_tenant, validate_tenants

__all__ = ["Request", "Scope", "no_tenant", "only_one", "tenants_of"]


def tenants_of(request: Request, scope: Scope) -> tuple[str, ...] | Rejection:
    """Return the tenant ids of a request.

    Returns a rejection if the request names no valid tenant or lacks permission for ``scope``. Only a query may name
    several tenants; their ids are returned sorted.

    With multi-tenancy off, ``X-Scope-OrgID`` is ignored and the default tenant is used, so that a client configured for
    a hosted service works unchanged. Only a query whose result would include other tenants' pushes is rejected.

    If the request needs credentials, they determine the permissions. If the header is missing, they determine the
    tenant, even where they are not needed.
    """
    if (cross_origin := cross_origin_rejection(request.META)) is not None:
        audit_denial(request, cross_origin)
        return cross_origin
    if not (credentials_needed(request.META, scope is Scope.PUSH) or _has_only_credentials(request)):
        return _requested_tenants(request, scope)
    principal = principal_of(request)
    if isinstance(principal, Rejection):
        audit_denial(request, principal)
        return principal
    tenants = _resolve_tenants(request, principal, scope)
    if isinstance(tenants, Rejection):
        if tenants.reason is Reason.FORBIDDEN:
            audit_denial(request, tenants, principal.name)
        return tenants
    rejection = rejection_for(principal, tenants, scope, settings.INGEST.multitenancy_enabled)
    if rejection is None:
        return tenants
    audit_denial(request, rejection, principal.name, "|".join(tenants))
    return rejection


def no_tenant(request: Request) -> tuple[str, ...] | Rejection:
    """Authenticate a call that does not apply to any tenant. Return an empty tuple of tenants, or a rejection."""
    outcome: Principal | Rejection | None = cross_origin_rejection(request.META)
    if outcome is None and credentials_needed(request.META):
        outcome = principal_of(request)
    if isinstance(outcome, Rejection):
        audit_denial(request, outcome)
        return outcome
    return ()


def only_one(tenants: tuple[str, ...]) -> str | Rejection:
    """Return the single tenant, or a rejection if there are several."""
    if len(tenants) > 1:
        return Rejection(Reason.BAD_TENANT, "exactly one tenant id is allowed here, but several were sent")
    return tenants[0]


def _has_only_credentials(request: Request) -> bool:
    """Return whether nothing but the request's credentials can select its tenant."""
    headers = request.META
    is_unnamed = settings.INGEST.multitenancy_enabled and not headers.get("HTTP_X_SCOPE_ORGID")
    return bool(is_unnamed and headers.get("HTTP_AUTHORIZATION"))


def _resolve_tenants(request: Request, principal: Principal, scope: Scope) -> tuple[str, ...] | Rejection:
    """Return the tenants that the request names. If it names none, derive the tenant from ``principal``."""
    named: tuple[str, ...] | Rejection = ()
    if request.META.get("HTTP_X_SCOPE_ORGID") or not settings.INGEST.multitenancy_enabled:
        named = _requested_tenants(request, scope)
    return named if isinstance(named, Rejection) else resolve_tenants(principal, named)


def _requested_tenants(request: Request, scope: Scope) -> tuple[str, ...] | Rejection:
    """Return the tenants named by the request, without regard to its credentials."""
    named = request.META.get("HTTP_X_SCOPE_ORGID", "")
    if not settings.INGEST.multitenancy_enabled:
        if scope is Scope.PUSH:
            single_tenancy.note_push(named)
        elif (rejection := single_tenancy.check_query(named)) is not None:
            return rejection
        return (DEFAULT_TENANT,)
    if scope is Scope.QUERY:
        return validate_tenants(named)
    tenant = validate_tenant(named)
    return tenant if isinstance(tenant, Rejection) else (tenant,)
