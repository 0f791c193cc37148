"""Deleted profiles and samples: reads pass over them at once, and merges of blocks leave them out for good."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.labels.selector import Matcher, matchers_from_json, select_labels
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.parts.part import Part, Rows


class Deletion(msgspec.Struct, array_like=True, frozen=True):
    """The profiles of matching series with ``start_ns <= time < end_ns`` count as deleted, whenever they came."""

    matchers: str  #: JSON, :func:`ingest.profiles.labels.selector.matchers_to_json`
    start_ns: int
    end_ns: int

    def overlaps(self, min_time_ns: int, max_time_ns: int) -> bool:
        """Return whether the deletion applies to any time in this range, ends included."""
        return min_time_ns < self.end_ns and max_time_ns >= self.start_ns

    def may_affect(self, known: Labels, min_time_ns: int, max_time_ns: int) -> bool:
        """Return whether a sum over this time range may include deleted profiles.

        ``known`` are the labels that all its profiles share. They may have had any value of any other label.
        """
        if not self.overlaps(min_time_ns, max_time_ns):
            return False
        values = dict(known)
        return all(one.name not in values or one.matches(values[one.name]) for one in _parsed(self.matchers))


_parsed = lru_cache(maxsize=1024)(matchers_from_json)


class VisibleRows:
    """Rows of parts that are not deleted."""

    def __init__(self, deletions: Sequence[Deletion]) -> None:
        self._deletions: list[tuple[Deletion, tuple[Matcher, ...]]] = [
            (one, matchers_from_json(one.matchers)) for one in deletions
        ]

    def is_whole(self, part: Part) -> bool:
        """Return whether nothing of a part is deleted."""
        return not self._in(part)

    def rows(self, part: Part, rows: Rows) -> Rows:
        """Return the rows of a part that are not deleted."""
        deleted = np.zeros(len(rows), np.bool_)
        for one, series in self._in(part):
            deleted |= np.isin(rows.series, series) & (rows.time_ns >= one.start_ns) & (rows.time_ns < one.end_ns)
        return rows.take(np.flatnonzero(~deleted)) if deleted.any() else rows

    def series(self, part: Part, series: I64) -> I64:
        """Return the series of a part that still have rows."""
        found = [np.intersect1d(series, marked) for _, marked in self._in(part)]
        touched = np.unique(np.concatenate(found)) if found else series[:0]
        if not len(touched):
            return series
        left = self.rows(part, part.rows(touched, part.min_time_ns, part.max_time_ns + 1)).series
        return np.setdiff1d(series, np.setdiff1d(touched, left))

    def _in(self, part: Part) -> list[tuple[Deletion, I64]]:
        """Return the deletions that are about some series of a part, with these series."""
        selected = (
            (one, part.select_series(matchers))
            for one, matchers in self._deletions
            if one.overlaps(part.min_time_ns, part.max_time_ns)
        )
        return [(one, series) for one, series in selected if len(series)]


@dataclass(frozen=True, slots=True)
class DeletedSeries:
    """A deletion over the series of a merge."""

    is_about: NDArray[np.bool_]  #: bool[series]
    start_ns: int
    end_ns: int

    def rows(self, series: NDArray[np.int32] | I64, time_ns: I64) -> NDArray[np.bool_]:
        """Return bool[rows], which rows of these series and times are deleted."""
        return self.is_about[series] & (time_ns >= self.start_ns) & (time_ns < self.end_ns)


def deleted_series(deletions: Sequence[Deletion], labels: Sequence[Labels]) -> tuple[DeletedSeries, ...]:
    """Return the deletions that are about any of these series."""
    found = []
    for one in deletions:
        matchers = matchers_from_json(one.matchers)
        is_about = np.array([select_labels(matchers, series) for series in labels], np.bool_)
        if is_about.any():
            found.append(DeletedSeries(is_about, one.start_ns, one.end_ns))
    return tuple(found)
