"""A block's series in columnar form, so that opening a block needs no Python loop over its series."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.block.symbol_tables import column
from ingest.storage.parts.part import SeriesDigest

#: The columns that are read from ``series.parquet``.
COLUMNS: Final = [
    "series_index", "fingerprint", "labels", "rows", "digest_hi", "digest_lo", "min_time_ns", "max_time_ns",
]  # fmt: skip


class BlockSeries:
    """Implements :class:`~ingest.storage.parts.series_table.Series` for a block.

    P is the total number of label pairs. The pairs of one series are contiguous.
    """

    def __init__(self, table: Any) -> None:
        """Build from the :data:`COLUMNS` of ``series.parquet``. Raises ValueError if the table is invalid."""
        self._fingerprints: U64 = column(table, "fingerprint", np.uint64)
        if not np.array_equal(column(table, "series_index", np.int64), np.arange(len(self._fingerprints))):
            raise ValueError("the values of series_index are not consecutive from 0")
        labels = table["labels"].combine_chunks()
        if labels.null_count:
            raise ValueError("a series without labels")
        self._offsets = np.array(labels.offsets, np.int64)
        first, end = self._offsets[[0, -1]].tolist()
        self._offsets -= first
        self._names, self._name = _coded(labels.keys[first:end])  # distinct strings, and int64[P] indexes into them
        self._values, self._value = _coded(labels.items[first:end])
        self._code_of_value = {value: code for code, value in enumerate(self._values)}
        self._series = np.repeat(np.arange(len(self), dtype=np.int64), np.diff(self._offsets))  # int64[P]
        self._digests = SeriesDigest(
            np.arange(len(self), dtype=np.uint32),
            column(table, "rows", np.int64),
            column(table, "digest_hi", np.uint64),
            column(table, "digest_lo", np.uint64),
            column(table, "min_time_ns", np.int64),
            column(table, "max_time_ns", np.int64),
        )
        self._check_distinct()
        #: Memory use, computed once because it is needed after every read of the block.
        self.memory_bytes = self._measured_bytes()

    def __len__(self) -> int:
        return len(self._fingerprints)

    def labels(self, series: int) -> Labels:
        """Return the labels of one series."""
        if not 0 <= series < len(self):
            raise IndexError(f"series index {series} is out of range: there are {len(self)} series")
        pairs = slice(*self._offsets[series : series + 2].tolist())
        names, values = self._name[pairs].tolist(), self._value[pairs].tolist()
        return tuple((self._names[name], self._values[value]) for name, value in zip(names, values, strict=True))

    def all_labels(self) -> list[Labels]:
        """Return the labels of every series, in index order."""
        return [self.labels(series) for series in range(len(self))]

    def fingerprints(self) -> U64:
        """Return uint64[series], the fingerprint of each series."""
        return self._fingerprints

    def digests(self, series: I64) -> SeriesDigest:
        """Return the stored digests of these series, skipping series without rows."""
        return self._digests.take(series[self._digests.count[series] > 0])

    def first_rows(self) -> I64:
        """Return the index of each series' first row. One extra entry at the end is the total number of rows."""
        return np.concatenate((np.zeros(1, np.int64), np.cumsum(self._digests.count)))

    def kinds(self) -> I64:
        """Return the index of the first series of each (service, profile type) pair.

        One extra entry at the end is the total number of series.
        """
        changes = np.zeros(len(self) + 1, np.bool_)
        changes[[0, -1]] = True
        for name in (LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE):
            values = self._codes_of(name)
            changes[1:-1] |= values[1:] != values[:-1]
        return np.flatnonzero(changes).astype(np.int64)

    def select(self, matchers: Sequence[Matcher]) -> I64:
        """Return the ascending indexes of the series that match every matcher. A missing label counts as empty."""
        mask = np.ones(len(self), np.bool_)
        for matcher in matchers:
            codes = self._codes_of(matcher.name)
            if matcher.op == "=" and matcher.value:
                mask &= codes == self._code_of_value.get(matcher.value, len(self._values))
                continue
            distinct, place = np.unique(codes[mask], return_inverse=True)
            accepted = [matcher.matches(self._values[code] if code >= 0 else "") for code in distinct.tolist()]
            mask[mask] = np.array(accepted, np.bool_)[place]
        return np.flatnonzero(mask).astype(np.int64)

    def label_names(self, series: I64 | None = None) -> list[str]:
        """Return the sorted label names of the given series, or of all series if the argument is None."""
        names = self._name if series is None else self._name[self._is_any(series, self._series)]
        return sorted(self._names[code] for code in np.unique(names).tolist())

    def label_values(self, name: str, series: I64 | None = None) -> list[str]:
        """Return the sorted non-empty values of a label in the given series, or in all series if ``series`` is None."""
        pairs = self._pairs_of(name)
        if series is not None:
            pairs = pairs[self._is_any(series, self._series[pairs])]
        values = [self._values[code] for code in np.unique(self._value[pairs]).tolist()]
        return sorted(value for value in values if value)

    def value_codes(self, name: str, series: I64) -> I64:
        """Return an integer code for each series' value of the label ``name``.

        Equal values get equal codes. A series without the label gets -1.
        """
        return self._codes_of(name)[series]

    def _codes_of(self, name: str) -> I64:
        """Return the dictionary code of each series' value for the label ``name``, as int64[series].

        A series without the label gets -1.
        """
        codes = np.full(len(self), -1, np.int64)
        pairs = self._pairs_of(name)
        codes[self._series[pairs]] = self._value[pairs]
        return codes

    def _measured_bytes(self) -> int:
        columns = (self._fingerprints, self._offsets, self._name, self._value, self._series)
        texts = sum(map(sys.getsizeof, self._names)) + sum(map(sys.getsizeof, self._values))
        texts += sys.getsizeof(self._code_of_value) + sum(map(sys.getsizeof, self._code_of_value.values()))
        digests = 44 * len(self)
        return texts + 8 * (len(self._names) + len(self._values)) + sum(one.nbytes for one in columns) + digests

    def _pairs_of(self, name: str) -> I64:
        code = self._names.index(name) if name in self._names else -1
        return np.flatnonzero(self._name == code).astype(np.int64)

    def _is_any(self, chosen: I64, series: I64) -> NDArray[np.bool_]:
        wanted = np.zeros(len(self), np.bool_)
        wanted[chosen] = True
        return wanted[series]

    def _check_distinct(self) -> None:
        order = np.argsort(self._fingerprints, kind="stable")
        again = np.flatnonzero(np.diff(self._fingerprints[order]) == 0)
        for first, second in zip(order[again].tolist(), order[again + 1].tolist(), strict=True):
            if self.labels(first) == self.labels(second):
                raise ValueError(f"series {second} occurs twice")


def _coded(texts: Any) -> tuple[list[str], I64]:
    """Dictionary-encode ``texts``: return the distinct strings, and int64[n] indexes into them."""
    if texts.null_count:
        raise ValueError("a null in a required column")
    encoded = texts if pa.types.is_dictionary(texts.type) else texts.dictionary_encode()
    return encoded.dictionary.to_pylist(), np.array(encoded.indices, np.int64)
