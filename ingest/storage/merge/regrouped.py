"""Applies deletions and retention rules that select by sample labels, before the rows of a source block are merged.

Deleted groups are removed from their row. Groups whose retention rule differs from their series' must go to another
block, so they are *detached*: they form a row with the same id in a copy of the series, which is marked with the rule.
They retain their label sets, so the number of series does not depend on the number of label values.

The rest of the sender's row remains, even if it has no samples left. Queries and later compactions recognise
uncompacted replicas by that row.
"""

import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
import xxhash

from ingest.profiles.coverage import ranges
from ingest.profiles.labels.labels import LABEL_RETENTION_RULE, label_value, sort_labels
from ingest.profiles.retention_rules import RetentionRule
from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.block.reader import Block
from ingest.storage.block.row_groups import GroupExtent, GroupRows, RowGroupSamples
from ingest.storage.merge.duplicates import RowKeys, contains, row_keys
from ingest.storage.parts.deletions import PartDeletions
from ingest.storage.parts.grouping import Integers, group_rows
from ingest.storage.parts.labelled_series import LabelledSeries, has_sample_labels
from ingest.storage.parts.sample_groups import SampleGroups, offsets_of
from ingest.storage.parts.series_table import Series

#: The target of a sample group is one of these, or ``_FIRST_RULE`` plus the index of the rule to which it is detached.
_DROPPED: Final = 0
_STAYS: Final = 1
_FIRST_RULE: Final = 2


@dataclass(frozen=True, slots=True)
class RuleLookup:
    """Finds the retention rules of series and of sample groups."""

    rule_for: Callable[[Labels], str]
    rules: Sequence[RetentionRule]  #: the rules that ``rule_for`` applies

    @property
    def selectors(self) -> list[str]:
        """The selector of each rule, followed by the empty selector of everything else."""
        return [*(rule.selector for rule in self.rules), ""]

    def divides(self, block: Block) -> bool:
        """Return whether a sample group of the block may have another rule than its series."""
        names = {matcher.name for rule in self.rules for matcher in rule.matchers}
        if has_sample_labels(block, np.arange(len(block.series)), names):
            return True
        return block.has_label_sets and block.is_compacted and LABEL_RETENTION_RULE in block.series.label_names()

    def of_series(self, labels: Labels) -> str:
        """Return the selector of a stored series' rule. A mark applies as long as its rule exists."""
        _, separator, marked = label_value(labels, LABEL_RETENTION_RULE).partition(" ")
        return marked if separator and marked in self.selectors else self.rule_for(labels)

    def of_groups(self, table: Series) -> I64:
        """Return the index in ``selectors`` of the rule of each series in ``table``."""
        first_match = np.full(len(table), len(self.rules))
        for number, rule in reversed(list(enumerate(self.rules))):
            first_match[table.select(rule.matchers)] = number
        return first_match

    def marked(self, labels: Labels, selector: str) -> Labels:
        """Return the series for the groups that are detached from the series ``labels`` to a rule.

        Rows with equal series and id count as replicas. After the rules have changed, further groups of a row may be
        detached to the same rule, so the mark also has a digest of all rules and of any earlier mark.
        """
        digest = xxhash.xxh64_hexdigest(
            "\n".join([label_value(labels, LABEL_RETENTION_RULE), *self.selectors]).encode()
        )
        unmarked = [pair for pair in labels if pair[0] != LABEL_RETENTION_RULE]
        return sort_labels([*unmarked, (LABEL_RETENTION_RULE, f"{digest} {selector}")])


