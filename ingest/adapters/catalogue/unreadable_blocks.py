"""Tracks damaged blocks in Redis, and quarantines them.

Each damaged block is recorded as a note of the form ``name reason``. The name is the block's ULID, or its folder if the
block is not in the catalogue. Notes are added by queries, by workers, and by the ``verify`` and ``backup`` commands.
The health check reports the notes, and a worker removes the notes of repaired blocks.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

import redis
from django.conf import settings

from ingest.adapters.catalogue.catalogue_rebuild import add_unlisted
from ingest.adapters.catalogue.identity_records import record_change_or_defer
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.redis.keys import UNREADABLE_KEY
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.operations.facts import DamagedBlock
from ingest.storage.block.meta import META_FILE, QUARANTINE_FILE
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError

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


def quarantine(bucket: Bucket, ulid: str) -> bool:
    """Exclude a block from all queries without deleting its files. Return whether the block exists.

    The block's ``meta.json`` is renamed, because every server version ignores a folder without that file. Raises
    BucketError and DatabaseError.
    """
    for records in (BlockRecord, MetricBlockRecord):
        row = records.objects.filter(ulid=ulid).first()
        if row is not None:
            _rename(bucket, f"{row.prefix}/{ulid}", META_FILE, QUARANTINE_FILE)
            row.delete()
            record_change_or_defer(bucket, [f"{row.prefix}/{ulid}"])
            return True
    key = next((key for key in bucket.list("") if key.endswith(f"/{ulid}/{META_FILE}")), None)
    if key is not None:
        _rename(bucket, key.rpartition("/")[0], META_FILE, QUARANTINE_FILE)
    return key is not None


def put_back(bucket: Bucket, ulid: str) -> bool:
    """Undo :func:`quarantine`. Return False if the block was not quarantined."""
    ending = f"/{ulid}/{QUARANTINE_FILE}"
    key = next((key for key in bucket.list("") if key.endswith(ending)), None)
    if key is None:
        return False
    _rename(bucket, key.rpartition("/")[0], QUARANTINE_FILE, META_FILE)
    add_block(bucket, key.rpartition("/")[0])
    return True


def add_block(bucket: Bucket, folder: str) -> None:
    """Add a repaired block to the catalogue, unless it has a row. Raises BucketError and DatabaseError."""
    if added := add_unlisted(bucket, OrmCatalogue(), [f"{folder}/{META_FILE}"]).added:
        record_change_or_defer(bucket, added)


def _rename(bucket: Bucket, folder: str, old: str, new: str) -> None:
    """Rename a file of a block. Does nothing if the file is missing."""
    try:
        bucket.put(f"{folder}/{new}", bucket.get(f"{folder}/{old}"))
    except ObjectNotFoundError:
        return
    bucket.delete(f"{folder}/{old}")
