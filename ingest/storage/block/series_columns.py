"""A block's series in columnar form. A query by service and profile type decodes no labels."""

import sys
from collections.abc import Sequence
from typing import Final

import numpy as np

from ingest.profiles.coverage import ranges
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64
from ingest.storage.block import schema
from ingest.storage.block.files import BlockFiles
from ingest.storage.block.label_columns import StoredLabels, dictionary_encoded
from ingest.storage.block.list_columns import flat_lists
from ingest.storage.block.row_groups import check_label_sets
from ingest.storage.block.symbol_tables import column
from ingest.storage.parts.part import SeriesDigest
from ingest.storage.parts.sample_groups import offsets_of
from ingest.storage.parts.series_table import LabelColumn

#: The labels that also have a column of their own.
_COLUMN_OF_LABEL: Final = {
    LABEL_PROFILE_TYPE: "profile_type",
    LABEL_PRIVATE_SERVICE_NAME: "service_name",
    LABEL_SERVICE_NAME: "service_name",
}
_TEXTS: Final = ("profile_type", "service_name")
_NUMBERS: Final = ("series_index", "rows", "digest_hi", "digest_lo", "min_time_ns", "max_time_ns")
_SERIES_BYTES: Final = 64  # the digest, the codes of the two texts, and the kinds


class BlockSeries(StoredLabels):
    """Implements :class:`~ingest.storage.parts.series_table.Series` for a block."""

    def __init__(self, files: BlockFiles) -> None:
        """Read ``series.parquet`` except for its labels. Raises BlockDamagedError."""
        super().__init__(files, schema.SERIES)
        meta, file = files.meta, files.open(schema.SERIES)
        profiles = "profiles" if meta.has_label_sets else "rows"
        with files.reading(schema.SERIES):
            table = file.read(sorted({*_TEXTS, *_NUMBERS, profiles}), use_threads=False)
            if len(self) != meta.stats.series:
                raise ValueError(f"has {len(self)} series, but meta.json says {meta.stats.series}")
            if not np.array_equal(column(table, "series_index", np.int64), np.arange(len(self))):
                raise ValueError("the values of series_index are not consecutive from 0")
            self._texts = {name: dictionary_encoded(table[name].combine_chunks()) for name in _TEXTS}
            self._digests = SeriesDigest(
                np.arange(len(self), dtype=np.uint32),
                column(table, "rows", np.int64),
                column(table, "digest_hi", np.uint64),
                column(table, "digest_lo", np.uint64),
                column(table, "min_time_ns", np.int64),
                column(table, "max_time_ns", np.int64),
                column(table, profiles, np.int64),
            )
            self._check_distinct()
        self._kinds = self._find_kinds()
        self.memory_bytes += _SERIES_BYTES * len(self)
        self.memory_bytes += sum(sys.getsizeof(text) + 8 for values, _ in self._texts.values() for text in values)

    def select(self, matchers: Sequence[Matcher]) -> I64:
        """Return the matching series. The service and the type are matched once per run of series that share them."""
        kinds, rest = np.arange(len(self._kinds) - 1), []
        for matcher in matchers:
            if matcher.name in _COLUMN_OF_LABEL and "" not in self._texts[_COLUMN_OF_LABEL[matcher.name]][0]:
                kinds = kinds[self.column(matcher.name, self._kinds[kinds]).matches(matcher)]
            else:
                rest.append(matcher)
        series = ranges(self._kinds[kinds], self._kinds[kinds + 1] - self._kinds[kinds])[1]
        for matcher in rest:
            series = series[self.column(matcher.name, series).matches(matcher)]
        return series

    def column(self, name: str, series: I64) -> LabelColumn:
        """Return the values that these series have for one label."""
        if name in _COLUMN_OF_LABEL:
            values, codes = self._texts[_COLUMN_OF_LABEL[name]]
            if "" not in values:  # only the labels distinguish an empty value from a missing one
                return LabelColumn(values, codes[series].astype(np.int64))
        return super().column(name, series)

    def digests(self, series: I64) -> SeriesDigest:
        """Return the stored digests of these series, skipping series without rows."""
        return self._digests.take(series[self._digests.count[series] > 0])

    def label_sets(self, series: I64) -> tuple[I64, I64]:
        """See :meth:`ingest.storage.parts.part.Part.series_label_sets`."""
        senders, label_sets = [series[:0]], [series[:0]]
        file = self._files.open(schema.SERIES)
        with self._files.reading(schema.SERIES):
            for group, at, rows in self._by_row_group(series):
                offsets, ids = flat_lists(file.read_row_group(group, ["label_set_ids"], use_threads=False)[0])
                check_label_sets(self._files.meta, ids)
                row, entry = ranges(offsets[rows], np.diff(offsets)[rows])
                senders.append(series[at][row])
                label_sets.append(ids[entry])
        return np.concatenate(senders), np.concatenate(label_sets)

    def first_rows(self) -> I64:
        """Return the index of each series' first row. One extra entry at the end is the total number of rows."""
        return offsets_of(self._digests.count)

    def kinds(self) -> I64:
        """Return the index of the first series of each (service, profile type) pair.

        One extra entry at the end is the total number of series.
        """
        return self._kinds

    def _find_kinds(self) -> I64:
        changes = np.zeros(len(self) + 1, np.bool_)
        changes[[0, -1]] = True
        for _, codes in self._texts.values():
            changes[1:-1] |= codes[1:] != codes[:-1]
        return np.flatnonzero(changes).astype(np.int64)

    def _check_distinct(self) -> None:
        order = np.argsort(self.fingerprints())
        again = np.flatnonzero(np.diff(self.fingerprints()[order]) == 0)
        for first, second in zip(order[again].tolist(), order[again + 1].tolist(), strict=True):
            if self.labels(first) == self.labels(second):
                raise ValueError(f"series {max(first, second)} occurs twice")
