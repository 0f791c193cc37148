"""Making the catalogue again from the bucket while ingesters go on uploading.

An ingester puts ``meta.json`` and then adds the row. So whatever order its two steps and ours come in, a block that is
complete has its row in the end:

* a meta that is listed is written to the catalogue, replacing what the row said;
* a row whose block was not listed is only removed if its meta is not in the bucket, and after the removal the bucket is
  asked once more: who put the meta before that is seen now, and who puts it later adds its row after the removal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from ingest.adapters.catalogue.deletion_records import look_again_for_all
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_metrics import add_metric_blocks, remove_lost_metrics
from ingest.models import BlockRecord, CompactionJob, MetricBlockRecord, RollupRecord
from ingest.retention.plan import BlockState
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError

#: Rows written in one statement.
_ROWS_AT_ONCE = 200


@dataclass(frozen=True, slots=True)
class RebuildResult:
    """Result of a rebuild."""

    blocks: int  #: complete blocks found
    removed: tuple[str, ...]  #: ULIDs of rows without a block in the bucket
    left_out: tuple[str, ...]  #: ``key: reason`` of metas that cannot be read


@dataclass(slots=True)
class _BucketScan:
    """What metas say."""

    profiles: set[str] = field(default_factory=set)  #: ULIDs of complete blocks
    metrics: set[str] = field(default_factory=set)  #: the same of blocks of metrics
    compacted: list[tuple[BlockMeta, str]] = field(default_factory=list)  #: with their prefixes; not written yet
    left_out: list[str] = field(default_factory=list)  #: ``key: reason`` of metas that cannot be read


def rebuild_catalogue(
    bucket: Bucket, catalogue: OrmCatalogue, progress: Callable[[Sequence[str]], Iterable[str]]
) -> RebuildResult:
    """Make the catalogue say what the bucket holds. ``progress`` passes the keys through that are read.

    Raises BucketError when the bucket cannot be read; then no row was removed, and those written are right.
    """
    found = _put(bucket, catalogue, progress(_metas(bucket)))
    _put_compacted(catalogue, found.compacted, catalogue.visible_sources() & found.profiles)
    doomed = [(ulid, prefix) for ulid, prefix in catalogue.everything() if ulid not in found.profiles]
    removed = tuple(ulid for ulid, prefix in doomed if _remove(bucket, catalogue, ulid, prefix))
    remove_lost_metrics(found.metrics, bucket.exists)
    look_again_for_all()
    return RebuildResult(len(found.profiles), removed, tuple(found.left_out))


def discard_interrupted_compactions(bucket: Bucket) -> None:
    """Remove the jobs of a restored database, and the rows of their outputs that are complete in the bucket.

    Such a job may have finished after the copy was made. Its outputs are then the only copy of their profiles, and
    retention would delete them as abandoned uploads. A rebuild adds them again in the right state.
    """
    CompactionJob.objects.all().delete()
    RollupRecord.objects.filter(state=BlockState.PENDING).delete()
    for records in (BlockRecord, MetricBlockRecord):
        for row in records.objects.filter(state=BlockState.PENDING):
            if bucket.exists(f"{row.prefix}/{row.ulid}/{META_FILE}"):
                row.delete()


def add_unlisted(bucket: Bucket, catalogue: OrmCatalogue) -> RebuildResult:
    """Add the blocks that the bucket has and the catalogue does not know, and change nothing else.

    Raises BucketError and django.db.DatabaseError.
    """
    keys = _metas(bucket)
    unlisted: list[str] = []
    for start in range(0, len(keys), _ROWS_AT_ONCE):
        some = {key.split("/")[-2]: key for key in keys[start : start + _ROWS_AT_ONCE]}
        for records in (BlockRecord, MetricBlockRecord):
            for ulid in records.objects.filter(ulid__in=some).values_list("ulid", flat=True):
                del some[ulid]
        unlisted += some.values()
    found = _put(bucket, catalogue, unlisted)
    if unlisted:
        _put_compacted(catalogue, found.compacted, catalogue.visible_sources())
        look_again_for_all()
    return RebuildResult(len(found.profiles) + len(found.metrics), (), tuple(found.left_out))


def _metas(bucket: Bucket) -> list[str]:
    return [key for key in bucket.list("") if key.endswith(f"/{META_FILE}")]


def _put(bucket: Bucket, catalogue: OrmCatalogue, keys: Iterable[str]) -> _BucketScan:
    """Write what these metas say to the catalogue, except for compacted blocks."""
    found = _BucketScan()
    waiting: list[tuple[BlockMeta, str]] = []
    for key in keys:
        read = _read(bucket, key)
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
    """Write compacted blocks. Superseded are those whose sources are all ``whole``: queries see these."""
    for is_superseded in (False, True):
        rows = [row for row in blocks if whole.issuperset(row[0].sources) == is_superseded]
        for start in range(0, len(rows), _ROWS_AT_ONCE):
            catalogue.put_all(rows[start : start + _ROWS_AT_ONCE], is_superseded)


def _remove(bucket: Bucket, catalogue: OrmCatalogue, ulid: str, prefix: str) -> bool:
    """Remove a row unless its block is complete after all; returns whether it was removed."""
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
    """Return the meta under the key, why it is none, or None when it is not there. Raises BucketError."""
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
