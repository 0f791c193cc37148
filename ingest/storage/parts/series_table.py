"""An inverted index over the labels of a part's series.

:class:`SeriesIndex` grows and has a single writer; :class:`SeriesTable` is an immutable view of its first ``count``
series. Each label pair has a posting list of the series with that pair, so an ``=`` matcher takes one lookup. Other
matchers are evaluated once per distinct value of the label, or once per remaining series if that is cheaper.
"""

import sys
import threading
from abc import ABC, abstractmethod
from array import array
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64, U64, Labels
from ingest.storage.parts.grouping import Integers, distinct, group_rows

#: Bytes per dict entry (hash, key, value and index), including free slots at the usual load of two thirds.
_DICT_SLOT_BYTES = 100
#: Evaluating a matcher on one series' labels costs as much as evaluating it on this many values.
_VALUES_A_SERIES = 2


@dataclass(frozen=True, slots=True)
class LabelColumn:
    """The values that some series have for one label, dictionary-encoded."""

    values: Sequence[str]  #: distinct; may include strings that none of the series has
    codes: I64  #: index into ``values`` per series; -1 if the series lacks the label

    @classmethod
    def overlaid(cls, length: int, pieces: Sequence[tuple[I64, LabelColumn]]) -> LabelColumn:
        """Combine columns, each with the positions of its entries. A later piece overwrites an earlier one."""
        numbers: dict[str, int] = {}
        codes = np.full(length, -1, np.int64)
        for at, piece in pieces:
            used, renumbered = piece.distinct_codes(), np.full(len(piece.values) + 1, -1, np.int64)
            renumbered[used] = [numbers.setdefault(piece.values[code], len(numbers)) for code in used]
            codes[at] = renumbered[piece.codes]
        return cls(list(numbers), codes)

    def distinct_codes(self) -> list[int]:
        """Return the distinct codes, without -1."""
        is_used = np.zeros(len(self.values) + 1, np.bool_)
        is_used[self.codes] = True
        used: list[int] = np.flatnonzero(is_used[:-1]).tolist()
        return used

    def matches(self, matcher: Matcher) -> NDArray[np.bool_]:
        """Return a mask of the entries that the matcher accepts. A missing label counts as empty."""
        accepted = np.zeros(len(self.values) + 1, np.bool_)
        if _needs_trying(matcher):
            used = self.distinct_codes()
            accepted[[*used, -1]] = [*(matcher.matches(self.values[code]) for code in used), matcher.matches("")]
        elif matcher.value in self.values:
            accepted[self.values.index(matcher.value)] = True
        return accepted[self.codes]


class Series(Protocol):
    """The series of a part, numbered from 0."""

    def __len__(self) -> int:
        """Return the number of series."""

    def labels(self, series: int) -> Labels:
        """Return the labels of one series."""

    def all_labels(self) -> list[Labels]:
        """Return the labels of every series, in index order."""

    def fingerprints(self) -> U64:
        """Return uint64[series], the fingerprint of each series."""

    def select(self, matchers: Sequence[Matcher]) -> I64:
        """Return the ascending indexes of the series that match every matcher.

        A missing label counts as an empty string, so ``label=""`` selects the series without that label.
        """

    def label_names(self, series: I64 | None = None) -> list[str]:
        """Return the sorted label names of the given series, or of all series if the argument is None."""

    def label_values(self, name: str, series: I64 | None = None) -> list[str]:
        """Return the sorted non-empty values of a label in the given series, or in all series if ``series`` is None."""

    def column(self, name: str, series: I64) -> LabelColumn:
        """Return the values that these series have for one label."""


class ColumnarSeries(ABC):
    """The methods of :class:`Series` that can be derived from :meth:`column`."""

    @abstractmethod
    def __len__(self) -> int: ...

    @abstractmethod
    def labels(self, series: int) -> Labels: ...

    @abstractmethod
    def column(self, name: str, series: I64) -> LabelColumn: ...

    def all_labels(self) -> list[Labels]:
        return [self.labels(series) for series in range(len(self))]

    def select(self, matchers: Sequence[Matcher]) -> I64:
        series = np.arange(len(self))
        # The service and the type come first: blocks are sorted by them, so few other labels have to be decoded.
        for matcher in sorted(
            matchers, key=lambda candidate: candidate.name not in (LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME)
        ):
            series = series[self.column(matcher.name, series).matches(matcher)]
        return series

    def label_values(self, name: str, series: I64 | None = None) -> list[str]:
        column = self.column(name, np.arange(len(self)) if series is None else series)
        return sorted(filter(None, map(column.values.__getitem__, column.distinct_codes())))


