"""Rebuilds the catalogue of roll-ups from the bucket, after the database was lost or the bucket was restored."""

from collections.abc import Iterable

from django.db.models import QuerySet

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.maintenance.compaction.rollups import rollups_folder
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, RollupRecord
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.fs import unescape_component
from ingest.storage.files.object_file import ObjectFile
from ingest.storage.rollups.reader import Owner, RollupDamagedError, read_owner
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H, FUNCTIONS_1H


def rebuild_rollups(bucket: Bucket, listing: Iterable[str] | None = None) -> tuple[str, ...]:
    """Add missing roll-up rows, and remove the rows of roll-ups that no longer exist in the bucket.

    Returns one message per unreadable roll-up. Raises BucketError and django.db.DatabaseError.

    Rebuild the block catalogue first, because a roll-up is marked as superseded if its block is superseded. A roll-up
    whose block has been deleted is marked as visible.

    This function can run while workers are active. That is safe because a worker first adds a roll-up's row, then
    uploads the roll-up, and only then makes the row visible.

    `listing` has the bucket's keys, if the caller has listed them.
    """
    keys = {key for key in (bucket.list("") if listing is None else listing) if key.endswith(f"/{FUNCTIONS_1H}")}
    known = set(RollupRecord.objects.values_list("ulid", flat=True))
    folders = (key.removesuffix(f"/{FUNCTIONS_1H}") for key in sorted(keys))
    problems = [_recover(bucket, folder) for folder in folders if folder.rpartition("/")[2] not in known]
    _remove_lost(bucket, RollupRecord.objects.all(), keys)
    return tuple(filter(None, problems))


def update_rollups(bucket: Bucket, folders: Iterable[str]) -> tuple[str, ...]:
    """Like :func:`rebuild_rollups`, for the roll-ups in these folders, which need not exist."""
    problems = []
    for folder in folders:
        rows = RollupRecord.objects.filter(ulid=folder.rpartition("/")[2])
        if rows.exists():
            _remove_lost(bucket, rows, set())
        else:
            problems.append(_recover(bucket, folder))
    return tuple(filter(None, problems))


def rollup_folder_of(folder: str) -> str:
    """Return the folder of a block's roll-up. The folder of a roll-up is returned as it is."""
    tenant_folder, *_, ulid = folder.split("/")
    return f"{rollups_folder(unescape_component(tenant_folder) or tenant_folder)}/{ulid}"


def _recover(bucket: Bucket, folder: str) -> str:
    """Add the row of a roll-up, if the bucket has it. Return why it is unusable, or an empty string."""
    key, (prefix, _, ulid) = f"{folder}/{FUNCTIONS_1H}", folder.rpartition("/")
    try:
        size_bytes = bucket.size(key)
        owner = read_owner(ObjectFile(bucket, key, size_bytes))
    except ObjectNotFoundError:
        return ""
    except RollupDamagedError as error:
        return f"{key}: {error}"
    if prefix != rollups_folder(owner.tenant):
        return f"{key}: is in the folder of another tenant"
    try:
        flamegraphs_bytes = bucket.size(block_key(prefix, ulid, FLAMEGRAPHS_1H))
    except ObjectNotFoundError:
        flamegraphs_bytes = 0
    _add(ulid, prefix, owner, size_bytes, flamegraphs_bytes)
    return ""


def _add(ulid: str, prefix: str, owner: Owner, size_bytes: int, flamegraphs_bytes: int) -> None:
    is_superseded = BlockRecord.objects.filter(ulid=ulid, is_superseded=True).exists()
    row = RollupRecord(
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
    RollupRecord.objects.bulk_create([row], ignore_conflicts=True)  # several workers may recover the database


def _remove_lost(bucket: Bucket, rows: QuerySet[RollupRecord], found: set[str]) -> None:
    for row in rows.filter(state__in=[BlockState.KEPT, BlockState.MARKED]):
        key = block_key(row.prefix, row.ulid, FUNCTIONS_1H)
        if key not in found and not bucket.exists(key):
            row.delete()
