"""Memory limits for compaction, and the check that rejects oversized blocks before they are read."""

from dataclasses import dataclass, replace
from typing import Final

from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import RowGroups
from ingest.storage.merge.errors import CompactionTooLargeError

MIB: Final = 1024 * 1024
_SAMPLE_BYTES: Final = 12  # node and value
_SPAN_BYTES: Final = 8
_TRACE_BYTES: Final = 16


@dataclass(frozen=True, slots=True)
class Bounds:
    """Size limits for one output block of a compaction. A larger output is split by service, time and id."""

    output_bytes: int = 512 * MIB  #: approximate size of the output block's files
    rows: int = 384 * 1024  #: after deduplication
    rows_read: int = 576 * 1024  #: from all replicas, before deduplication
    series: int = 100_000  #: in all sources together
    nodes: int = 1024 * 1024  #: stack tree nodes, counted separately for each service
    symbol_bytes: int = 48 * MIB  #: decoded symbols of one source or output block
    shared_bytes: int = 128 * MIB  #: the tables that merge the symbols of all sources
    label_set_bytes: int = 48 * MIB  #: the distinct sample labels of one output block
    samples_bytes: int = 32 * MIB  #: decoded samples of one row group


#: With these limits, the whole process stays below 512 MiB for any input.
BOUNDS: Final = Bounds()
MEMORY_BYTES: Final = 512 * MIB
#: Memory per row during compaction. Each row exists twice, and some columns three times.
_ROW_BYTES: Final = 300


def bounds_within(memory_bytes: int) -> Bounds:
    """Return the compaction limits for a process with ``memory_bytes`` of memory, which must be at least MEMORY_BYTES.

    Any memory beyond that minimum is used to allow more rows per output block.
    """
    rows = BOUNDS.rows + (memory_bytes - MEMORY_BYTES) // _ROW_BYTES
    return replace(BOUNDS, output_bytes=memory_bytes, rows=rows, rows_read=rows * 3 // 2)


def check_size(block: Block, groups: RowGroups, bounds: Bounds) -> None:
    """Raise CompactionTooLargeError if reading the block would need too much memory.

    Only the block's metadata and Parquet footers are examined.
    """

    def check(size: int, most: int, what: str) -> None:
        if size > most:
            raise CompactionTooLargeError(
                block.part_id, f"the block has {size} {what}, but at most {most} fit into memory"
            )

    check(block.meta.stats.series, bounds.series, "series")
    sample_bytes = _SAMPLE_BYTES + _SPAN_BYTES * groups.has_spans + _TRACE_BYTES * block.meta.has_traces
    for number, extent in enumerate(groups.extents):
        check(extent.rows, bounds.rows, f"rows in row group {number}")
        check(extent.samples * sample_bytes, bounds.samples_bytes, f"bytes of samples in row group {number}")
    check(block.symbol_bytes(), bounds.symbol_bytes, "bytes of symbols")
