"""Applies deletions and retention rules that select by sample labels, before the rows of a source block are merged.

Deleted groups are removed from their row. A group whose retention rule differs from its sender's must go to another
block, so it is *detached*: it becomes a row of a series that has all its labels. The rest of the row retains its
identity, even if it has no samples left. Queries and later compactions recognise uncompacted replicas by that row.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace

import numpy as np

from ingest.profiles.coverage import ranges
from ingest.profiles.labels.sample_labels import GROUP_ID_MASK
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import GroupExtent, GroupRows, RowGroupSamples
from ingest.storage.merge.duplicates import RowKeys, contains, row_keys
from ingest.storage.parts.deletions import PartDeletions
from ingest.storage.parts.labelled_series import LabelledSeries
from ingest.storage.parts.sample_groups import SampleGroups, offsets_of
from ingest.storage.parts.series_table import Series, group_rows_by


@dataclass(frozen=True, slots=True)
class RuleLookup:
    """Finds the retention rule of a series."""

    rule_for: Callable[[Labels], str]
    names: Collection[str]  #: the labels that the rules select by

    def of(self, table: Series, series: I64, numbers: dict[str, int]) -> I64:
        """Return the number of each series' rule. New rules are added to ``numbers``."""
        groups, group = group_rows_by(table, series, self.names)
        return np.array([numbers.setdefault(self.rule_for(one), len(numbers)) for one in groups], np.int64)[group]


class RegroupedRows:
    """Has the interface of :class:`~ingest.storage.block.row_groups.RowGroups`, and changes rows as they are read."""

    def __init__(self, block: Block, deletions: PartDeletions, rules: RuleLookup, duplicates: RowKeys) -> None:
        """Scan the block once. Rows whose keys are in the sorted ``duplicates`` are dropped."""
        self._block, self._stored = block, block.row_groups()
        self._deletions, self._rules, self._duplicates = deletions, rules, duplicates
        self._detached: dict[tuple[int, int], int] = {}  # (series, label set) -> the number of its new series
        self.extents = [self._extent(group) for group in range(len(self._stored.extents))]
        self.row_count = sum(extent.rows for extent in self.extents)

    def detached_series(self) -> LabelledSeries:
        """Return the new series. Their numbers follow those of the block's own series."""
        sender, label_set = np.array(list(self._detached), np.int64).reshape(-1, 2).T
        return LabelledSeries(self._block, sender, label_set)

    def times(self, group: int) -> I64:
        return self._stored.times(group)

    def rows(self, group: int) -> GroupRows:
        return self._read(group, False, False)[0]

    def samples(self, group: int, with_spans: bool = True, with_traces: bool = True) -> RowGroupSamples:
        return self._read(group, with_spans, with_traces)[1]

    def sample_groups(self, group: int, samples: RowGroupSamples) -> SampleGroups:
        return self._read(group, False, False)[2]

    def _extent(self, group: int) -> GroupExtent:
        series, stored = self.rows(group).series, self._stored.extents[group]
        return replace(stored, rows=len(series), last_series=int(series.max(initial=stored.last_series)))

    def _read(self, group: int, with_spans: bool, with_traces: bool) -> tuple[GroupRows, RowGroupSamples, SampleGroups]:
        block = self._block
        assert block.label_sets is not None
        rows, samples = self._stored.rows(group), self._stored.samples(group, with_spans, with_traces)
        groups = self._stored.sample_groups(group, samples)
        row = groups.rows()
        table, series = LabelledSeries.of_groups(block, rows.series[row], groups.label_set)

        is_live = ~self._deletions.group_mask(table, series, rows.time_ns[row])
        if len(self._duplicates):
            keys = row_keys(block.series.fingerprints()[rows.series], rows.id_hi, rows.id_lo)
            is_live &= ~contains(self._duplicates, keys)[row]
        numbers: dict[str, int] = {}
        has_own_rule = self._rules.of(table, series, numbers) != self._rules.of(block.series, rows.series, numbers)[row]
        staying, detached = np.flatnonzero(is_live & ~has_own_rule), np.flatnonzero(is_live & has_own_rule)
        remaining = np.union1d(row[is_live], np.flatnonzero(groups.counts == 0))

        order = np.concatenate((staying, detached))
        counts = np.bincount(row[staying], minlength=len(rows.series))[remaining]
        regrouped = SampleGroups(
            offsets_of(np.concatenate((counts, np.ones_like(detached)))),
            np.concatenate((groups.label_set[staying], np.zeros(len(detached), np.uint32))),
            groups.size[order],
        )
        at = ranges(offsets_of(groups.size)[order], regrouped.size.astype(np.int64))[1]
        offsets = offsets_of(regrouped.size)[regrouped.offsets]
        span, trace = (one[at] if len(one) else one for one in (samples.span, samples.trace))
        samples = RowGroupSamples(offsets, samples.node[at], samples.value[at], span, trace)

        origin = np.concatenate((remaining, row[detached]))
        rows = GroupRows(*(getattr(rows, name)[origin] for name in GroupRows.__slots__))
        rows.total[:] = np.diff(offsets_of(samples.value)[offsets])
        rows.series[len(remaining) :] = self._numbers(table, series[detached])
        id_bits = block.label_sets.fingerprints()[groups.label_set[detached]] & np.uint64(GROUP_ID_MASK)
        rows.id_lo[len(remaining) :] ^= id_bits
        return rows, samples, regrouped

    def _numbers(self, table: LabelledSeries, series: I64) -> I64:
        used, index = np.unique(series, return_inverse=True)
        pairs = zip(table.sender[used].tolist(), table.label_set[used].tolist(), strict=True)
        numbers = np.array([self._detached.setdefault(one, len(self._detached)) for one in pairs], np.int64)
        return self._block.meta.stats.series + numbers[index]
