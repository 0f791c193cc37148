"""Sums calls by service, release, handler and time, for tables and charts."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from ingest.insights.calls.kinds import CallKind
from ingest.profiles.calls import Handler
from ingest.profiles.stacks.columns import Labels
from ingest.querier.totals import Totals
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.calls.summary import CallSummary, MeasuredTotal
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS
from phlareweb.common.profiles.durations import DurationHistogram
from phlareweb.common.profiles.profile_type import ProfileType


class CallGroup(NamedTuple):
    """The calls that one summary describes in each step."""

    values: tuple[str, ...]  #: of the labels that were grouped by
    handler: Handler | None = None  #: None for the work outside calls, or for everything if not grouped by handler
    kind: CallKind = CallKind.ORDINARY  #: known only if grouped by handler


#: By group and step.
Summaries = dict[tuple[CallGroup, int], CallSummary]


def summary_types(measures: Collection[Measure]) -> list[ProfileType]:
    """Return the profile types that :func:`summaries_of` needs for some measures."""
    types = [CALLS]
    for info in map(MEASURE_TABLE.__getitem__, measures):
        types += filter(None, (info.profile_type, info.backlog_type, info.base_type or CALL_DURATION))
    return list(dict.fromkeys(types))


def summaries_of(
    measures: Collection[Measure],
    totals: Mapping[ProfileType, Totals],
    histograms: Mapping[tuple[CallGroup, int], DurationHistogram],
    group_of: Callable[[Labels], CallGroup],
) -> Summaries:
    """Return a summary for each group and step that has calls."""
    sums: dict[ProfileType | None, Counter[tuple[CallGroup, int]]] = {None: Counter()}
    for profile_type, cells in totals.items():
        groups = [group_of(labels) for labels in cells.groups]
        summed = sums[profile_type] = Counter()
        for group, step, total in zip(cells.group.tolist(), cells.step.tolist(), cells.total.tolist(), strict=True):
            summed[groups[group], step] += total
    optional = (MEASURE_TABLE[measure] for measure in measures if MEASURE_TABLE[measure].is_optional)
    senders = {
        info.profile_type: {group.values for group, _ in (*sums[info.profile_type], *sums[info.backlog_type])}
        for info in optional
    }
    summaries: Summaries = {}
    for key, calls in sums[CALLS].items():
        measured = {}
        for measure in measures:
            info = MEASURE_TABLE[measure]
            if info.is_optional and key[0].values not in senders[info.profile_type]:
                continue
            base = sums[info.base_type][key] if info.base_type else calls * bool(sums[CALL_DURATION][key])
            measured[measure] = MeasuredTotal(sums[info.profile_type][key] + sums[info.backlog_type][key], base)
        summaries[key] = CallSummary(calls, measured, histograms.get(key, DurationHistogram()))
    return summaries
