"""The engine's data types: columnar samples, the interface of a sample source, and instant vectors."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol

import numpy as np
import numpy.typing as npt

from ingest.metrics.histograms import HEAD_WEIGHT, Histograms
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher

Labels = tuple[tuple[str, str], ...]  #: sorted by name, without empty values
F64 = npt.NDArray[np.float64]
I64 = npt.NDArray[np.int64]
Flags = npt.NDArray[np.bool_]
Scalar = F64  #: one number for each step
#: Takes the series and the steps of a vector that is about to be built. Reserves its memory, or raises QueryError.
SizeCheck = Callable[[int, int], None]

#: The bit pattern of Prometheus' staleness marker. Other NaNs are ordinary values.
STALE: Final = np.uint64(0x7FF0_0000_0000_0002)
#: Limit for the total histogram buckets in one final or intermediate result. Each takes 16 bytes.
MAX_BUCKETS: Final = 10_000_000


class QueryError(Exception):
    """The query is invalid, or cannot be evaluated on the series that it selects. A retry will not help."""


class QuerySyntaxError(QueryError):
    """The text is not valid PromQL, because of the characters from ``start`` to ``end`` (exclusive).

    That span is empty if the query ends too early.
    """

    def __init__(self, problem: str, query: str, start: int, end: int) -> None:
        line, column = query.count("\n", 0, start) + 1, start - query.rfind("\n", 0, start)
        super().__init__(f"invalid query: {problem} (line {line}, column {column} of the query)")
        self.problem, self.start, self.end = problem, start, end


class TooManySamplesError(QueryError):
    """A selector matches more samples than can be loaded at once. A shorter range may succeed."""


def check_buckets(count: int) -> None:
    """Raise TooManySamplesError if ``count`` exceeds MAX_BUCKETS."""
    if count > MAX_BUCKETS:
        raise TooManySamplesError(
            f"the histograms of the query have more than {MAX_BUCKETS} buckets; choose fewer series or a longer step"
        )


@dataclass(frozen=True, slots=True)
class IndexedHistograms:
    """The native histograms in an array of mixed sample values.

    The corresponding array of floats has NaN at each position whose value is a histogram.
    """

    rows: I64  #: same shape as the values: the row in ``table``, or -1 for a float
    table: Histograms

    @classmethod
    def of(cls, flags: Flags, table: Histograms) -> IndexedHistograms:
        """Assign the histograms of ``table``, in order, to the positions at which ``flags`` is true."""
        rows = np.full(flags.shape, -1)
        rows[flags] = np.arange(len(table))
        return cls(rows, table)

    @classmethod
    def joined(cls, parts: Sequence[Series] | Sequence[Vector]) -> IndexedHistograms | None:
        """Concatenate the histograms of ``parts`` along the first axis. Return None if there are none."""
        tables = [part.histograms.table for part in parts if part.histograms is not None]
        if not tables:
            return None
        check_buckets(sum(len(table.keys) for table in tables))
        rows, before = [], 0
        for part in parts:
            if (placed := part.histograms) is None:
                rows.append(np.full(part.values.shape, -1))
            else:
                rows.append(np.where(placed.flags, placed.rows + before, -1))
                before += len(placed.table)
        return cls(np.concatenate(rows), Histograms.joined(tables))

    @property
    def flags(self) -> Flags:
        """Which of the values are histograms."""
        return self.rows >= 0

    def __getitem__(self, chosen: Any) -> IndexedHistograms:
        return IndexedHistograms(self.rows[chosen], self.table)

    def at(self, places: I64, present: Flags) -> IndexedHistograms:
        """Select the samples at the indexes ``places``. Indexes where ``present`` is false are ignored."""
        rows = np.full(places.shape, -1)
        rows[present] = self.rows[places[present]]
        return IndexedHistograms(rows, self.table)

    def in_order(self) -> IndexedHistograms | None:
        """Return the same histograms, with the table rearranged to have exactly one row per position, in order.

        Returns None if there are no histograms. Raises TooManySamplesError.
        """
        flags = self.flags
        rows = self.rows[flags]
        if not len(rows):
            return None
        if len(rows) == len(self.table) and (np.diff(rows) == 1).all():
            return self
        check_buckets(int(self.table.sizes[rows].sum()) + HEAD_WEIGHT * len(rows))
        return IndexedHistograms.of(flags, self.table[rows])


@dataclass(frozen=True, slots=True)
class Series:
    """Samples of several series. The samples of series i are at ``offsets[i]`` to ``offsets[i + 1]``,
    sorted by time.
    """

    labels: Sequence[Labels]
    offsets: I64
    times_ms: I64
    values: F64
    histograms: IndexedHistograms | None = None  #: in the form that :meth:`IndexedHistograms.in_order` returns

    def selected(self, rows: I64) -> Series:
        """Return the series at the indexes ``rows``, in that order."""
        starts, offsets = self.offsets[rows], np.zeros(len(rows) + 1, np.int64)
        counts = self.offsets[1:][rows] - starts
        counts.cumsum(out=offsets[1:])
        places = np.arange(offsets[-1]) + (starts - offsets[:-1]).repeat(counts)
        labels = [self.labels[row] for row in rows.tolist()]
        histograms = self.histograms and self.histograms[places].in_order()
        return Series(labels, offsets, self.times_ms[places], self.values[places], histograms)

    def without_stale(self) -> Series:
        """Return the series without staleness markers."""
        return self.where(self.values.view(np.uint64) != STALE)

    def floats(self) -> Series:
        """Return the series without their histograms."""
        return self if self.histograms is None else self.where(~self.histograms.flags)

    def where(self, mask: Flags) -> Series:
        """Return the series with only the samples that ``mask`` selects."""
        if mask.all():
            return self
        before = np.concatenate(([0], np.cumsum(mask)))
        histograms = self.histograms and self.histograms[mask].in_order()
        return Series(self.labels, before[self.offsets], self.times_ms[mask], self.values[mask], histograms)

    def with_histograms(self, labels: Sequence[Labels], offsets: I64, times_ms: I64, table: Histograms) -> Series:
        """Merge histogram samples into these float series. The histograms may also belong to additional series.

        If a series has a float and a histogram at the same timestamp, the histogram is retained.
        """
        numbers = {label_set: row for row, label_set in enumerate(self.labels)}
        targets = np.array([numbers.setdefault(label_set, len(numbers)) for label_set in labels], np.int64)
        sizes = np.concatenate((np.diff(self.offsets), np.diff(offsets)))
        series = np.repeat(np.concatenate((np.arange(len(self.labels)), targets)), sizes)
        times_ms = np.concatenate((self.times_ms, times_ms))
        order = np.arange(len(series))
        if (np.diff(targets, prepend=len(self.labels) - 1) != 1).any():  # otherwise already in order
            order = np.lexsort((times_ms, series))
            order = order[np.append((np.diff(series[order]) != 0) | (np.diff(times_ms[order]) != 0), True)]
        return Series(
            list(numbers),
            np.searchsorted(series[order], np.arange(len(numbers) + 1)),
            times_ms[order],
            np.concatenate((self.values, np.full(len(table), np.nan)))[order],
            IndexedHistograms(np.maximum(order - len(self.values), -1), table).in_order(),
        )


class SeriesSource(Protocol):
    """Source of samples."""

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        """Return the matching series, with their samples in ``start_ms < time <= end_ms``.

        Each alternative is a list of matchers. A series matches if it satisfies all matchers of at least one
        alternative.
        """


@dataclass(frozen=True, slots=True)
class Vector:
    """An instant vector at every step. ``values`` is meaningless where ``present`` is false."""

    labels: Sequence[Labels]
    values: F64  #: by series and step
    present: Flags  #: by series and step
    histograms: IndexedHistograms | None = None

    @property
    def is_histogram(self) -> Flags:
        """A (series, step) mask that is true where the value is a native histogram."""
        return np.zeros_like(self.present) if self.histograms is None else self.present & self.histograms.flags

    def selected(self, rows: Sequence[int] | I64) -> Vector:
        """Return a vector with only the given rows, in the given order."""
        histograms = self.histograms and self.histograms[rows]
        return Vector([self.labels[row] for row in rows], self.values[rows], self.present[rows], histograms)

    def where(self, mask: Flags) -> Vector:
        """Return the vector with only the cells that ``mask`` selects."""
        return replace(self, present=self.present & mask)

    def floats(self) -> Vector:
        """Return the vector without its histograms."""
        return (
            self if self.histograms is None else Vector(self.labels, self.values, self.present & ~self.histograms.flags)
        )

    def histograms_at(self, cells: Flags) -> IndexedHistograms | None:
        """Return the histograms in these cells, in the form that :class:`Series` needs.

        ``cells`` may have extra rows at the end, for series that are not in the vector.
        """
        if self.histograms is None:
            return None
        rows = np.full(cells.shape, -1)
        rows[: len(self.labels)] = np.where(self.present, self.histograms.rows, -1)
        return IndexedHistograms(rows[cells], self.histograms.table).in_order()

    def table_of(self, cells: Flags) -> Histograms:
        """Return the histograms in these cells, ordered by series and then by step."""
        placed = self.histograms_at(cells)
        return Histograms.none() if placed is None else placed.table

    def with_histograms(self, cells: Flags, table: Histograms, mask: Flags | None = None) -> Vector:
        """Return the vector with histograms inserted into ``cells``, which must not have values yet.

        ``cells`` is a (series, step) mask, and ``table`` has one histogram per selected cell. If ``mask`` is given,
        only the histograms that it selects are inserted.
        """
        rows = IndexedHistograms.of(cells, table).rows
        if mask is not None:
            cells = some_of(cells, mask)
            rows[~cells] = -1
        if self.histograms is not None:
            rows = np.where(cells, rows + len(self.histograms.table), self.histograms.rows)
            table = Histograms.joined([self.histograms.table, table])
        return Vector(
            self.labels, np.where(cells, np.nan, self.values), self.present | cells, IndexedHistograms(rows, table)
        )

    def renamed(self, labels: Iterable[Labels]) -> Vector:
        """Return the same values with new labels, merging rows whose labels become equal.

        Raises QueryError if two such rows have a value at the same step.
        """
        rows: dict[Labels, int] = {}
        target = np.array([rows.setdefault(label_set, len(rows)) for label_set in labels], np.intp)
        if len(rows) == len(target):
            return Vector(list(rows), self.values, self.present, self.histograms)
        values = np.zeros((len(rows), self.values.shape[1]))
        present = np.zeros(values.shape, np.bool_)
        histograms = self.histograms and IndexedHistograms(np.full(values.shape, -1), self.histograms.table)
        for row, into in enumerate(target):
            here = self.present[row]
            if (present[into] & here).any():
                raise QueryError("vector cannot contain metrics with the same labelset")
            values[into, here] = self.values[row, here]
            present[into] |= here
            if histograms and self.histograms:
                histograms.rows[into, here] = self.histograms.rows[row, here]
        return Vector(list(rows), values, present, histograms)

    def unnamed(self) -> Vector:
        """Return the vector without metric names, as PromQL requires for computed values."""
        return self.renamed(map(without_name, self.labels))


def stacked(vectors: Sequence[Vector]) -> Vector:
    """Concatenate the rows of one or more vectors."""
    return Vector(
        [labels for vector in vectors for labels in vector.labels],
        np.concatenate([vector.values for vector in vectors]),
        np.concatenate([vector.present for vector in vectors]),
        IndexedHistograms.joined(vectors),
    )


def some_of(cells: Flags, mask: Flags) -> Flags:
    """Return a copy of the boolean array ``cells`` in which only the entries selected by ``mask`` stay true.

    ``mask`` has one entry per true entry of ``cells``, in order.
    """
    found = cells.copy()
    found[cells] = mask
    return found


def empty_vector(steps: int) -> Vector:
    """Return a vector without series."""
    return Vector([], np.zeros((0, steps)), np.zeros((0, steps), np.bool_))


def without_name(labels: Labels) -> Labels:
    """Return the labels without the metric name."""
    for place, (name, _) in enumerate(labels):
        if name == METRIC_NAME_LABEL:
            return labels[:place] + labels[place + 1 :]
    return labels


def without(labels: Labels, names: Iterable[str]) -> Labels:
    """Return the labels whose name is not in ``names``."""
    dropped = frozenset(names)
    return tuple(pair for pair in labels if pair[0] not in dropped)


def only(labels: Labels, names: Iterable[str]) -> Labels:
    """Return the labels whose name is in ``names``."""
    retained = frozenset(names)
    return tuple(pair for pair in labels if pair[0] in retained)


def with_label(labels: Labels, name: str, value: str) -> Labels:
    """Return the labels with the given label set. An empty value removes the label."""
    others = without(labels, (name,))
    return tuple(sorted((*others, (name, value)))) if value else others
