"""The copy of the roster in the database."""

from collections.abc import Callable

from django.db import connection

from ingest.adapters.db.database import database
from ingest.models import RosterRecord
from ring.core.roster import Roster
from ring.entry import decode_roster, encode_roster
from ring.errors import RingStoreError
from ring.replica import RosterArchive

_MAX_ATTEMPTS = 16


class OrmRosterArchive(RosterArchive):
    """Implements :class:`ring.replica.RosterArchive`. All methods raise RingStoreError."""

    def __init__(self, ring_name: str) -> None:
        self._ring_name = ring_name

    def load(self) -> Roster:
        with database(RingStoreError):
            records = RosterRecord.objects.filter(ring=self._ring_name)
            return decode_roster(records.values_list("content", flat=True).first())

    def update(self, change: Callable[[Roster], Roster]) -> None:
        """Compare and swap. A transaction would block SQLite's other writers while ``change`` waits for Redis."""
        try:
            with database(RingStoreError):
                if not any(self._try_update(change) for _ in range(_MAX_ATTEMPTS)):
                    raise RingStoreError("the roster could not be archived because of repeated concurrent changes")
        finally:
            connection.close()  # changes are rare

    def _try_update(self, change: Callable[[Roster], Roster]) -> bool:
        record, _ = RosterRecord.objects.get_or_create(ring=self._ring_name)
        stored = decode_roster(record.content)
        roster = change(stored)
        unchanged = RosterRecord.objects.filter(ring=self._ring_name, content=record.content)
        return roster == stored or bool(unchanged.update(content=encode_roster(roster).decode()))
