"""Limits on the memory of a merge, and the blocks that are refused because of them before they are read."""

from __future__ import annotations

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
    """Limits of one output. A larger one is divided, by service and then by time."""

    output_bytes: int = 512 * MIB  #: of its files, about
    rows: int = 384 * 1024  #: distinct ones
    rows_read: int = 576 * 1024  #: of all replicas, before their duplicates are dropped
    series: int = 100_000  #: of all sources together
    nodes: int = 1024 * 1024  #: of the stack tree, counted once for each service
    symbol_bytes: int = 48 * MIB  #: of one block, source or output, decoded
    shared_bytes: int = 128 * MIB  #: of the tables in which the symbols of all sources are merged
    samples_bytes: int = 32 * MIB  #: of one row group, decoded


#: Keeps a process below 512 MiB with everything it has loaded, whatever the sources hold.
BOUNDS: Final = Bounds()
MEMORY_BYTES: Final = 512 * MIB
#: What a row takes while it is merged: it is there twice, in some columns three times.
_ROW_BYTES: Final = 300


def bounds_within(memory_bytes: int) -> Bounds:
    """Return bounds that keep a process below ``memory_bytes``, at least MEMORY_BYTES. More is for more rows."""
    rows = BOUNDS.rows + (memory_bytes - MEMORY_BYTES) // _ROW_BYTES
    return replace(BOUNDS, output_bytes=memory_bytes, rows=rows, rows_read=rows * 3 // 2)


def check_size(block: Block, groups: RowGroups, bounds: Bounds) -> None:
    """Raise CompactionTooLargeError when a block has a piece that is too large to be read, going by its meta and
    footers.
    """

    def check(size: int, most: int, what: str) -> None:
        if size > most:
            raise CompactionTooLargeError(block.part_id, f"{size} {what}, at most {most} fit into memory")

    check(block.meta.stats.series, bounds.series, "series")
    sample_bytes = _SAMPLE_BYTES + _SPAN_BYTES * groups.has_spans + _TRACE_BYTES * block.meta.has_traces
    for number, extent in enumerate(groups.extents):
        check(extent.rows, bounds.rows, f"rows in row group {number}")
        check(extent.samples * sample_bytes, bounds.samples_bytes, f"bytes of samples in row group {number}")
    check(block.symbol_bytes(), bounds.symbol_bytes, "bytes of symbols")
