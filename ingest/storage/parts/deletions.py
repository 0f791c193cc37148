"""Deletions of profiles and samples. Reads skip the data immediately, and compaction removes it permanently."""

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
    """A request to delete the profiles of matching series with ``start_ns <= time < end_ns``.

    It also applies to profiles that arrive after the request.
    """

    matchers: str  #: JSON, :func:`ingest.profiles.labels.selector.matchers_to_json`
    start_ns: int
    end_ns: int

    def overlaps(self, min_time_ns: int, max_time_ns: int) -> bool:
        """Return whether the deletion applies to any time in this range, ends included."""
        return min_time_ns < self.end_ns and max_time_ns >= self.start_ns

    def may_affect(self, known: Labels, min_time_ns: int, max_time_ns: int) -> bool:
        """Return whether a precomputed sum over this time range may include deleted profiles.

        ``known`` contains the labels that all profiles in the sum share. Any other label is assumed to match the
        deletion's selector.
        """
        if not self.overlaps(min_time_ns, max_time_ns):
            return False
        values = dict(known)
        return all(one.name not in values or one.matches(values[one.name]) for one in _parsed(self.matchers))


_parsed = lru_cache(maxsize=1024)(matchers_from_json)


class VisibleRows:
    """Filters deleted rows and series out of parts."""

    def __init__(self, deletions: Sequence[Deletion]) -> None:
        self._deletions: list[tuple[Deletion, tuple[Matcher, ...]]] = [
            (one, matchers_from_json(one.matchers)) for one in deletions
        ]

    def is_whole(self, part: Part) -> bool:
        """Return whether no deletion affects the part."""
        return not self._in(part)

    def rows(self, part: Part, rows: Rows) -> Rows:
        """Return the rows of a part that are not deleted."""
        if not self._deletions:
            return rows
        deleted = np.zeros(len(rows), np.bool_)
        for one, series in self._in(part):
            deleted |= np.isin(rows.series, series) & (rows.time_ns >= one.start_ns) & (rows.time_ns < one.end_ns)
        return rows.take(np.flatnonzero(~deleted)) if deleted.any() else rows

    def series(self, part: Part, series: I64) -> I64:
        """Return the subset of ``series`` that still has rows in ``part`` after the deletions."""
        found = [np.intersect1d(series, marked) for _, marked in self._in(part)]
        if not found or not len(touched := np.unique(np.concatenate(found))):
            return series
        left = self.rows(part, part.rows(touched, part.min_time_ns, part.max_time_ns + 1)).series
        return np.setdiff1d(series, np.setdiff1d(touched, left))

    def _in(self, part: Part) -> list[tuple[Deletion, I64]]:
        """Return the deletions that match any series of the part, each with the series that it matches."""
        selected = (
            (one, part.select_series(matchers))
            for one, matchers in self._deletions
            if one.overlaps(part.min_time_ns, part.max_time_ns)
        )
        return [(one, series) for one, series in selected if len(series)]


@dataclass(frozen=True, slots=True)
class DeletedSeries:
    """A deletion, together with the series that its selector matches."""

    is_about: NDArray[np.bool_]  #: bool[series], whether the deletion matches the series
    start_ns: int
    end_ns: int

    def rows(self, series: NDArray[np.int32] | I64, time_ns: I64) -> NDArray[np.bool_]:
        """Return bool[rows]: whether each row, given by its series and time, is deleted."""
        return self.is_about[series] & (time_ns >= self.start_ns) & (time_ns < self.end_ns)


def deleted_series(deletions: Sequence[Deletion], labels: Sequence[Labels]) -> tuple[DeletedSeries, ...]:
    """Determine which of these series each deletion matches. Deletions that match no series are omitted."""
    found = []
    for one in deletions:
        matchers = matchers_from_json(one.matchers)
        is_about = np.array([select_labels(matchers, series) for series in labels], np.bool_)
        if is_about.any():
            found.append(DeletedSeries(is_about, one.start_ns, one.end_ns))
    return tuple(found)
