"""Determines the tenants of a request and checks the caller's permissions for those tenants.

If the request names a tenant that the caller may not access, the request is denied; there is no fallback to another
tenant. This module never checks whether a tenant exists, so a rejection does not reveal which tenants exist.
"""

from ingest.access.types import Principal, Scope
from ingest.profiles.reasons import Reason, Rejection

_TO_DO = {Scope.PUSH: "push to", Scope.QUERY: "query", Scope.ADMIN: "administer"}
_SUSPENDED = " The token's owner has lost that right. An admin can take the token over under Settings, Tokens."


def resolve_tenants(principal: Principal, named: tuple[str, ...]) -> tuple[str, ...] | Rejection:
    """Return the tenants that a request applies to. ``named`` holds the tenants in the request's header, if any.

    Without a header, use the session's tenant. If the session has no tenant, use the only tenant that the principal can
    access. If the principal can access several tenants, return a ``missing_tenant`` rejection. If it can access none
    and is not an operator, return a ``forbidden`` rejection.
    """
    if named:
        return named
    if principal.chosen_tenant:
        return (principal.chosen_tenant,)
    own = [tenant for tenant, scopes in principal.grants.items() if scopes or principal.suspended]
    if len(own) == 1:
        return (own[0],)
    if not own and not principal.is_operator:
        return Rejection(Reason.FORBIDDEN, f"{principal.name} has access to no tenant.")
    return Rejection(
        Reason.MISSING_TENANT,
        f"{principal.name} has access to several tenants: select a tenant with the X-Scope-OrgID header. A "
        "signed-in user can also select a tenant with POST /api/v1/whoami/tenant?tenant=ID.",
    )


def rejection_for(
    principal: Principal, tenants: tuple[str, ...], scope: Scope, is_multitenant: bool = True
) -> Rejection | None:
    """Return a Rejection unless the principal has `scope` in every one of `tenants`."""
    for tenant in tenants:
        if not principal.may(tenant, scope):
            target = f"tenant {tenant}" if is_multitenant else "this server"
            cause = _SUSPENDED if scope in principal.suspended and tenant in principal.grants else ""
            return Rejection(Reason.FORBIDDEN, f"{principal.name} may not {_TO_DO[scope]} {target}.{cause}")
    return None
