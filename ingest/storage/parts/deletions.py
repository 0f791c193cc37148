"""Deletions of profiles and samples. Reads skip the data immediately, and compaction removes it permanently."""

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.profiles.labels.selector import matchers_from_json, select_labels
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.parts.grouping import Integers
from ingest.storage.parts.labelled_series import match_series
from ingest.storage.parts.part import Part, Rows
from ingest.storage.parts.series_table import Series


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
        return all(
            matcher.name not in values or matcher.matches(values[matcher.name])
            for matcher in matchers_from_json(self.matchers)
        )


class PartDeletions:
    """The deletions that may affect one part. False if there are none."""

    def __init__(self, deletions: Sequence[Deletion], part: Part) -> None:
        overlapping = (deletion for deletion in deletions if deletion.overlaps(part.min_time_ns, part.max_time_ns))
        matches = ((deletion, match_series(part, matchers_from_json(deletion.matchers))) for deletion in overlapping)
        self._matches = [(deletion, match) for deletion, match in matches if len(match.possible)]

    def __bool__(self) -> bool:
        return bool(self._matches)

    @property
    def affected(self) -> I64:
        """The series that may have deleted samples, with repetitions."""
        return np.concatenate([np.zeros(0, np.int64), *(match.possible for _, match in self._matches)])

    @property
    def undecided(self) -> I64:
        """The series in which sample labels decide what is deleted, with repetitions."""
        return np.concatenate([np.zeros(0, np.int64), *(match.undecided for _, match in self._matches)])

    def row_mask(self, series: Integers, time_ns: I64) -> NDArray[np.bool_]:
        """Return a mask of the stored rows that are deleted as a whole."""
        return _deletion_mask([(deletion, match.certain) for deletion, match in self._matches], series, time_ns)

    def group_mask(self, table: Series, series: Integers, time_ns: I64) -> NDArray[np.bool_]:
        """Return a mask of the deleted sample groups, whose labels are in ``table``."""
        return _deletion_mask(
            [(deletion, table.select(matchers_from_json(deletion.matchers))) for deletion, _ in self._matches],
            series,
            time_ns,
        )

    def rows(self, rows: Rows) -> Rows:
        """Return the stored rows that are not deleted as a whole."""
        return rows.take(np.flatnonzero(~self.row_mask(rows.series, rows.time_ns))) if self else rows

    def groups(self, table: Series, rows: Rows) -> Rows:
        """Return the sample groups that are not deleted."""
        return rows.take(np.flatnonzero(~self.group_mask(table, rows.series, rows.time_ns))) if self else rows


def _deletion_mask(matches: Sequence[tuple[Deletion, I64]], series: Integers, time_ns: I64) -> NDArray[np.bool_]:
    deleted = np.zeros(len(series), np.bool_)
    for deletion, matching in matches:
        deleted |= np.isin(series, matching) & (time_ns >= deletion.start_ns) & (time_ns < deletion.end_ns)
    return deleted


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
    deleted = []
    for deletion in deletions:
        matchers = matchers_from_json(deletion.matchers)
        is_about = np.array([select_labels(matchers, series) for series in labels], np.bool_)
        if is_about.any():
            deleted.append(DeletedSeries(is_about, deletion.start_ns, deletion.end_ns))
    return tuple(deleted)
