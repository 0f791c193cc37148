"""Determines the tenants of a request and checks the caller's permissions for them.

A tenant named in the request is used regardless of permissions, so a denied request never runs against another tenant.
Whether a tenant exists is never checked, so a rejection does not reveal it.
"""

from __future__ import annotations

from ingest.access.types import Principal, Scope
from ingest.profiles.reasons import Reason, Rejection

_TO_DO = {Scope.PUSH: "push to", Scope.QUERY: "query", Scope.ADMIN: "administer"}


def resolve_tenants(principal: Principal, named: tuple[str, ...]) -> tuple[str, ...] | Rejection:
    """Return the tenants that a request applies to. ``named`` has those in its header, if any.

    Without a header, use the session's tenant, or else the only tenant that the principal has access to. Returns a
    ``missing_tenant`` rejection if there are several candidates, and ``forbidden`` if there are none.
    """
    if named:
        return named
    if principal.chosen_tenant:
        return (principal.chosen_tenant,)
    own = [tenant for tenant, scopes in principal.grants.items() if scopes]
    if len(own) == 1:
        return (own[0],)
    if not own and not principal.is_operator:
        return Rejection(Reason.FORBIDDEN, f"{principal.name} has access to no tenant.")
    return Rejection(
        Reason.MISSING_TENANT,
        f"{principal.name} has access to several tenants: name one in the header X-Scope-OrgID. "
        "A signed-in user can also choose one, with POST /api/v1/whoami/tenant?tenant=ID.",
    )


def rejection_for(principal: Principal, tenants: tuple[str, ...], scope: Scope) -> Rejection | None:
    """Return a Rejection unless the principal has `scope` in every one of `tenants`."""
    for tenant in tenants:
        if not principal.may(tenant, scope):
            return Rejection(Reason.FORBIDDEN, f"{principal.name} may not {_TO_DO[scope]} tenant {tenant}.")
    return None
