"""Lists the tenants of the installation."""

from contextlib import suppress

from ingest.adapters.tenants.tenant_names import known_tenants
from ingest.querier.types import UnavailableError
from ingest.wiring.inbox import get_inbox


def all_tenants() -> frozenset[str]:
    """Return the tenants in the database, and those whose data may still be only in ingesters.

    The latter come from the inbox, and are missing while Redis is unavailable. Raises django.db.DatabaseError.
    """
    names = known_tenants()
    with suppress(UnavailableError):
        names |= frozenset(get_inbox().tenants(since_ms=0))
    return names
