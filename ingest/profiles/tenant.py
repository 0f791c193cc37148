"""Validation of tenant ids, the only request input that becomes part of paths, object keys and queue names."""

import re

from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.token_text import TOKEN

#: Longest tenant id in bytes (all valid characters are ASCII).
MAX_TENANT_BYTES = 150

#: Maximum number of tenants per query. The tenants are queried sequentially.
MAX_TENANTS = 32

#: Tenant of every request while multi-tenancy is off.
DEFAULT_TENANT = "anonymous"

#: The query queues that belong to no tenant. No tenant can have these names, because an id has no square brackets.
SERVER_QUEUE = "[server]"
UNAUTHENTICATED_QUEUE = "[unauthenticated]"

_VALID = re.compile(r"[A-Za-z0-9!\-_.*'()]+")


def validate_tenant(text: str) -> str | Rejection:
    """Parse the tenant id from an ``X-Scope-OrgID`` header value.

    An id has 1 to 150 letters, digits or ``! - _ . * ' ( )``. It must not be ``.`` or ``..``, because it is used as a
    folder name. Metadata after a colon is removed. Several ids joined by ``|`` are rejected.

    Returns ``Rejection(missing_tenant)`` for an empty value and ``Rejection(bad_tenant)`` for an invalid id.
    """
    if not text:
        return Rejection(Reason.MISSING_TENANT, "no tenant id: send the header X-Scope-OrgID")
    tenant = text.split(":", 1)[0]
    if not tenant:
        return Rejection(Reason.BAD_TENANT, "tenant id is empty before the colon")
    if len(tenant) > MAX_TENANT_BYTES:
        return Rejection(
            Reason.BAD_TENANT, f"tenant id has {len(tenant)} characters, at most {MAX_TENANT_BYTES} are allowed"
        )
    if TOKEN.match(tenant) is not None:
        return Rejection(
            Reason.BAD_TENANT,
            "the value is an API token, not a tenant id; send tokens in the header Authorization: Bearer",
        )
    if "|" in tenant:
        return Rejection(Reason.BAD_TENANT, "exactly one tenant id is allowed here, but several were sent")
    if tenant in (".", ".."):
        return Rejection(Reason.BAD_TENANT, f"tenant id must not be {tenant!r}")
    if _VALID.fullmatch(tenant) is None:
        bad = next(char for char in tenant if _VALID.fullmatch(char) is None)
        return Rejection(Reason.BAD_TENANT, f"tenant id contains {bad!r}; letters, digits and !-_.*'() are allowed")
    return tenant


def validate_tenants(text: str) -> tuple[str, ...] | Rejection:
    """Parse the ``|``-separated tenant ids of a query (at most 32). Return them sorted and deduplicated.

    Returns the rejection from :func:`validate_tenant` for the first invalid id.
    """
    named = text.split("|", MAX_TENANTS)
    if len(named) > MAX_TENANTS:
        return Rejection(Reason.BAD_TENANT, f"at most {MAX_TENANTS} tenants can be read together")
    tenants: set[str] = set()
    for name in named:
        tenant = (
            validate_tenant(name) if name or len(named) == 1 else Rejection(Reason.BAD_TENANT, "a tenant id is empty")
        )
        if isinstance(tenant, Rejection):
            return tenant
        tenants.add(tenant)
    return tuple(sorted(tenants))
