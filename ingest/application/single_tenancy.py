"""Keeps a server without multi-tenancy from passing off one tenant's data as another's.

Such a server stores everything under one tenant, so that a client configured for a hosted service works unchanged. It
never rejects a push for its tenant id, which would lose the profile.
"""

from ingest.adapters.write_path.ignored_tenant_ids import RedisIgnoredTenantIds
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.tenant import DEFAULT_TENANT, validate_tenant
from ingest.wiring.processes import get_redis
from ingest.wiring.singleton import singleton


def note_push(header: str) -> None:
    """Record the ``X-Scope-OrgID`` of a push, if it is a tenant id."""
    if header not in ("", DEFAULT_TENANT) and not isinstance(tenant_id := validate_tenant(header), Rejection):
        get_ignored_tenant_ids().add(tenant_id)


def check_query(header: str) -> Rejection | None:
    """Reject a query whose ``X-Scope-OrgID`` asks for some tenants, if its result would include others."""
    if header in ("", DEFAULT_TENANT) or get_ignored_tenant_ids().all() <= set(header.split("|")):
        return None
    return Rejection(
        Reason.BAD_TENANT,
        "Multi-tenancy is off, so the result would include what clients have pushed for other tenants. Set "
        "PHLARE_MULTITENANCY_ENABLED=1 to keep tenants apart, or query all data without X-Scope-OrgID.",
    )


@singleton
def get_ignored_tenant_ids() -> RedisIgnoredTenantIds:
    return RedisIgnoredTenantIds(get_redis())
