"""Precomputed per-stack totals for each service and profile type in a compacted block.

A month-long query for a service reads these totals instead of millions of samples. The totals are a column of
``stacks.parquet``. They are stored only for services and types that have far fewer stacks than samples.
"""

from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import pyarrow as pa

from ingest.profiles.stacks.columns import I64, U32
from ingest.storage.block import schema
from ingest.storage.block.symbol_tables import writable_copy
from ingest.storage.parts.node_sums import NodeSums

#: Totals are stored only if each total replaces at least this many samples on average. The totals then add only a few
#: percent to the size of a block.
MIN_SAMPLES: Final = 32


@dataclass(frozen=True, slots=True)
class Totals:
    """Per-stack totals, as columns of equal length."""

    series: I64  #: the first series of the service and type
    stack: I64
    value: I64


class TotalsWriter:
    """Accumulates the per-stack totals while a block's samples are written in series order."""

    def __init__(self, kinds: I64, node_count: int) -> None:
        """Create the writer.

        ``kinds`` has the index of the first series of each (service, profile type) pair, in ascending order.
        """
        self._kinds = kinds
        self._sums = NodeSums(node_count)
        self._kind = 0
        self._samples = 0
        self._found: list[Totals] = []

    def add(self, series: I64, offsets: I64, node: U32, value: I64) -> None:
        """Add the samples of the next rows, which are ordered by series."""
        kind = self._kinds[np.searchsorted(self._kinds, series, side="right") - 1]
        starts = np.flatnonzero(np.diff(kind, prepend=-1))
        for start, end in zip(starts.tolist(), [*starts[1:].tolist(), len(series)], strict=True):
            if kind[start] != self._kind:
                self._finish()
                self._kind = int(kind[start])
            self._sums.add_rows(node, value, offsets[start:end], np.diff(offsets[start : end + 1]))
            self._samples += int(offsets[end] - offsets[start])

    def column(self) -> Any | None:
        """Return the totals column for ``stacks.parquet``, or None if no totals are worth storing."""
        self._finish()
        if not self._found:
            return None
        series, stack, value = (
            np.concatenate([getattr(totals, name) for totals in self._found]) for name in Totals.__slots__
        )
        order = np.argsort(stack, kind="stable")
        counts = np.bincount(stack, minlength=len(self._sums))[1:]
        offsets = np.concatenate((np.zeros(1, np.int32), np.cumsum(counts, dtype=np.int32)))
        of = schema.TOTALS_FIELD.type
        fields = [pa.array(series[order].astype(np.uint32)), pa.array(value[order])]
        return pa.ListArray.from_arrays(
            offsets, pa.StructArray.from_arrays(fields, fields=list(of.value_type)), type=of
        )

    def _finish(self) -> None:
        """Record the totals of the current service and profile type, if they are worth storing.

        The totals are skipped if the root node has a value, because ``stacks.parquet`` has no row for the root.
        """
        stack, value = self._sums.drain()
        if len(stack) and stack[0] and self._samples >= MIN_SAMPLES * len(stack):
            self._found.append(Totals(np.full(len(stack), self._kind), stack, value))
        self._samples = 0


def add_totals(file: Any, kinds: I64, stacks: range, sums: NodeSums) -> I64:
    """Add the precomputed stack totals of ``kinds`` to ``sums``, and return the kinds for which totals are stored.

    A *kind* is a combination of service and profile type, and is identified by the index of its first series. ``file``
    is the block's ``stacks.parquet``, opened for reading. ``stacks`` includes all stacks of these kinds.
    """
    paths = [file.schema.column(number).path for number in range(len(file.schema))]
    found = [np.zeros(0, np.int64)]
    if schema.TOTALS_SERIES not in paths:
        return found[0]
    first_stack = 1
    for number in range(file.num_row_groups):
        group = file.metadata.row_group(number)
        is_near = first_stack < stacks.stop and stacks.start < first_stack + group.num_rows
        bounds = is_near and group.column(paths.index(schema.TOTALS_SERIES)).statistics
        if bounds and bounds.has_min_max and np.any((kinds >= bounds.min) & (kinds <= bounds.max)):
            lists = file.read_row_group(number, columns=[schema.TOTALS], use_threads=False)[schema.TOTALS]
            totals = _flat(lists.combine_chunks(), first_stack)
            wanted = np.isin(totals.series, kinds, kind="table")
            if int(totals.stack.max()) >= len(sums):
                raise ValueError(
                    f"a total refers to stack {int(totals.stack.max())}, but the block has only {len(sums)} stacks"
                )
            sums.add(totals.stack[wanted], totals.value[wanted])
            found.append(np.unique(totals.series[wanted]))
        first_stack += group.num_rows
    return np.unique(np.concatenate(found))


def _flat(lists: Any, first_stack: int) -> Totals:
    values = lists.flatten()
    offsets: I64 = np.array(lists.offsets, np.int64)
    stack = np.repeat(np.arange(first_stack, first_stack + len(lists)), offsets[1:] - offsets[:-1])
    return Totals(
        writable_copy(values.field("series"), np.int64), stack, writable_copy(values.field("value"), np.int64)
    )
