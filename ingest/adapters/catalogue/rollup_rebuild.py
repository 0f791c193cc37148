"""Rebuilds the catalogue of roll-ups from the bucket, after the database was lost or the bucket was restored."""

from __future__ import annotations

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.maintenance.compaction.rollups import rollups_folder
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, RollupRecord
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.object_file import ObjectFile
from ingest.storage.rollups.reader import Owner, RollupDamagedError, read_owner
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H, FUNCTIONS_1H


def rebuild_rollups(bucket: Bucket) -> tuple[str, ...]:
    """Add missing roll-up rows, and remove the rows of roll-ups that no longer exist in the bucket.

    Returns one message per unreadable roll-up. Raises BucketError and django.db.DatabaseError.

    Rebuild the block catalogue first, because a roll-up is marked as superseded if its block is superseded. A roll-up
    whose block has been deleted is marked as visible.

    This function can run while workers are active. That is safe because a worker first adds a roll-up's row, then
    uploads the roll-up, and only then makes the row visible.
    """
    everything = {key for key in bucket.list("") if key.endswith((f"/{FUNCTIONS_1H}", f"/{FLAMEGRAPHS_1H}"))}
    keys = sorted(key for key in everything if key.endswith(f"/{FUNCTIONS_1H}"))
    known = set(RollupRecord.objects.values_list("ulid", flat=True))
    left_out = []
    for key in keys:
        prefix, _, ulid = key.removesuffix(f"/{FUNCTIONS_1H}").rpartition("/")
        if ulid in known:
            continue
        try:
            size_bytes = bucket.size(key)
            owner = read_owner(ObjectFile(bucket, key, size_bytes))
            flamegraphs = block_key(prefix, ulid, FLAMEGRAPHS_1H)
            flamegraphs_bytes = bucket.size(flamegraphs) if flamegraphs in everything else 0
        except ObjectNotFoundError:
            continue
        except RollupDamagedError as error:
            left_out.append(f"{key}: {error}")
            continue
        if prefix == rollups_folder(owner.tenant):
            _add(ulid, prefix, owner, size_bytes, flamegraphs_bytes)
        else:
            left_out.append(f"{key}: is in the folder of another tenant")
    _remove_lost(bucket, set(keys))
    return tuple(left_out)


def _add(ulid: str, prefix: str, owner: Owner, size_bytes: int, flamegraphs_bytes: int) -> None:
    is_superseded = BlockRecord.objects.filter(ulid=ulid, is_superseded=True).exists()
    RollupRecord.objects.create(
        ulid=ulid,
        tenant=owner.tenant,
        prefix=prefix,
        min_time_ns=owner.min_time_ns,
        max_time_ns=owner.max_time_ns,
        size_bytes=size_bytes,
        flamegraphs_bytes=flamegraphs_bytes,
        state=BlockState.SUPERSEDED if is_superseded else BlockState.KEPT,
        state_since_ms=database_now_ns() // 1_000_000,
        is_superseded=is_superseded,
    )


def _remove_lost(bucket: Bucket, found: set[str]) -> None:
    for row in RollupRecord.objects.filter(state__in=[BlockState.KEPT, BlockState.MARKED]):
        key = block_key(row.prefix, row.ulid, FUNCTIONS_1H)
        if key not in found and not bucket.exists(key):
            row.delete()
