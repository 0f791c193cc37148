"""Fails queries while the database is older than the bucket, as after a failover to a replica that was behind.

A mark set by ``backup`` would miss snapshots and point-in-time recovery.
"""

from collections.abc import Callable
from typing import Final

from ingest.adapters.db.database import rows_of
from ingest.models import InstallationRecord
from ingest.operations.identity import Pairing
from ingest.querier.types import UnavailableError

_SEQUENCE: Final = f"SELECT sequence FROM {InstallationRecord._meta.db_table}"


def _stored_sequence() -> int:
    rows = rows_of(_SEQUENCE)
    return int(rows[0][0]) if rows else 0


class RollbackGuard:
    """Compares the database's sequence number with the one that this process last saw in the bucket. Thread-safe.

    A background thread polls the bucket, so that no query waits for it. Until then, the guard notices only a recovery
    that another process has begun.
    """

    def __init__(self, database_sequence: Callable[[], int] = _stored_sequence) -> None:
        self._database_sequence = database_sequence
        self._bucket_sequence = 0

    def observe(self, pairing: Pairing) -> None:
        """Record the result of a poll. The number may decrease, because a bucket can be restored too."""
        if pairing.bucket is not None and pairing.is_own_bucket:
            self._bucket_sequence = pairing.bucket.sequence

    def check(self) -> None:
        """Raise UnavailableError if the catalogue may lack blocks or deletions. Also raises django.db.DatabaseError.

        Call this before reading the catalogue. Afterwards, a recovery could have ended between the read and the check.
        """
        expected = self._bucket_sequence  # first, because the database's number advances before the bucket's
        if self._database_sequence() < expected:
            raise UnavailableError(
                "The database has lost recent changes, so the result could be incomplete. A worker is recovering the "
                "catalogue from the bucket. Try again in a minute."
            )


class GuardedReader:
    """Base class of the catalogues that queries read."""

    def __init__(self, guard: RollbackGuard | None = None) -> None:
        self._guard = guard or RollbackGuard()
