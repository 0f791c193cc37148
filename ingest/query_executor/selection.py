"""Applies the selector, time range, deletions and profile ids of a request to one head or block.

Replicas are deduplicated by stored row. Rows are split by sample labels only afterwards, and only if the request needs
it, so the querier never handles sample groups.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64
from ingest.query_executor.messages import ReadRequest
from ingest.storage.parts.deletions import PartDeletions
from ingest.storage.parts.group_sums import GroupSums, sum_leaves, sum_rows, sum_sample_groups
from ingest.storage.parts.grouping import distinct, is_among
from ingest.storage.parts.labelled_series import LabelledSeries, has_sample_labels, match_series
from ingest.storage.parts.part import Part, Rows, RowSource, SeriesDigest, empty_rows, series_digests
from ingest.storage.parts.series_table import Series, group_rows_by
from ingest.storage.parts.split_rows import SplitRows, row_batches
from ingest.storage.parts.totals import Totals

#: In a part with more label sets, matching them all would cost more than it could save.
_FEW_LABEL_SETS: Final = 1024


class MatchingRows:
    """The rows of one part that a request matches. Methods raise StorageError."""

    def __init__(self, request: ReadRequest, matchers: Sequence[Matcher], part: Part) -> None:
        self._part, self._matchers = part, matchers
        self._start_ns, self._end_ns = request.scan_range
        self._ids = np.frombuffer(b"".join(request.choice.profile_ids), ">u8").reshape(-1, 2).astype(np.uint64)
        self._deletions = PartDeletions(request.deleted, part)
        match = match_series(part, matchers)
        self.series, self._open_names = match.possible, match.open_names
        #: The series of which only some sample groups may be selected.
        self._undecided = match.undecided
        if len(self._ids) and part.has_label_sets:
            self._undecided = self.series
        elif self._deletions:
            self._undecided = np.union1d(match.undecided, np.intersect1d(self.series, self._deletions.undecided))
        self._rows: Rows | None = None

    def rows(self) -> Rows:
        """Return the stored rows that may have matching samples."""
        if self._rows is None:
            rows = self._part.rows(self.series, self._start_ns, self._end_ns) if len(self.series) else empty_rows()
            if not self._part.has_label_sets:
                rows = self._with_ids(rows)
            elif len(self._ids):  # the ids of a row's groups differ only in their low half
                rows = rows.take(np.flatnonzero(np.isin(rows.id_hi, self._ids[:, 0])))
            self._rows = self._deletions.rows(rows)
        return self._rows

    def digests(self) -> SeriesDigest:
        """Return a digest of :meth:`rows` per series. It counts only the profiles that are certain to match.

        If all rows of the series match, a block's stored digests are used without reading the rows.
        """
        part = self._part
        is_inside = self._start_ns <= part.min_time_ns and part.max_time_ns < self._end_ns
        is_whole = is_inside and not (len(self._ids) or self._deletions)
        digest = part.digests(self.series) if is_whole else series_digests(self.rows())
        if not len(self._undecided):
            return digest
        is_certain = len(self._undecided) < len(self.series) and ~np.isin(digest.series, self._undecided)
        return replace(digest, profiles=digest.profiles * is_certain)

    def profile_count(self) -> int:
        """Return the number of matching profiles."""
        if not len(self._undecided):
            return int(self.digests().profiles.sum())
        return sum(rows.profile_count for _, rows in self.profiles(self.rows(), (), with_totals=False))

    def profiles(
        self, rows: Rows, names: Collection[str] | None, with_totals: bool
    ) -> Iterator[tuple[RowSource, Rows]]:
        """Yield exactly the matching samples of ``rows``, which are a subset of :meth:`rows`, in batches.

        All samples of a yielded row agree in the labels in ``names``, or in all labels if that is None. The totals of
        the rows are valid only ``with_totals``.
        """
        if self._needs_sample_labels(names):
            yield from self._split(rows, with_totals)
        else:
            yield self._part, rows if rows.profiles.all() else rows.take(np.flatnonzero(rows.profiles))

    def sums(self, rows: Rows, names: Collection[str], step_of: Callable[[I64], I64]) -> Iterator[GroupSums]:
        """Yield the sums of :meth:`profiles` by the labels in ``names`` and by the step of their timestamps."""
        if self._deletions or len(self._ids) or not self._needs_sample_labels(names):
            for source, batch in self.profiles(rows, names, with_totals=True):
                yield sum_rows(source.series, batch, step_of(batch.time_ns), names)
        else:
            for batch in row_batches(rows):
                yield sum_sample_groups(self._part, batch, step_of(batch.time_ns), names, self._open_matchers())

    def leaf_sums(
        self, rows: Rows, names: Collection[str], step_of: Callable[[I64], I64]
    ) -> Iterator[tuple[Totals, int]]:
        """Like :meth:`sums`, also by leaf. Each table comes with its number of profiles."""
        of_senders = any((self._part.series.column(name, self.series).codes >= 0).any() for name in self._open_names)
        if self._deletions or len(self._ids) or of_senders or not self._needs_sample_labels(names):
            for source, batch in self.profiles(rows, names, with_totals=False):
                keys = *group_rows_by(source.series, batch.series, names), step_of(batch.time_ns)
                yield Totals.by_leaf(*keys, source, batch.row_index), batch.profile_count
        else:
            for batch in row_batches(rows):
                yield sum_leaves(self._part, batch, step_of(batch.time_ns), names, self._open_matchers())

    def listed_series(self, names: Collection[str] | None) -> Iterator[tuple[Series, I64]]:
        """Yield the matching series that have rows at any time, with the labels in ``names`` or else all labels."""
        part = self._part
        touched = np.intersect1d(self.series, self._deletions.affected) if self._deletions else self.series[:0]
        intact = np.setdiff1d(self.series, touched) if len(touched) else self.series
        is_split = self._needs_sample_labels(names)
        if is_split:
            table = LabelledSeries(part, *part.series_label_sets(intact))
            yield table, table.select(self._open_matchers())
        elif part.has_label_sets and part.is_compacted:
            digest = part.digests(intact)
            yield part.series, digest.series[digest.profiles > 0].astype(np.int64)
        else:
            yield part.series, intact
        if len(touched):
            left = self._deletions.rows(part.rows(touched, part.min_time_ns, part.max_time_ns + 1))
            for source, rows in self.profiles(left, names, with_totals=False):
                yield source.series, distinct(rows.series)[0]

    def _needs_sample_labels(self, names: Collection[str] | None) -> bool:
        if not (self._part.has_label_sets and len(self.series)):
            return False
        return has_sample_labels(self._part, self.series, names) or self._may_exclude_groups()

    def _may_exclude_groups(self) -> bool:
        """Pages exclude streams, health checks and running calls, of which many parts have none."""
        if not len(self._undecided) or (label_sets := self._part.label_sets) is None:
            return False
        if self._deletions or len(self._ids) or len(label_sets) > _FEW_LABEL_SETS:
            return True
        matchers = self._open_matchers()
        return not all(matcher.matches("") for matcher in matchers) or len(label_sets.select(matchers)) < len(
            label_sets
        )

    def _open_matchers(self) -> list[Matcher]:
        """Return the matchers that a sample group of the selected series may fail."""
        return [matcher for matcher in self._matchers if matcher.name in self._open_names]

    def _split(self, rows: Rows, with_totals: bool) -> Iterator[tuple[SplitRows, Rows]]:
        matchers = self._open_matchers()
        for batch in row_batches(rows):
            split = SplitRows(self._part, batch, matchers)
            groups = split.rows(split.series.select(matchers), with_totals)
            yield split, self._with_ids(self._deletions.groups(split.series, groups))

    def _with_ids(self, rows: Rows) -> Rows:
        if not len(self._ids):
            return rows
        return rows.take(np.flatnonzero(is_among((rows.id_hi, rows.id_lo), tuple(self._ids.T))))
