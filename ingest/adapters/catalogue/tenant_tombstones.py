"""The record of a tenant's removal: a deletion of everything that it has stored until then.

Like any deletion, it is copied to the bucket. So it also hides data that comes back later, from a restored backup or
from an ingester that was out of the ring.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from django.db import DatabaseError

from ingest.adapters.catalogue.deletion_records import save_deletion
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import database
from ingest.models import ProfileDeletion
from ingest.operations.types import Actor
from ingest.polling_thread import PollingThread
from phlareweb.common.time_units import MS_PER_DAY, NS_PER_MS

#: How often a worker with cached blocks looks for tombstones. Tokens and settings are polled at least as often.
CACHE_POLL_SECONDS: Final = 5.0
#: Selects all profiles and all metrics. A user's deletion is stored in canonical form, which never has these spaces.
_EVERYTHING: Final = '{ __name__=~".+" }'


def create_tombstone(tenant: str, actor: Actor) -> ProfileDeletion:
    """Hide all of a tenant's data from queries. Raises django.db.DatabaseError."""
    row = ProfileDeletion(tenant=tenant, selector=_EVERYTHING, start_ns=0, end_ns=database_now_ns())
    return save_deletion(row, actor)


def with_later_tombstones(tombstone: ProfileDeletion) -> list[ProfileDeletion]:
    """Return a tombstone, and those of the tenant's removals that began after it. Raises django.db.DatabaseError.

    A removal deletes all other deletions. So however removals overlap, the latest tombstone always stays.
    """
    others = ProfileDeletion.objects.filter(tenant=tombstone.tenant, selector=_EVERYTHING)
    return [tombstone, *(row for row in others if (row.end_ns, row.pk) > (tombstone.end_ns, tombstone.pk))]


def recently_removed() -> set[str]:
    """Return the tenants with a tombstone of the last day. Raises django.db.DatabaseError."""
    return {tombstone.tenant for tombstone in _recent_tombstones()}


class TombstoneWatch:
    """Evicts a worker's cached blocks during a removal, and once after it. Later blocks belong to a new tenant."""

    def __init__(self, evict: Callable[[set[str]], None]) -> None:
        self._evict = evict
        self._finished_ids: set[int] = set()

    def start(self) -> None:
        """Poll every few seconds, for as long as the process lives."""
        PollingThread("tombstones", self.poll, CACHE_POLL_SECONDS).start()

    def poll(self) -> None:
        with suppress(DatabaseError):  # health reports the database, and a removal cannot go on without it
            tombstones = [row for row in _recent_tombstones() if row.pk not in self._finished_ids]
            self._evict({row.tenant for row in tombstones})
            self._finished_ids |= {row.pk for row in tombstones if row.removed_ms}


def _recent_tombstones() -> list[ProfileDeletion]:
    with database(DatabaseError):
        since_ms = database_now_ns() // NS_PER_MS - MS_PER_DAY
        return list(ProfileDeletion.objects.filter(created_ms__gt=since_ms, selector=_EVERYTHING))
