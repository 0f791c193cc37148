"""The growing columns of a head: a row table that doubles in size, and sample chunks that are never copied.

There is a single writer. A reader takes references to the arrays and the row count at the same time, and can then read
without a lock. This is safe because existing rows never change, the table grows by allocating a new array, and chunks
never move.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.record.record_columns import SampleColumns
from ingest.profiles.stacks.columns import I64, U32, U64, no_traces
from ingest.storage.head.head_kernels import COLUMNS, append_groups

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
        self.chunks: list[Chunk] = []
        self.memory_bytes = self.table.nbytes
        self._sample_capacity = 0
        self._filling = -1  # index of the chunk that is currently being filled

    def append(self, node_map: U32, samples: SampleColumns, is_fresh: NDArray[np.bool_], series: I64) -> None:
        """Append a push's profile groups, skipping those that the head already has.

        Each group adds one row per sample type that has a non-zero value. ``node_map`` maps the push's nodes to the
        head's nodes. ``series`` has one entry per group and sample type.
        """
        self._reserve_rows(len(series))
        index = self._chunk_for(int(np.count_nonzero(samples.values)))
        chunk = self.chunks[index]
        if len(samples.spans) and not len(chunk.span):
            chunk.span = np.zeros(len(chunk.node), np.uint64)
            self.memory_bytes += chunk.span.nbytes
        if len(samples.traces) and not len(chunk.trace):
            chunk.trace = np.zeros((len(chunk.node), 2), np.uint64)
            self.memory_bytes += chunk.trace.nbytes
        self.row_count, chunk.used = append_groups(
            node_map, tuple(samples), is_fresh, series, self.table, self.row_count, index, chunk.node, chunk.value,
            chunk.span, chunk.trace, chunk.used,
        )  # fmt: skip

    def _reserve_rows(self, wanted: int) -> None:
        capacity = self.table.shape[1]
        if self.row_count + wanted <= capacity:
            return
        larger = np.zeros((COLUMNS, max(2 * capacity, self.row_count + wanted)), np.int64)
        larger[:, : self.row_count] = self.table[:, : self.row_count]
        self.memory_bytes += larger.nbytes - self.table.nbytes
        self.table = larger

    def _chunk_for(self, wanted: int) -> int:
        """Return the index of a chunk with space for ``wanted`` samples. An oversized push gets its own chunk."""
        if self._filling >= 0:
            chunk = self.chunks[self._filling]
            if len(chunk.node) - chunk.used >= wanted:
                return self._filling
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
        if not own or self._filling < 0:
            self._filling = index
        return index
