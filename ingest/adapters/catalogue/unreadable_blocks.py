"""Tracks damaged blocks in Redis.

Each damaged block is recorded as a note of the form ``name reason``. The name is the block's ULID, or its folder if the
block is not in the catalogue. Notes are added by queries, by workers, and by the ``verify`` and ``backup`` commands.
The health check reports the notes, and a worker removes the notes of repaired blocks.
"""

import time
from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

import redis
from django.conf import settings

from ingest.adapters.redis.keys import UNREADABLE_KEY
from ingest.maintenance.compaction.plan import JobState
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, CompactionJob, MetricBlockRecord
from ingest.operations.facts import DamagedBlock

#: How long a note lasts unless it is renewed.
NOTE_TTL_SECONDS: Final = 3600.0


def note_unreadable(client: redis.Redis, notes: Sequence[str], now: Callable[[], float] = time.time) -> None:
    """Record blocks as damaged, or renew their existing notes. Raises redis.RedisError."""
    pipeline = client.pipeline(transaction=False)
    pipeline.zadd(UNREADABLE_KEY, dict.fromkeys(notes, now()))
    pipeline.zremrangebyscore(UNREADABLE_KEY, "-inf", now() - NOTE_TTL_SECONDS)
    pipeline.expire(UNREADABLE_KEY, round(NOTE_TTL_SECONDS))
    pipeline.execute()


def clear_unreadable(client: redis.Redis, ulid: str) -> None:
    """Remove all notes about a block. Raises redis.RedisError."""
    notes: Any = client.zrange(UNREADABLE_KEY, 0, -1)
    if cleared := [note for note in notes if note.decode().partition(" ")[0].endswith(ulid)]:
        client.zrem(UNREADABLE_KEY, *cleared)


def unreadable(client: redis.Redis, now: Callable[[], float] = time.time) -> list[DamagedBlock]:
    """Return the damaged blocks that are still visible to queries. Raises redis.RedisError and
    django.db.DatabaseError.
    """
    noted: Any = client.zrangebyscore(UNREADABLE_KEY, now() - NOTE_TTL_SECONDS, "+inf")
    reasons = {name: reason for name, _, reason in (note.decode().partition(" ") for note in noted)}
    found = [DamagedBlock(name, name, reason) for name, reason in reasons.items() if "/" in name]
    for row in readable_rows(reasons):
        has_replicas = isinstance(row, BlockRecord) and row.level == 1 and settings.RING.replication_factor > 1
        found.append(DamagedBlock(row.ulid, f"{row.prefix}/{row.ulid}", reasons[row.ulid], not has_replicas))
    return sorted(found, key=lambda block: block.ulid)


def readable_rows(ulids: Collection[str]) -> list[BlockRecord | MetricBlockRecord]:
    """Return the rows of the given blocks that are visible to queries. Raises django.db.DatabaseError."""
    if not ulids:
        return []
    every = (BlockRecord, MetricBlockRecord)
    return [row for records in every for row in records.objects.filter(ulid__in=ulids, state=BlockState.KEPT)]


def quarantined_blocks() -> dict[str, str]:
    """Return the tenant of each visible block that compaction has given up on. Raises django.db.DatabaseError."""
    return {row.ulid: row.tenant for sources in quarantined_jobs().values() for row in readable_rows(sources)}


def quarantined_jobs() -> dict[int, list[str]]:
    """Return the source blocks of each job that compaction has given up on. Raises django.db.DatabaseError."""
    return dict(CompactionJob.objects.filter(state=JobState.ASIDE).values_list("id", "sources"))
