"""Selectors and label listings for parts whose samples have labels of their own."""

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_RETENTION_RULE, with_sample_labels
from ingest.profiles.labels.profile_type import is_gauge_id
from ingest.profiles.labels.sample_labels import can_label_samples
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64, U32, U64, Labels
from ingest.storage.parts.grouping import Integers, distinct, group_rows
from ingest.storage.parts.part import Part, SeriesMatch
from ingest.storage.parts.series_table import ColumnarSeries, LabelColumn, Series

#: Per part. A query matches its selector up to three times: for digests, for identities and for the result.
_CACHED_MATCHES: Final = 4


class LabelledSeries(ColumnarSeries):
    """Combinations of a stored series and a label set. These are the series that queries see."""

    def __init__(self, part: Part, sender: I64, label_set: I64) -> None:
        assert part.label_sets is not None
        self._senders: Series = part.series
        self._label_sets: Series = part.label_sets
        self.sender = sender  #: index into the part's series
        self.label_set = label_set  #: index into the part's label sets

    @classmethod
    def of_groups(cls, part: Part, sender: Integers, label_set: Integers) -> tuple[LabelledSeries, I64]:
        """Return the distinct combinations in two columns, and the combination of each entry."""
        member, series = group_rows((distinct(sender)[1], distinct(label_set)[1]), len(sender))
        return cls(part, sender[member].astype(np.int64), label_set[member].astype(np.int64)), series

    @cached_property
    def _distinct_senders(self) -> tuple[I64, I64]:
        return distinct(self.sender)

    @cached_property
    def _sender_names(self) -> list[str]:
        return self._senders.label_names(self._distinct_senders[0])

    def __len__(self) -> int:
        return len(self.sender)

    def labels(self, series: int) -> Labels:
        """Return the labels of the sender and of the samples together."""
        sender, label_set = int(self.sender[series]), int(self.label_set[series])
        labels = with_sample_labels(self._senders.labels(sender), self._label_sets.labels(label_set))
        return tuple(pair for pair in labels if pair[0] != LABEL_RETENTION_RULE)

    def fingerprints(self) -> U64:
        """Return the fingerprint of each sender, by which the querier knows its rows."""
        return self._senders.fingerprints()[self.sender]

    def label_names(self, series: I64 | None = None) -> list[str]:
        """Return the sorted label names of the given series, or of all series if the argument is None."""
        at = slice(None) if series is None else series
        senders, label_sets = distinct(self.sender[at])[0], distinct(self.label_set[at])[0]
        return sorted(
            {*self._senders.label_names(senders), *self._label_sets.label_names(label_sets)} - {LABEL_RETENTION_RULE}
        )

    def column(self, name: str, series: I64) -> LabelColumn:
        """Return the values that these series have for one label."""
        if name not in self._sender_names:
            return self._label_sets.column(name, self.label_set[series])
        senders, of_pair = self._distinct_senders
        own = self._senders.column(name, senders)
        own = LabelColumn(own.values, own.codes[of_pair[series]])
        lacking = np.flatnonzero(own.codes < 0)
        if not len(lacking):
            return own
        of_samples = self._label_sets.column(name, self.label_set[series[lacking]])
        if len(lacking) == len(series):
            return of_samples
        return LabelColumn.overlaid(len(series), [(np.arange(len(series)), own), (lacking, of_samples)])


def match_series(part: Part, matchers: Sequence[Matcher]) -> SeriesMatch:
    """Match a selector against the labels of the senders. Callers must not modify the result."""
    cache, key = part.recent_matches, tuple(matchers)
    if (found := cache.get(key)) is None:
        if len(cache) >= _CACHED_MATCHES:
            cache.clear()
        found = cache[key] = _match_series(part, matchers)
    return found


def _match_series(part: Part, matchers: Sequence[Matcher]) -> SeriesMatch:
    on_either = [matcher for matcher in matchers if can_label_samples(matcher.name)] if part.has_label_sets else []
    series = part.select_series([matcher for matcher in matchers if matcher not in on_either])
    if not (on_either and len(series)):
        return SeriesMatch(series, series[:0], frozenset())
    may_have_label_sets = _may_have_label_sets(part, series)
    is_undecided = np.zeros(len(series), np.bool_)
    open_names = set()
    for matcher in on_either:
        column = part.series.column(matcher.name, series)
        is_open = may_have_label_sets & (column.codes < 0)
        # Compaction may have moved the matching groups to another block. The remaining row must still be found, so that
        # the querier ignores the row's uncompacted replicas.
        if is_open.any() and not part.is_compacted and not _is_sample_label(part, matcher.name):
            is_open[:] = False
        if is_open.any():
            open_names.add(matcher.name)
        is_possible = is_open | column.matches(matcher)
        series, is_undecided = series[is_possible], (is_undecided | is_open)[is_possible]
        may_have_label_sets = may_have_label_sets[is_possible]
    return SeriesMatch(series, series[is_undecided], frozenset(open_names))


def possible_label_sets(part: Part, series: I64, label_set: U32, matchers: Sequence[Matcher]) -> NDArray[np.bool_]:
    """Return a mask of the sets in ``label_set`` that satisfy the matchers on labels that none of ``series`` has."""
    assert part.label_sets is not None
    is_possible = np.zeros(len(part.label_sets), np.bool_)
    is_possible[label_set] = True
    for matcher in matchers:
        if (part.series.column(matcher.name, series).codes < 0).all():
            left = np.flatnonzero(is_possible)
            is_possible[left] = part.label_sets.column(matcher.name, left).matches(matcher)
    return is_possible


def has_sample_labels(part: Part, series: I64, names: Iterable[str] | None) -> bool:
    """Return whether samples of these series may have one of the labels in ``names``, or any label if that is None."""
    if not part.has_label_sets:
        return False
    if names is None:
        return bool(_may_have_label_sets(part, series).any())
    if not (names := list(filter(can_label_samples, names))):
        return False
    series = series[_may_have_label_sets(part, series)]
    return any((part.series.column(name, series).codes < 0).any() and _is_sample_label(part, name) for name in names)


def _may_have_label_sets(part: Part, series: I64) -> NDArray[np.bool_]:
    """Return a mask of the series that are not gauges. The sample labels of a gauge are part of its series."""
    types = part.series.column(LABEL_PROFILE_TYPE, series)
    is_gauge = np.zeros(len(types.values) + 1, np.bool_)
    for code in types.distinct_codes():
        is_gauge[code] = is_gauge_id(types.values[code])
    return ~is_gauge[types.codes]


def _is_sample_label(part: Part, name: str) -> bool:
    return part.label_sets is not None and name in part.label_sets.label_names()
