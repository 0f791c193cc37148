"""Rebuilds the catalogue from the bucket while ingesters continue to upload.

An ingester first writes a block's ``meta.json`` and then adds the block's row. Every complete block ends up with a row,
no matter how these two steps interleave with the rebuild:

* Each ``meta.json`` in the bucket listing is written to the catalogue, replacing the existing row.
* If a block is not in the listing, its row is removed only if its ``meta.json`` is missing. The bucket is checked again
  after the removal. This second check detects an upload that has finished in the meantime. If the upload finishes
  later, the ingester adds the row itself.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import batched

from ingest.adapters.catalogue.deletion_records import reopen_all_deletions
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_metrics import add_metric_blocks, remove_lost_metrics
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, CompactionJob, MetricBlockRecord, RollupRecord
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError

#: Rows per SQL statement.
_ROWS_AT_ONCE = 200


@dataclass(frozen=True, slots=True)
class RebuildResult:
    blocks: int  #: complete blocks found
    removed: tuple[str, ...]  #: ULIDs of rows without a block in the bucket
    left_out: tuple[str, ...]  #: ``key: reason`` for each unreadable meta.json
    #: folders of the blocks that had no row; only a partial update reports them
    added: tuple[str, ...] = field(default=(), compare=False)


@dataclass(slots=True)
class _BucketScan:
    """The blocks found by reading the ``meta.json`` files."""

    profiles: set[str] = field(default_factory=set)  #: ULIDs of complete profile blocks
    metrics: set[str] = field(default_factory=set)  #: ULIDs of complete metric blocks
    folders: list[str] = field(default_factory=list)  #: of all these blocks
    compacted: list[tuple[BlockMeta, str]] = field(default_factory=list)  #: (meta, prefix), not yet written
    left_out: list[str] = field(default_factory=list)  #: ``key: reason`` for each unreadable meta.json


def rebuild_catalogue(
    bucket: Bucket,
    catalogue: OrmCatalogue,
    progress: Callable[[Sequence[str]], Iterable[str]],
    rereads_listed: bool = True,
    listing: Iterable[str] | None = None,
) -> RebuildResult:
    """Update the catalogue to match the bucket.

    `progress` wraps the iterable of keys to be read, so that it can display a progress bar. Raises BucketError if the
    bucket cannot be read. Rows written before the error are valid.

    Without `rereads_listed`, the ``meta.json`` of a block that has a row is not downloaded. That is enough for an older
    copy of the database, because blocks are immutable. `listing` has the bucket's keys, if the caller has listed them.
    """
    keys = _metas(bucket.list("") if listing is None else listing)
    profiles: set[str] = set()
    metrics: set[str] = set()
    if not rereads_listed:
        profiles, metrics = _catalogued_ulids(BlockRecord, keys), _catalogued_ulids(MetricBlockRecord, keys)
    found = _put(bucket, catalogue, progress(_without(keys, profiles | metrics)))
    found.profiles |= profiles
    found.metrics |= metrics
    _put_compacted(catalogue, found.compacted, catalogue.visible_sources() & found.profiles)
    doomed = [(ulid, prefix) for ulid, prefix in catalogue.everything() if ulid not in found.profiles]
    removed = tuple(ulid for ulid, prefix in doomed if _remove(bucket, catalogue, ulid, prefix))
    remove_lost_metrics(found.metrics, bucket.exists)
    reopen_all_deletions()
    return RebuildResult(len(found.profiles), removed, tuple(found.left_out))


def discard_interrupted_compactions(bucket: Bucket) -> list[str]:
    """Clean up interrupted compactions after a restore. Return the folders of the blocks whose rows it deletes.

    Deletes all compaction jobs. Also deletes the catalogue rows of pending roll-ups, and of pending output blocks that
    were fully uploaded.

    A job may have finished after the database was backed up. Its output blocks are then the only copy of their
    profiles, but their rows are still pending, so retention would delete the blocks as abandoned uploads. A catalogue
    rebuild adds the rows again in the correct state.
    """
    CompactionJob.objects.all().delete()
    RollupRecord.objects.filter(state=BlockState.PENDING).delete()
    folders = []
    for records in (BlockRecord, MetricBlockRecord):
        for row in records.objects.filter(state=BlockState.PENDING):
            if bucket.exists(f"{row.prefix}/{row.ulid}/{META_FILE}"):
                folders.append(f"{row.prefix}/{row.ulid}")
                row.delete()
    return folders


def add_unlisted(bucket: Bucket, catalogue: OrmCatalogue, listing: Iterable[str]) -> RebuildResult:
    """Add the blocks whose ``meta.json`` is among some keys, but that have no row. Existing rows are not changed.

    Raises BucketError and django.db.DatabaseError.
    """
    keys = _metas(listing)
    found = _put(
        bucket,
        catalogue,
        _without(keys, _catalogued_ulids(BlockRecord, keys) | _catalogued_ulids(MetricBlockRecord, keys)),
    )
    if found.compacted:
        sources = {(meta.folder, ulid) for meta, _ in found.compacted for ulid in meta.sources}
        visible = catalogue.visible_sources()
        whole = {ulid for folder, ulid in sources if ulid in visible and bucket.exists(f"{folder}/{ulid}/{META_FILE}")}
        _put_compacted(catalogue, found.compacted, whole)
    if found.folders:
        reopen_all_deletions()
    return RebuildResult(len(found.folders), (), tuple(found.left_out), tuple(found.folders))


def update_blocks(bucket: Bucket, catalogue: OrmCatalogue, folders: Collection[str]) -> RebuildResult | None:
    """Make the rows of the blocks in these folders match the bucket. Raises BucketError and django.db.DatabaseError.

    Returns None, and changes nothing, if a block is gone that the catalogue has not marked for deletion. Other blocks
    have then replaced it, and only a full rebuild is certain to find them all.
    """
    expired = []
    for folder in folders:
        ulid = folder.rpartition("/")[2]
        row = BlockRecord.objects.filter(ulid=ulid).first() or MetricBlockRecord.objects.filter(ulid=ulid).first()
        must_exist = row is None or row.state in (BlockState.KEPT, BlockState.MARKED)
        if must_exist and not bucket.exists(f"{folder}/{META_FILE}"):
            if row is None or row.state == BlockState.KEPT:
                return None
            expired.append(row)
    for row in expired:
        row.delete()
    result = add_unlisted(bucket, catalogue, [f"{folder}/{META_FILE}" for folder in sorted(folders)])
    return replace(result, removed=tuple(row.ulid for row in expired))


def _metas(keys: Iterable[str]) -> list[str]:
    return [key for key in keys if key.endswith(f"/{META_FILE}")]


def _ulid_of(key: str) -> str:
    return key.split("/")[-2]


def _catalogued_ulids(records: type[BlockRecord] | type[MetricBlockRecord], keys: Sequence[str]) -> set[str]:
    """Return the ULIDs of the blocks among `keys` that have a row."""
    ulids: set[str] = set()
    for batch in batched(map(_ulid_of, keys), _ROWS_AT_ONCE, strict=False):
        ulids.update(records.objects.filter(ulid__in=batch).values_list("ulid", flat=True))
    return ulids


def _without(keys: Sequence[str], ulids: set[str]) -> list[str]:
    return [key for key in keys if _ulid_of(key) not in ulids]


def _put(bucket: Bucket, catalogue: OrmCatalogue, keys: Iterable[str]) -> _BucketScan:
    """Read the ``meta.json`` files at `keys` and add their blocks to the catalogue.

    Compacted profile blocks are only returned, not added. Pass them to :func:`_put_compacted` afterwards.
    """
    found = _BucketScan()
    waiting: list[tuple[BlockMeta, str]] = []
    for key in keys:
        read = _read(bucket, key)
        if isinstance(read, BlockMeta):
            found.folders.append(f"{read.folder}/{read.ulid}")
        if isinstance(read, BlockMeta) and read.is_of_samples:
            add_metric_blocks([(read, read.folder)])
            found.metrics.add(read.ulid)
        elif isinstance(read, BlockMeta):
            found.profiles.add(read.ulid)
            (waiting if read.level == 1 else found.compacted).append((read, read.folder))
        elif read is not None:
            found.left_out.append(f"{key}: {read}")
        if len(waiting) == _ROWS_AT_ONCE:
            catalogue.put_all(waiting)
            waiting.clear()
    catalogue.put_all(waiting)
    return found


def _put_compacted(catalogue: OrmCatalogue, blocks: Sequence[tuple[BlockMeta, str]], whole: set[str]) -> None:
    """Add compacted blocks to the catalogue.

    `whole` contains the ULIDs of the visible blocks. If all source blocks of a compacted block are still visible, the
    compacted block is marked as superseded.
    """
    for is_superseded in (False, True):
        rows = [row for row in blocks if whole.issuperset(row[0].sources) == is_superseded]
        for start in range(0, len(rows), _ROWS_AT_ONCE):
            catalogue.put_all(rows[start : start + _ROWS_AT_ONCE], is_superseded)


def _remove(bucket: Bucket, catalogue: OrmCatalogue, ulid: str, prefix: str) -> bool:
    """Remove a block's row, unless the block is complete in the bucket. Return whether the row was removed."""
    key = f"{prefix}/{ulid}/{META_FILE}"
    if isinstance(_read(bucket, key), BlockMeta):
        return False
    catalogue.remove(ulid)
    again = _read(bucket, key)
    if isinstance(again, BlockMeta):
        catalogue.put_all([(again, prefix)])
        return False
    return True


def _read(bucket: Bucket, key: str) -> BlockMeta | str | None:
    """Return the block metadata at `key`. Raises BucketError.

    Returns an error message if the file is invalid, and None if the file is missing.
    """
    try:
        content = bucket.get(key)
    except ObjectNotFoundError:
        return None
    folder, _, ulid = key.removesuffix(f"/{META_FILE}").rpartition("/")
    try:
        meta = BlockMeta.from_json(content, ulid)
    except BlockDamagedError as error:
        return str(error)
    if folder != meta.folder:
        return f"is in the folder {folder!r}, which belongs to another tenant"
    return meta
