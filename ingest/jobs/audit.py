"""Audits the bucket against the catalogue in short steps, once for the whole cluster.

Two sweeps advance with each step: one over the recent uploads, and one over the whole bucket. Their positions are in
Redis, so any worker can take the next step. If Redis loses them, the sweeps begin again.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import redis
from django.conf import settings
from django.contrib.sessions.backends.db import SessionStore

from ingest.adapters.catalogue.bucket_audit import BucketAudit
from ingest.adapters.catalogue.bucket_metadata import write_deletions
from ingest.adapters.catalogue.identity_records import read_pairing, upload_bucket
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import release_connection, renew
from ingest.adapters.redis.keys import AUDIT_PREFIX
from ingest.operations.identity import MismatchError
from ingest.querier.types import UnavailableError
from ingest.wiring import processes
from ingest.wiring.compaction import get_sum_maintenance
from ingest.wiring.singleton import singleton
from phlareweb.common.time_units import NS_PER_HOUR, NS_PER_SECOND


@dataclass(frozen=True, slots=True)
class _Sweep:
    """A walk over keys that begins at most once per period. Methods raise redis.RedisError."""

    name: str
    period_seconds: int

    def position(self, client: redis.Redis, ignores_period: bool) -> str | None:
        """Return the key after which to continue, or None if the sweep has ended and the next one is not due."""
        stored: Any = client.get(AUDIT_PREFIX + self.name)
        if stored is not None:
            return str(stored.decode(errors="surrogateescape"))
        if not client.set(f"{AUDIT_PREFIX}{self.name}:begun", "", ex=self.period_seconds, nx=not ignores_period):
            return None
        self.save(client, "")
        return ""

    def save(self, client: redis.Redis, position: str | None) -> None:
        if position is None:
            client.delete(AUDIT_PREFIX + self.name)
        else:
            client.set(AUDIT_PREFIX + self.name, position.encode(errors="surrogateescape"))


_HISTORY: Final = _Sweep("history", 3600)
#: More often than ingesters evict their uploaded blocks by default, so that a lost row hides no profile.
_RECENT: Final = _Sweep("recent", 600)


class AuditSteps:
    """Takes this process's steps of the audit."""

    def __init__(self) -> None:
        self._is_first_step = True

    def run_step(self) -> None:
        """Compare one page of the bucket with the catalogue, and the recent uploads if they are due.

        The first step of a process starts both sweeps at once, so that restarting a worker is a way to have an audit.
        Raises MismatchError, UnavailableError, StorageError, redis.RedisError and django.db.DatabaseError.
        """
        client = processes.get_redis()
        positions = {sweep: sweep.position(client, self._is_first_step) for sweep in (_RECENT, _HISTORY)}
        self._is_first_step = False
        try:
            renew()
            _advance_sweeps(client, positions)
        finally:
            release_connection()


@singleton
def get_audit_steps() -> AuditSteps:
    return AuditSteps()


def _advance_sweeps(client: redis.Redis, positions: dict[_Sweep, str | None]) -> None:
    due = {sweep: position for sweep, position in positions.items() if position is not None}
    if not due:
        return
    bucket = upload_bucket()
    pairing = read_pairing(bucket)
    if pairing.mismatch is not None and not pairing.is_own_bucket:
        raise MismatchError(pairing.mismatch)
    if pairing.is_behind:
        raise UnavailableError("The database is being recovered from the bucket.")
    # During a mismatch the catalogue may be wrong, so delete nothing.
    audit = BucketAudit(
        bucket, client, get_sum_maintenance().delete_orphans if pairing.is_consistent else _delete_nothing
    )
    recent_ns = round(settings.INGEST.upload_seconds * NS_PER_SECOND) + NS_PER_HOUR
    steps: dict[_Sweep, Callable[[str], str | None]] = {
        _RECENT: partial(audit.compare_recent, since_ns=database_now_ns() - recent_ns),
        _HISTORY: audit.compare_history,
    }
    for sweep, after in due.items():
        position = steps[sweep](after)
        sweep.save(client, position)
        if sweep is _HISTORY and position is None:
            write_deletions(bucket)  # those whose objects the bucket has lost
            SessionStore.clear_expired()


def _delete_nothing(_keys: object) -> None:
    """Delete no sums."""
