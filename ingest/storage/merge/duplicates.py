"""Finds the rows in a compaction job's ingester blocks that are already stored in another compacted block.

A job deduplicates its own source blocks. But replicas of a profile can end up in different jobs, when an ingester
uploads late or a job is full. Queries on raw profiles deduplicate such replicas, but roll-ups cannot, because they
contain only sums. Compaction therefore drops the duplicate rows, so that each profile is in only one compacted block.
Rows of compacted blocks are never dropped, so two jobs cannot each drop their copy of the same profile.

The job reads only the row ids of the other compacted block. The alternative, rewriting all overlapping blocks, might be
too much work for one job.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import numpy as np
import pyarrow.parquet as pq
import structlog
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import U64
from ingest.storage.block import schema
from ingest.storage.block.errors import BlockDamagedError, reading
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import RowGroups
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.object_file import open_object

log = structlog.get_logger(__name__)

#: 16 bytes per row that identify its profile and its series.
RowKeys = NDArray[np.bytes_]
NO_ROWS: Final[RowKeys] = np.zeros(0, "S16")


def row_keys(fingerprint: U64, id_hi: U64, id_lo: U64) -> RowKeys:
    """Return the deduplication key of each row.

    The profile id alone is not enough: the sample types of a profile share one id, but may be stored in different
    blocks.
    """
    return np.stack((id_hi ^ fingerprint, id_lo), axis=1).view("S16").ravel()


def contains(sorted_keys: RowKeys, keys: RowKeys) -> NDArray[np.bool_]:
    """Return a mask of the ``keys`` that occur in ``sorted_keys``. ``sorted_keys`` must not be empty."""
    found: NDArray[np.bool_] = sorted_keys.take(np.searchsorted(sorted_keys, keys), mode="clip") == keys
    return found


def find_duplicates(sources: Sequence[Block], bucket: Bucket, prefix: str, neighbours: Sequence[str]) -> RowKeys:
    """Return the sorted keys of the rows that occur both in ``sources`` and in one of the ``neighbours`` blocks.

    Only the row metadata of the neighbours is read, one row group at a time. A missing or damaged neighbour is skipped,
    because the sources may then have the only readable copy. Raises BlockDamagedError if a source is damaged, and
    BucketError if the bucket fails.
    """
    first_ns, last_ns = min(source.min_time_ns for source in sources), max(source.max_time_ns for source in sources)
    metas = []
    for ulid in neighbours:
        with _skipped_if_unreadable(ulid):
            metas.append(BlockMeta.from_json(bucket.get(block_key(prefix, ulid, META_FILE)), ulid))
    if not metas:
        return NO_ROWS
    # Successive jobs of a busy hour overlap by only a few seconds.
    first_ns = max(first_ns, min(meta.min_time_ns for meta in metas))
    last_ns = min(last_ns, max(meta.max_time_ns for meta in metas))
    own = keys_of(sources, first_ns, last_ns)
    is_duplicate = np.zeros(len(own), np.bool_)
    for meta in metas if len(own) else ():
        with _skipped_if_unreadable(meta.ulid):
            shared = [keys[contains(own, keys)] for keys in _keys(*_open(bucket, prefix, meta), first_ns, last_ns)]
            is_duplicate[np.searchsorted(own, np.concatenate([NO_ROWS, *shared]))] = True
    return own[is_duplicate]


@contextmanager
def _skipped_if_unreadable(ulid: str) -> Iterator[None]:
    try:
        yield
    except (ObjectNotFoundError, BlockDamagedError) as error:
        log.warning("compaction_neighbour_skipped", block=ulid, problem=str(error))


def keys_of(blocks: Sequence[Block], first_ns: int, last_ns: int) -> RowKeys:
    """Return the sorted distinct keys of the rows in a time range, whose ends are inclusive."""
    merged, waiting = NO_ROWS, list[RowKeys]()
    for block in blocks:
        waiting += _keys(block.row_groups(), block.series.fingerprints(), first_ns, last_ns)
        block.forget()
        if block is blocks[-1] or sum(map(len, waiting)) > len(merged):
            keys = np.sort(np.concatenate([merged, *waiting]))
            merged, waiting = np.concatenate((keys[:1], keys[1:][keys[1:] != keys[:-1]])), []
    return merged


def _open(bucket: Bucket, prefix: str, meta: BlockMeta) -> tuple[RowGroups, U64]:
    """Return the row groups of a block in the bucket, and the fingerprints of its series."""
    ulid = meta.ulid

    def parquet(name: str) -> Any:
        file = open_object(bucket, block_key(prefix, ulid, name), meta.file(name).size_bytes)
        return pq.ParquetFile(file, page_checksum_verification=True, pre_buffer=True)

    with reading(ulid, schema.SERIES):
        fingerprints = parquet(schema.SERIES).read(["fingerprint"])["fingerprint"].to_numpy().astype(np.uint64)
    with reading(ulid, schema.PROFILES):
        return RowGroups(meta, parquet), fingerprints


def _keys(groups: RowGroups, fingerprints: U64, first_ns: int, last_ns: int) -> Iterator[RowKeys]:
    """Yield the keys of the rows in a time range, by row group. Both ends of the range are inclusive."""
    for number, extent in enumerate(groups.extents):
        if extent.min_time_ns <= last_ns and extent.max_time_ns >= first_ns:
            rows = groups.rows(number)
            is_inside = (rows.time_ns >= first_ns) & (rows.time_ns <= last_ns)
            yield row_keys(fingerprints[rows.series], rows.id_hi, rows.id_lo)[is_inside]
