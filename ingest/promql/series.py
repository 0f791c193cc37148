"""Samples as columns, what a source of them offers, and what expressions evaluate to."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np
import numpy.typing as npt

from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher

Labels = tuple[tuple[str, str], ...]  #: sorted by name, without empty values
F64 = npt.NDArray[np.float64]
I64 = npt.NDArray[np.int64]
Flags = npt.NDArray[np.bool_]
Scalar = F64  #: one number for each step

#: The bits of the number that says that a series has ended; other NaN are values.
STALE: Final = np.uint64(0x7FF0_0000_0000_0002)


class QueryError(Exception):
    """The query is wrong, or what it selects cannot be put together; asking again changes nothing."""


class QuerySyntaxError(QueryError):
    """The text is no query."""


class TooManySamples(QueryError):
    """A source has more samples for a selector than it hands over at once; those of a shorter range may be fewer."""


@dataclass(frozen=True, slots=True)
class Series:
    """Samples of several series: those of series i are at ``offsets[i]`` to ``offsets[i + 1]``, by time."""

    labels: Sequence[Labels]
    offsets: I64
    times_ms: I64
    values: F64

    def selected(self, rows: I64) -> Series:
        """Return these series in this order."""
        starts, counts = self.offsets[rows], np.diff(self.offsets)[rows]
        offsets = np.concatenate(([0], np.cumsum(counts)))
        places = np.arange(offsets[-1]) + np.repeat(starts - offsets[:-1], counts)
        return Series([self.labels[row] for row in rows.tolist()], offsets, self.times_ms[places], self.values[places])

    def without_stale(self) -> Series:
        """Return the series without the samples that say that there are none."""
        kept = self.values.view(np.uint64) != STALE
        if kept.all():
            return self
        before = np.concatenate(([0], np.cumsum(kept)))
        return Series(self.labels, before[self.offsets], self.times_ms[kept], self.values[kept])


class SeriesSource(Protocol):
    """Source of samples."""

    def select(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Series:
        """Return the series that match all of any alternative, with the samples of ``start_ms < time <= end_ms``."""


@dataclass(frozen=True, slots=True)
class Vector:
    """Values of several series at each step. Where ``present`` is false there is none, whatever ``values`` has."""

    labels: Sequence[Labels]
    values: F64  #: by series and step
    present: Flags  #: the same

    def selected(self, rows: Sequence[int] | I64) -> Vector:
        """Return these rows in this order."""
        return Vector([self.labels[row] for row in rows], self.values[rows], self.present[rows])

    def renamed(self, labels: Iterable[Labels]) -> Vector:
        """Return the same values under other labels. Rows that become equal are one if they never are together.

        Raises QueryError when they are.
        """
        rows: dict[Labels, int] = {}
        target = np.array([rows.setdefault(one, len(rows)) for one in labels], np.intp)
        if len(rows) == len(target):
            return Vector(list(rows), self.values, self.present)
        values = np.zeros((len(rows), self.values.shape[1]))
        present = np.zeros(values.shape, np.bool_)
        for row, into in enumerate(target):
            here = self.present[row]
            if (present[into] & here).any():
                raise QueryError("vector cannot contain metrics with the same labelset")
            values[into, here] = self.values[row, here]
            present[into] |= here
        return Vector(list(rows), values, present)

    def unnamed(self) -> Vector:
        """Return the vector without metric names, as whatever computes new values does."""
        return self.renamed(map(without_name, self.labels))


def empty_vector(steps: int) -> Vector:
    """Return a vector without series."""
    return Vector([], np.zeros((0, steps)), np.zeros((0, steps), np.bool_))


def without_name(labels: Labels) -> Labels:
    """Return the labels but the name of the metric."""
    for place, (name, _) in enumerate(labels):
        if name == METRIC_NAME_LABEL:
            return labels[:place] + labels[place + 1 :]
    return labels


def without(labels: Labels, names: Iterable[str]) -> Labels:
    """Return the labels but these."""
    dropped = frozenset(names)
    return tuple(pair for pair in labels if pair[0] not in dropped)


def only(labels: Labels, names: Iterable[str]) -> Labels:
    """Return these of the labels."""
    kept = frozenset(names)
    return tuple(pair for pair in labels if pair[0] in kept)


def with_label(labels: Labels, name: str, value: str) -> Labels:
    """Return the labels with this one set, or without it if the value is empty."""
    others = without(labels, (name,))
    return tuple(sorted((*others, (name, value)))) if value else others