def group_series(table: Series | ColumnarSeries, series: I64, names: Collection[str]) -> tuple[list[Labels], I64]:
    """Group series by the labels in ``names``. Return the labels of each group, and the group of each series."""
    columns = {name: table.column(name, series) for name in sorted(set(names))}
    columns = {name: column for name, column in columns.items() if column.values}
    member, group = group_rows([column.codes + 1 for column in columns.values()], len(series))
    pairs = [_pairs(name, column, member) for name, column in columns.items()]
    return [tuple(filter(None, row)) for row in zip(*pairs, strict=True)] if pairs else [()] * len(member), group


def _pairs(name: str, column: LabelColumn, rows: I64) -> Iterator[tuple[str, str] | None]:
    """Return each row's label, or None if it lacks the label. Rows with equal values share one tuple."""
    codes = column.codes[rows].tolist()
    return map({code: (name, column.values[code]) for code in set(codes) if code >= 0}.get, codes)


def group_rows_by(table: Series, row_series: Integers, names: Collection[str]) -> tuple[list[Labels], I64]:
    """Like :func:`group_series`, for a column in which series occur many times."""
    series, of_row = distinct(row_series)
    groups, of_series = group_series(table, series, names)
    return groups, of_series[of_row]


class _Posting:
    """The posting list of one label pair: all series that have the pair.

    ``pair`` is the interned (name, value) tuple, which the label sets of these series share.
    """

    __slots__ = ("ids", "pair")

    def __init__(self, pair: tuple[str, str]) -> None:
        self.pair = pair
        self.ids = array("I")


