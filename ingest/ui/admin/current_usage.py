"""Reads how much of each limit a tenant currently uses. This information is only available in web processes.

The admin pages import this module lazily, because its imports take tens of megabytes.
"""

from ingest.api.rest.limits import used_now
from ingest.wiring.tenants import get_limits


def used_of(tenant: str) -> dict[str, int]:
    """Return the usage per ``Limits`` field. Unknown values are omitted, for example while Redis is unavailable."""
    return used_now(tenant, get_limits(tenant))
