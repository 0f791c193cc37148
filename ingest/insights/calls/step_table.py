"""Totals as a dense table, with a row for each label group and leaf, and a column for each step."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import count

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.profiles.labels.labels import label_value
from ingest.profiles.stacks.columns import Labels
from ingest.querier.totals import Totals
from ingest.storage.parts.grouping import distinct

#: The labels of a row, and its leaf.
RowKey = tuple[Labels, str]


@dataclass(frozen=True, slots=True)
class StepTable:
    """The rows that have a value, sorted by their keys. Callers must not modify them."""

    keys: Sequence[RowKey]
    values: F64  #: float64[keys, steps]

    @classmethod
    def of(cls, totals: Totals, steps: int) -> StepTable:
        """Convert the result of a query."""
        cells, row = distinct(totals.group * len(totals.leaves) + totals.leaf)
        values = np.zeros((len(cells), steps))
        values[row, totals.step] = totals.total
        groups, leaves = (column.tolist() for column in np.divmod(cells, max(1, len(totals.leaves))))
        keys = [(totals.groups[group], totals.leaves[leaf]) for group, leaf in zip(groups, leaves, strict=True)]
        return cls(keys, values)

    @classmethod
    def empty(cls, steps: int) -> StepTable:
        return cls((), np.zeros((0, steps)))

    def rows(self) -> Iterator[tuple[dict[str, str], str, F64]]:
        """Yield the labels, the leaf and the values of each row."""
        for (labels, leaf), values in zip(self.keys, self.values, strict=True):
            yield dict(labels), leaf, values

    def by_label(self, name: str) -> dict[str, StepTable]:
        """Return the rows with each value of a label. A missing label counts as empty."""
        rows = defaultdict(list)
        for row, (labels, _) in enumerate(self.keys):
            rows[label_value(labels, name)].append(row)
        return {value: StepTable([self.keys[row] for row in own], self.values[own]) for value, own in rows.items()}

    def followed_by(self, steps: int, later: StepTable) -> StepTable:
        """Return the first ``steps`` steps, which are 0 beyond the end of this table, and then those of ``later``."""
        numbers, earlier = dict(zip(self.keys, count())), self.values[:, :steps]
        later_rows = [numbers.setdefault(key, len(numbers)) for key in later.keys]
        values = np.zeros((len(numbers), steps + later.values.shape[1]))
        values[: len(earlier), : earlier.shape[1]] = earlier
        values[later_rows, steps:] = later.values
        keys = [*self.keys, *_sharing_labels(list(numbers)[len(self.keys) :])]
        rows = sorted(np.flatnonzero(values.any(axis=1)).tolist(), key=keys.__getitem__)
        return StepTable([keys[row] for row in rows], values[rows])


def _sharing_labels(keys: Sequence[RowKey]) -> Iterator[RowKey]:
    """Yield equal keys that need a fraction of the memory. In a decoded reply, each label is a separate object."""
    shared: dict[tuple[str, str], tuple[str, str]] = {}
    for labels, leaf in keys:
        yield tuple(map(shared.setdefault, labels, labels, strict=True)), leaf