class SeriesIndex:
    """All series of a part, numbered from 0 in insertion order. Supports one writer and concurrent readers."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._labels: list[Labels] = []
        self._fingerprints = array("Q")
        self._by_labels: dict[Labels, int] = {}
        self._postings: dict[str, dict[str, _Posting]] = {}
        self.memory_bytes = sys.getsizeof(self) + 4096

    def __len__(self) -> int:
        return len(self._labels)

    def add(self, labels: Labels, fingerprint: int) -> int:
        """Return the index of the series with these labels (sorted by name), adding it when it is new."""
        known = self._by_labels.get(labels)
        if known is not None:
            return known
        with self._lock:
            index = len(self._labels)
            postings = [self._posting(pair) for pair in labels]
            for posting in postings:
                posting.ids.append(index)
            interned = tuple(posting.pair for posting in postings)
            self._fingerprints.append(fingerprint)
            self._by_labels[interned] = index
            self._labels.append(interned)
            self.memory_bytes += (
                sys.getsizeof(interned) + len(interned) * 4 + 16 + _DICT_SLOT_BYTES + sys.getsizeof(index)
            )
            return index

    def table(self) -> SeriesTable:
        """Return a view of the series that the index currently has."""
        return SeriesTable(self, len(self._labels))

    def _posting(self, pair: tuple[str, str]) -> _Posting:
        values = self._postings.get(pair[0])
        if values is None:
            values = self._postings[pair[0]] = {}
            self.memory_bytes += sys.getsizeof(pair[0]) + sys.getsizeof(values) + 2 * _DICT_SLOT_BYTES
        posting = values.get(pair[1])
        if posting is None:
            posting = values[pair[1]] = _Posting(pair)
            sizes = sys.getsizeof(pair) + sys.getsizeof(pair[1]) + sys.getsizeof(posting) + sys.getsizeof(posting.ids)
            self.memory_bytes += sizes + _DICT_SLOT_BYTES
        return posting


class SeriesTable:
    """A :class:`Series` view of the first ``count`` series of an index. It is safe to read while the index grows."""

    __slots__ = ("_count", "_index")

    def __init__(self, index: SeriesIndex, count: int) -> None:
        self._index = index
        self._count = count

    def __len__(self) -> int:
        return self._count

    def labels(self, series: int) -> Labels:
        """Return the labels of one series."""
        if not 0 <= series < self._count:
            raise IndexError(f"series index {series} is out of range: there are {self._count} series")
        return self._index._labels[series]

    def all_labels(self) -> list[Labels]:
        """Return the labels of every series, in index order."""
        return self._index._labels[: self._count]

    def fingerprints(self) -> U64:
        """Return uint64[count], the fingerprint of each series."""
        with self._index._lock:
            return np.array(self._index._fingerprints, np.uint64)[: self._count]

    def select(self, matchers: Sequence[Matcher]) -> I64:
        """Return the indexes of the series that satisfy every matcher, ascending."""
        mask = np.ones(self._count, np.bool_)
        # Apply the equality matchers first, so that the other matchers have fewer series to check.
        for matcher in sorted(matchers, key=_needs_trying):
            if not _needs_trying(matcher):
                mask &= self._having(matcher.name, [matcher.value])
            elif _VALUES_A_SERIES * np.count_nonzero(mask) < len(self._index._postings.get(matcher.name, ())):
                left = np.flatnonzero(mask)
                mask[left] = [matcher.matches(dict(self.labels(row)).get(matcher.name, "")) for row in left.tolist()]
            else:
                mask &= self._satisfying(matcher)
        return np.flatnonzero(mask).astype(np.int64)

    def label_names(self, series: I64 | None = None) -> list[str]:
        """Return the sorted label names of the given series, or of all series if the argument is None."""
        if series is not None:
            chosen = series.tolist()
            return sorted({name for index in chosen for name, _ in self.labels(index)})
        with self._index._lock:
            names = [name for name, values in self._index._postings.items() if self._any_present(values)]
        return sorted(names)

    def label_values(self, name: str, series: I64 | None = None) -> list[str]:
        """Return the sorted non-empty values of a label in the given series, or in all series if ``series`` is None."""
        with self._index._lock:
            having = [(value, posting.ids) for value, posting in self._index._postings.get(name, {}).items() if value]
            first = np.cumsum([0, *(len(ids) for _, ids in having)])[:-1]
            together = np.frombuffer(b"".join(ids for _, ids in having), np.uint32)
            chosen = np.zeros(len(self._index), np.bool_)
        chosen[slice(self._count) if series is None else series] = True
        found = np.logical_or.reduceat(chosen[together], first) if having else first
        return sorted(having[value][0] for value in np.flatnonzero(found))

    def column(self, name: str, series: I64) -> LabelColumn:
        """Return the values that these series have for one label."""
        if name not in self._index._postings:  # pages group by every label that might name a process or a route
            return LabelColumn([], np.full(len(series), -1, np.int64))
        if _VALUES_A_SERIES * len(series) < len(self._index._postings[name]):
            known: dict[str, int] = {}
            own = (dict(self.labels(series_id)).get(name) for series_id in series.tolist())
            numbers = [-1 if value is None else known.setdefault(value, len(known)) for value in own]
            return LabelColumn(list(known), np.array(numbers, np.int64))
        with self._index._lock:
            values = list(self._index._postings[name])
            postings = [posting.ids for posting in self._index._postings[name].values()]
            lengths, ids = list(map(len, postings)), np.frombuffer(b"".join(postings), np.uint32)
            codes = np.full(len(self._index), -1, np.int64)
        codes[ids] = np.repeat(np.arange(len(lengths)), np.array(lengths, np.int64))
        return LabelColumn(values, codes[series])

    def _any_present(self, values: dict[str, _Posting]) -> bool:
        return any(posting.ids[0] < self._count for posting in values.values())

    def _satisfying(self, matcher: Matcher) -> NDArray[np.bool_]:
        accepts_missing = matcher.matches("")
        with self._index._lock:
            values = list(self._index._postings.get(matcher.name, ()))
        differs = self._having(matcher.name, [value for value in values if matcher.matches(value) != accepts_missing])
        return ~differs if accepts_missing else differs

    def _having(self, name: str, values: Sequence[str]) -> NDArray[np.bool_]:
        """Return a mask of the series whose label ``name`` has one of these values."""
        with self._index._lock:  # an array cannot grow while its buffer is in use
            by_value = self._index._postings.get(name, {})
            ids = np.frombuffer(b"".join([by_value[value].ids for value in values if value in by_value]), np.uint32)
        having = np.zeros(self._count, np.bool_)
        having[ids[ids < self._count]] = True
        return having


def _needs_trying(matcher: Matcher) -> bool:
    return matcher.op != "=" or not matcher.value
