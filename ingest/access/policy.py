"""Finds the tenants of a request, and checks the sender's rights in them.

The first is decided without a look at rights: a request that is refused for one tenant is never carried out in another.
A refusal says the same of a tenant that exists and of one that does not, for nobody looks.
"""

from __future__ import annotations

from ingest.access.types import Principal, Scope
from ingest.profiles.reasons import Reason, Rejection

_TO_DO = {Scope.PUSH: "push to", Scope.QUERY: "query", Scope.ADMIN: "administer"}


def resolve_tenants(principal: Principal, named: tuple[str, ...]) -> tuple[str, ...] | Rejection:
    """Return the tenants that a request is about; ``named`` are those of its header, none when it has no header.

    Without a name it is the one that the session chose, else the only one that the principal has any right to. Returns
    ``missing_tenant`` when there are several to choose from, ``forbidden`` when there is none.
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
    """Return why the principal may not do this with the data of each of the tenants; None for one who may."""
    for tenant in tenants:
        if not principal.may(tenant, scope):
            return Rejection(Reason.FORBIDDEN, f"{principal.name} may not {_TO_DO[scope]} tenant {tenant}.")
    return None