class RegroupedRows:
    """Has the interface of :class:`~ingest.storage.block.row_groups.RowGroups`, and changes rows as they are read."""

    def __init__(self, block: Block, deletions: PartDeletions, rules: RuleLookup, duplicates: RowKeys) -> None:
        """Scan the block once. Rows whose keys are in the sorted ``duplicates`` are dropped."""
        self._block, self._stored, self._rules = block, block.row_groups(), rules
        every = np.arange(len(block.series))
        self._is_marked = block.series.column(LABEL_RETENTION_RULE, every).codes >= 0
        selectors = rules.selectors
        own_rule = np.array(
            [selectors.index(rules.of_series(labels)) for labels in block.series.all_labels()], np.int64
        )
        row_groups = range(len(self._stored.extents))
        #: Compressed, because there is a byte per sample group. Matching labels again on each read would be slow.
        self._targets = [zlib.compress(self._match(group, deletions, duplicates, own_rule), 1) for group in row_groups]
        self._detached: dict[tuple[int, int], int] = {}  # (series, target) -> the number of its new series
        self.extents = list(map(self._extent, row_groups))
        self.row_count = sum(extent.rows for extent in self.extents)

    def detached_series(self) -> list[Labels]:
        """Return the new series. Their numbers follow those of the block's own series."""
        table, selectors = self._block.series, self._rules.selectors
        return [
            self._rules.marked(table.labels(series), selectors[target - _FIRST_RULE])
            for series, target in self._detached
        ]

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

    def _match(self, group: int, deletions: PartDeletions, duplicates: RowKeys, own_rule: I64) -> bytes:
        """Return the target of each sample group in a row group. ``own_rule`` has the rule of each series."""
        block, rows = self._block, self._stored.rows(group)
        groups = self._stored.sample_groups(group, self._stored.samples(group, False, False))
        row = groups.rows()
        table, series = LabelledSeries.of_groups(block, rows.series[row], groups.label_set)
        rule = self._rules.of_groups(table)
        target = np.where(rule == own_rule[table.sender], _STAYS, _FIRST_RULE + rule).astype(np.uint8)[series]
        target[deletions.group_mask(table, series, rows.time_ns[row])] = _DROPPED
        if len(duplicates):
            keys = row_keys(block.series.fingerprints()[rows.series], rows.id_hi, rows.id_lo)
            target[contains(duplicates, keys)[row]] = _DROPPED
        return target.tobytes()

    def _read(self, group: int, with_spans: bool, with_traces: bool) -> tuple[GroupRows, RowGroupSamples, SampleGroups]:
        rows, samples = self._stored.rows(group), self._stored.samples(group, with_spans, with_traces)
        groups = self._stored.sample_groups(group, samples)
        row, target = groups.rows(), np.frombuffer(zlib.decompress(self._targets[group]), np.uint8)
        staying, detached = np.flatnonzero(target == _STAYS), np.flatnonzero(target >= _FIRST_RULE)
        # A detached row has no uncompacted replicas, so it need not remain without groups.
        remains = groups.counts == 0
        remains[row[detached]] = True
        remains &= ~self._is_marked[rows.series]
        remains[row[staying]] = True
        remaining = np.flatnonzero(remains)
        member, new_row = group_rows((row[detached], target[detached]), len(detached))
        first_groups = detached[member]

        order = np.concatenate((staying, detached[np.argsort(new_row, kind="stable")]))
        counts = np.bincount(row[staying], minlength=len(rows.series))[remaining], np.bincount(new_row)
        regrouped = SampleGroups(offsets_of(np.concatenate(counts)), groups.label_set[order], groups.size[order])
        at = ranges(offsets_of(groups.size)[order], regrouped.size.astype(np.int64))[1]
        offsets = offsets_of(regrouped.size)[regrouped.offsets]
        span, trace = (ids[at] if len(ids) else ids for ids in (samples.span, samples.trace))
        samples = RowGroupSamples(offsets, samples.node[at], samples.value[at], span, trace)

        origin = np.concatenate((remaining, row[first_groups]))
        rows = GroupRows(*(getattr(rows, name)[origin] for name in GroupRows.__slots__))
        rows.total[:] = np.diff(offsets_of(samples.value)[offsets])
        rows.series[len(remaining) :] = self._numbers(rows.series[len(remaining) :], target[first_groups])
        return rows, samples, regrouped

    def _numbers(self, series: Integers, target: Integers) -> I64:
        """Return the number of each detached row's new series."""
        member, index = group_rows((series, target), len(series))
        pairs = zip(series[member].tolist(), target[member].tolist(), strict=True)
        numbers = np.array([self._detached.setdefault(pair, len(self._detached)) for pair in pairs], np.int64)
        return self._block.meta.stats.series + numbers[index]
