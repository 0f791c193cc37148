"""``spans.parquet``: the span and trace ids of a block with label sets.

Ids are random, so they cannot be compressed, and they are most of a traced profile. The file has one row with the
distinct ids of each profile. The rows of the profile's sample types share it, and their samples index into it.
"""

from typing import Any, Final

import numpy as np
import pyarrow as pa
import xxhash

from ingest.profiles.coverage import ranges
from ingest.profiles.stacks.columns import I64, U32, U64
from ingest.storage.block import schema
from ingest.storage.block.block_kernels import index_spans
from ingest.storage.block.list_columns import binary16, flat_lists, list_column
from ingest.storage.parts.content import PickedSamples
from ingest.storage.parts.sample_groups import offsets_of

#: Number of recent lists that can be shared, at about 130 bytes each. An hour of 250 processes has fewer profiles.
_SHARED_LISTS: Final = 100_000


class SpanWriter:
    """Writes the file while ``profiles.parquet`` is written. Lists are numbered from 1; 0 means that a row has none."""

    def __init__(self, writer: Any) -> None:
        self._writer = writer
        self._numbers: dict[int, int] = {}  # by a hash of the list
        self.rows = 0

    def add(self, samples: PickedSamples) -> list[Any]:
        """Store the ids of the next rows. Return their columns for ``profiles.parquet``."""
        index, offsets, ids = index_spans(samples.offsets, samples.span, samples.trace)
        if len(self._numbers) > _SHARED_LISTS:
            self._numbers.clear()
        counts, bounds = np.diff(offsets), offsets.tolist()
        numbers, new = np.zeros(len(counts), np.uint32), []
        for row in np.flatnonzero(counts).tolist():
            key = xxhash.xxh3_128_intdigest(ids[bounds[row] : bounds[row + 1]].data)
            if key not in self._numbers:
                self.rows += 1
                self._numbers[key] = self.rows
                new.append(row)
            numbers[row] = self._numbers[key]
        if new:
            ids, offsets = ids.take(ranges(offsets[new], counts[new])[1], axis=0), offsets_of(counts[new])
            lists = (list_column(offsets, ids_column) for ids_column in (pa.array(ids[:, 0]), binary16(ids[:, 1:])))
            self._writer.write_table(pa.table([numbers[new], *lists], schema=schema.SPANS_SCHEMA))
        return [pa.array(numbers), list_column(samples.offsets, pa.array(index))]


def read_spans(file: Any, numbers: I64, offsets: I64, index: U32) -> tuple[U64, U64]:
    """Return the span and trace id of each sample of some rows. Raises ValueError if an index is out of range.

    ``numbers`` has the list of each row, and ``index`` each sample's position in that list, counted from 1.
    """
    starts = offsets_of(np.array([file.metadata.row_group(at).num_rows for at in range(file.num_row_groups)], np.int64))
    if numbers.max(initial=0) > starts[-1]:
        raise ValueError(f"span_list_id {numbers.max()} is out of range: the block has {starts[-1]} lists")
    groups = np.searchsorted(starts, numbers) - 1
    spans, traces = [np.zeros(1, np.uint64)], [np.zeros((1, 2), np.uint64)]
    first, count = np.zeros_like(numbers), np.zeros_like(numbers)
    for group in np.unique(groups[groups >= 0]).tolist():
        table = file.read_row_group(group, ["span_ids", "trace_ids"], use_threads=False)
        (bounds, span), (trace_bounds, trace) = map(flat_lists, table.columns)
        if len(bounds) != starts[group + 1] - starts[group] + 1 or not np.array_equal(bounds, trace_bounds):
            raise ValueError(f"row group {group}: lists of unequal length")
        rows = np.flatnonzero(groups == group)
        lists = numbers[rows] - starts[group] - 1
        count[rows] = np.diff(bounds)[lists]
        first[rows] = offsets_of(count[rows])[:-1] + sum(map(len, spans)) - 1
        at = ranges(bounds[lists], count[rows])[1]
        spans.append(span[at])
        traces.append(trace.take(at, axis=0))
    samples = np.diff(offsets)
    if (index > np.repeat(count, samples)).any():
        raise ValueError("a span index is out of range")
    at = (np.repeat(first, samples) + index) * (index > 0)
    return np.concatenate(spans)[at], np.concatenate(traces).take(at, axis=0)
