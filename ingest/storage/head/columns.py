"""The growing columns of a head: a row table that doubles in size, and sample chunks that are never copied.

There is a single writer. A reader takes references to the arrays and the row count at the same time, and can then read
without a lock. This is safe because existing rows never change, the table grows by allocating a new array, and chunks
never move.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.record.record_columns import SampleColumns
from ingest.profiles.stacks.columns import I64, U32, U64, no_traces
from ingest.storage.head.head_kernels import COLUMNS, append_groups, append_labelled

#: Capacity of a full-sized chunk: 3 MiB of nodes and values.
CHUNK_SAMPLES = 256 * 1024
#: Capacity of the first chunk. It is small because an ingester may have thousands of heads for small tenants. Each new
#: chunk doubles the total capacity, until chunks reach the full size.
FIRST_CHUNK_SAMPLES = 256
_FIRST_ROWS = 8

_NO_SPANS = np.zeros(0, np.uint64)
_NO_TRACES = no_traces()


@dataclass(slots=True)
class Chunk:
    """Preallocated sample arrays for many rows. The samples of a row are contiguous within one chunk."""

    node: U32  #: uint32[capacity]
    value: I64  #: int64[capacity]
    span: U64  #: uint64[capacity], 0 = no span; empty until a sample in the chunk has a span
    trace: U64  #: uint64[capacity, 2], zeros = no trace; shape (0, 2) until a sample in the chunk has a trace
    used: int = 0

    @property
    def memory_bytes(self) -> int:
        """Size of the arrays, including unused capacity."""
        return self.node.nbytes + self.value.nbytes + self.span.nbytes + self.trace.nbytes


class HeadColumns:
    """The rows and samples of a head."""

    def __init__(self) -> None:
        self.table: I64 = np.zeros((COLUMNS, _FIRST_ROWS), np.int64)
        self.row_count = 0
        self.groups: U32 = np.zeros((2, 1), np.uint32)  #: label set and size of each sample group
        self._group_count = 0
        self.chunks: list[Chunk] = []
        self.memory_bytes = self.table.nbytes
        self._sample_capacity = 0
        # The chunks that are being filled with samples without and with ids, which triple the size of a sample.
        self._filling = [-1, -1]

    def append(self, node_map: U32, samples: SampleColumns, is_fresh: NDArray[np.bool_], series: I64) -> None:
        """Append a push's profile groups, skipping those that the head already has.

        Each group adds one row per sample type that has a non-zero value. ``node_map`` maps the push's nodes to the
        head's nodes. ``series`` has one entry per group and sample type.
        """
        index, chunk = self._reserve(samples, len(series))
        self.row_count, chunk.used = append_groups(
            node_map, tuple(samples), is_fresh, series, self.table, self.row_count, index, chunk.node, chunk.value,
            chunk.span, chunk.trace, chunk.used,
        )  # fmt: skip

    def append_labelled(self, node_map: U32, samples: SampleColumns, label_sets: U32, series: I64) -> None:
        """Append one profile, given the label set of each group and the series of each sample type."""
        index, chunk = self._reserve(samples, len(series))
        self.groups = self._grown(self.groups, self._group_count, len(label_sets) * len(series))
        self.row_count, chunk.used, self._group_count = append_labelled(
            node_map, tuple(samples), label_sets, series, self.table, self.row_count, index, chunk.node, chunk.value,
            chunk.span, chunk.trace, chunk.used, self.groups, self._group_count,
        )  # fmt: skip

    def _reserve(self, samples: SampleColumns, rows: int) -> tuple[int, Chunk]:
        """Reserve table rows, and return a chunk with space for the samples, preceded by its index."""
        self.table = self._grown(self.table, self.row_count, rows)
        index = self._chunk_for(int(np.count_nonzero(samples.values)), len(samples.spans) + len(samples.traces) > 0)
        chunk = self.chunks[index]
        if len(samples.spans) and not len(chunk.span):
            chunk.span = np.zeros(len(chunk.node), np.uint64)
            self.memory_bytes += chunk.span.nbytes
        if len(samples.traces) and not len(chunk.trace):
            chunk.trace = np.zeros((len(chunk.node), 2), np.uint64)
            self.memory_bytes += chunk.trace.nbytes
        return index, chunk

    def _grown(self, table: NDArray[Any], used: int, wanted: int) -> NDArray[Any]:
        """Return ``table``, or a larger copy if it has no space for ``wanted`` more entries."""
        columns, capacity = table.shape
        if used + wanted <= capacity:
            return table
        larger = np.zeros((columns, max(2 * capacity, used + wanted)), table.dtype)
        larger[:, :used] = table[:, :used]
        self.memory_bytes += larger.nbytes - table.nbytes
        return larger

    def _chunk_for(self, wanted: int, has_ids: bool) -> int:
        """Return the index of a chunk with space for ``wanted`` samples. An oversized push gets its own chunk."""
        filling = self._filling[has_ids]
        if filling >= 0 and len(self.chunks[filling].node) - self.chunks[filling].used >= wanted:
            return filling
        capacity = min(max(self._sample_capacity, FIRST_CHUNK_SAMPLES), CHUNK_SAMPLES)
        own = wanted > capacity
        chunk = Chunk(
            np.empty(wanted if own else capacity, np.uint32),
            np.empty(wanted if own else capacity, np.int64),
            _NO_SPANS,
            _NO_TRACES,
        )
        self.chunks.append(chunk)
        self.memory_bytes += chunk.memory_bytes
        self._sample_capacity += len(chunk.node)
        index = len(self.chunks) - 1
        if not own or filling < 0:
            self._filling[has_ids] = index
        return index
