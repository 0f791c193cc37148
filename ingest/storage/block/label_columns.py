"""The ``labels`` column of a block's series or label sets, decoded per row group as queries need it."""

import sys
from bisect import bisect_right
from collections.abc import Iterator
from functools import cached_property
from typing import Any, Final

import numpy as np
import pyarrow as pa

from ingest.profiles.coverage import ranges
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.block.files import BlockFiles
from ingest.storage.block.symbol_tables import column, whole
from ingest.storage.parts.grouping import Integers, distinct
from ingest.storage.parts.sample_groups import offsets_of
from ingest.storage.parts.series_table import ColumnarSeries, LabelColumn

#: Rows per row group of a file with labels. The series of one service and profile type are in one or two groups.
ROW_GROUP_LABELS: Final = 1024


class StoredLabels(ColumnarSeries):
    """The labels in one file of a block. Thread-safe. Methods raise BlockDamagedError."""

    def __init__(self, files: BlockFiles, path: str) -> None:
        self._files, self._path = files, path
        file = files.open(path)
        with files.reading(path):
            self._fingerprints: U64 = column(file.read(["fingerprint"], use_threads=False), "fingerprint", np.uint64)
        sizes = (file.metadata.row_group(group).num_rows for group in range(file.num_row_groups))
        self._starts: list[int] = np.cumsum([0, *sizes]).tolist()
        self._decoded: dict[int, LabelMaps] = {}
        self.memory_bytes = self._fingerprints.nbytes

    def __len__(self) -> int:
        return len(self._fingerprints)

    def fingerprints(self) -> U64:
        """Return uint64[series], the fingerprint of each series."""
        return self._fingerprints

    def labels(self, series: int) -> Labels:
        """Return the labels of one series."""
        if not 0 <= series < len(self):
            raise IndexError(f"series index {series} is out of range: there are {len(self)} series")
        group = bisect_right(self._starts, series) - 1
        return self._row_group(group).labels(series - self._starts[group])

    def label_names(self, series: I64 | None = None) -> list[str]:
        """Return the sorted label names of the given series, or of all series if the argument is None."""
        if series is None:
            return list(self._names)
        pieces = self._by_row_group(series)
        return sorted({name for group, _, rows in pieces for name in self._row_group(group).names_of(rows)})

    def column(self, name: str, series: I64) -> LabelColumn:
        """Return the values that these series have for one label."""
        if len(self._starts) == 2:
            return self._row_group(0).column(name, series)
        pieces = [(at, self._row_group(group).column(name, rows)) for group, at, rows in self._by_row_group(series)]
        return pieces[0][1] if len(pieces) == 1 else LabelColumn.overlaid(len(series), pieces)

    @cached_property
    def _names(self) -> list[str]:
        """The names in all rows. Most queries need them, so the values of other services are not decoded for them."""
        if len(self._starts) == 2:
            return sorted(self._row_group(0).names)
        file, names = self._files.open(self._path), set[str]()
        with self._files.reading(self._path):
            for group in range(file.num_row_groups):
                keys = file.read_row_group(group, ["labels.key_value.key"], use_threads=False)["labels"]
                names.update(dictionary_encoded(whole(keys).flatten().field(0))[0])
        return sorted(names)

    def _by_row_group(self, series: I64) -> Iterator[tuple[int, I64, I64]]:
        """Yield each row group with some of ``series``: its number, their positions, and their rows in the group."""
        first = bisect_right(self._starts, series.min(initial=len(self))) - 1
        if len(series) and series.max() < self._starts[first + 1]:
            yield first, np.arange(len(series)), series - self._starts[first]
            return
        groups = np.searchsorted(self._starts, series, side="right") - 1
        order, bounds = np.argsort(groups, kind="stable"), offsets_of(np.bincount(groups))
        for group in np.flatnonzero(np.diff(bounds)).tolist():
            check_wanted()
            at = order[bounds[group] : bounds[group + 1]]
            yield group, at, series[at] - self._starts[group]

    def _row_group(self, group: int) -> LabelMaps:
        found = self._decoded.get(group)
        if found is None:
            file = self._files.open(self._path)
            with self._files.reading(self._path):
                labels = file.read_row_group(group, columns=["labels"], use_threads=False)["labels"]
                if len(labels) != self._starts[group + 1] - self._starts[group]:
                    raise ValueError(f"row group {group}: columns of unequal length")
                found = self._decoded[group] = LabelMaps(labels.combine_chunks())
            self.memory_bytes += found.memory_bytes
        return found


class LabelMaps(ColumnarSeries):
    """An Arrow array of label maps, dictionary-encoded. The pairs of one row are contiguous."""

    def __init__(self, labels: Any) -> None:
        if labels.null_count:
            raise ValueError("a series without labels")
        self._offsets = np.array(labels.offsets, np.int64)
        first, end = self._offsets[[0, -1]].tolist()
        self._offsets -= first
        self.names, self._name = dictionary_encoded(labels.keys[first:end])
        self._values, self._value = dictionary_encoded(labels.items[first:end])
        self._row = np.repeat(np.arange(len(labels), dtype=np.min_scalar_type(len(labels))), np.diff(self._offsets))
        every = np.arange(len(self.names))
        #: Whether every row has every label, in the order of ``names``.
        self._is_regular = bool(
            (np.diff(self._offsets) == len(every)).all() and (self._name.reshape(len(self), len(every)) == every).all()
        )
        texts = sum(sys.getsizeof(text) + 8 for text in (*self.names, *self._values))
        self.memory_bytes = texts + sum(array.nbytes for array in (self._offsets, self._name, self._value, self._row))

    def __len__(self) -> int:
        return len(self._offsets) - 1

    def labels(self, series: int) -> Labels:
        pairs = slice(*self._offsets[series : series + 2].tolist())
        names = map(self.names.__getitem__, self._name[pairs].tolist())
        return tuple(zip(names, map(self._values.__getitem__, self._value[pairs].tolist()), strict=True))

    def names_of(self, rows: I64) -> list[str]:
        if self._is_regular and len(rows):
            return self.names
        pairs = ranges(self._offsets[rows], self._offsets[rows + 1] - self._offsets[rows])[1]
        return [self.names[code] for code in distinct(self._name[pairs])[0].tolist()]

    def column(self, name: str, series: I64) -> LabelColumn:
        if name not in self.names:
            return LabelColumn((), np.full(len(series), -1, np.int64))
        number = self.names.index(name)
        if self._is_regular:
            return LabelColumn(self._values, self._value[number :: len(self.names)][series].astype(np.int64))
        codes = np.full(len(self), -1, np.int64)
        pairs = np.flatnonzero(self._name == number)
        codes[self._row[pairs]] = self._value[pairs]
        return LabelColumn(self._values, codes[series])


def dictionary_encoded(texts: Any) -> tuple[list[str], Integers]:
    """Return the distinct strings of an Arrow array, and each entry's index among them in the narrowest type."""
    if texts.null_count:
        raise ValueError("a null in a required column")
    encoded = texts if pa.types.is_dictionary(texts.type) else texts.dictionary_encode()
    return encoded.dictionary.to_pylist(), np.array(encoded.indices, np.min_scalar_type(len(encoded.dictionary)))
