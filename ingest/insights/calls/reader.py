"""Reads calls with their measures: as summaries, as time series by process, and as stacks.

Call counts come from the ``calls`` profiles. For time series, they may also come from a counter metric that the tenant
has configured.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Final

import numpy as np

from ingest.insights.calls.irregular import irregular_processes, selecting
from ingest.insights.calls.kinds import CallKind, CallKinds
from ingest.insights.calls.metric import MIN_STEP_MS, CallMetric, CounterSource
from ingest.insights.calls.pairing import Line, Pairing, only
from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.insights.calls.steps import LONG_RANGE_MS, aligned_totals, totals_by_type
from ingest.insights.calls.summaries import CallGroup, Summaries, summaries_of, summary_types
from ingest.profiles.calls import (
    CALL_LABELS,
    HANDLER_LABELS,
    LABEL_CALL_KIND,
    LABEL_CALL_STATE,
    NAMING_LABELS,
    WHOLE_SERVICE,
    handler_of,
    parse_call_metrics,
)
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.promql.evaluate import Range
from ingest.querier.duration_histograms import histograms_of
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryRejectedError, QueryResult, Selection
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.profiles.call_types import (
    BACKLOG_ERRORS,
    BACKLOG_WALL,
    BUCKET_CALLS,
    BUCKET_DURATION,
    CALL_DURATION,
    CALLS,
    OUTGOING_ERRORS,
    WALL_TIME,
)
from phlareweb.common.profiles.durations import DurationHistogram
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_SECOND

#: Limit for label groups times steps, per profile type: 40 MB.
_MAX_CELLS: Final = 5_000_000
#: A counter is not used this close to the end of a range, where it may be ahead of the profiles still being recorded.
_DELIVERY_MS: Final = 30 * MS_PER_SECOND
_BUCKETS: Final = (BUCKET_CALLS, BUCKET_DURATION)
_BACKLOG_TYPES: Final = {WALL_TIME: BACKLOG_WALL, OUTGOING_ERRORS: BACKLOG_ERRORS} | {
    info.profile_type: info.backlog_type for info in MEASURE_TABLE.values()
}


class CallReader:
    """Reads calls. Thread-safe. All methods raise QueryRejectedError and UnavailableError.

    Measures cover finished calls only. A call counts, with all its samples, in the step in which it ended.
    """

    def __init__(
        self,
        querier: Querier,
        metrics_of: Callable[[tuple[str, ...]], CounterSource],
        limits_of: Callable[[str], Limits],
    ) -> None:
        self._querier = querier
        self._metrics_of = metrics_of
        self._limits_of = limits_of

    def kinds(self, sel: Selection) -> CallKinds:
        """Return the classifier for the calls of a selection."""
        return CallKinds(self._limits_of(sel.tenants[0]).health_check_routes)

    def summaries(
        self,
        sel: Selection,
        measures: Collection[Measure],
        *,
        by: Sequence[str] = (),
        by_handler: bool = False,
        step_ms: int = 0,
        only_latency: bool = False,
        histograms_for: Selection | None = None,
    ) -> QueryResult[Summaries]:
        """Return the calls of a selection by the labels ``by`` and by step, with ``measures`` and their histogram.

        A ``step_ms`` of 0 makes the whole range one step. With ``only_latency``, histograms leave out streams and
        health checks. ``histograms_for`` restricts them to a part of the selection.
        """
        log, kinds, types = QueryLog(), self.kinds(sel), summary_types(measures)
        group_by, step_ms = tuple(dict.fromkeys((*by, *HANDLER_LABELS * by_handler))), step_ms or _length_ms(sel)
        # Without a matcher on sample labels, sources can use the totals of whole profiles.
        finished = _finished_calls(sel) if any(MEASURE_TABLE[measure].backlog_type for measure in measures) else sel
        timed = histograms_for or sel
        timed = replace(timed, matchers=(*timed.matchers, *kinds.with_latency)) if only_latency else timed
        sums, buckets = self._querier.both(
            lambda: log.value(totals_by_type(self._querier, finished, types, step_ms, group_by)),
            lambda: log.value(totals_by_type(self._querier, timed, _BUCKETS, step_ms, group_by, by_leaf=True)),
        )
        totals = dict(zip(types, sums, strict=True))
        counted = {handler_of(dict(labels)) for labels in totals[CALLS].groups}

        @cache
        def group_of(labels: Labels) -> CallGroup:
            named = dict(labels)
            values = tuple(named.get(name, "") for name in by)
            return CallGroup(values, handler_of(named, counted), kinds.of(named)) if by_handler else CallGroup(values)

        return log.result(summaries_of(measures, totals, histograms_of(buckets[0], buckets[1], group_of), group_of))

    def histograms[K](self, sel: Selection, key_of: Callable[[Labels], K]) -> QueryResult[dict[K, DurationHistogram]]:
        """Return the durations of a selection's calls. ``key_of`` gets the ``HANDLER_LABELS`` of some calls."""
        log = QueryLog()
        calls, sums = log.value(totals_by_type(self._querier, sel, _BUCKETS, _length_ms(sel), HANDLER_LABELS, True))
        return log.result({key: histogram for (key, _), histogram in histograms_of(calls, sums, key_of).items()})

    def stacks(self, sel: Selection) -> QueryResult[StackProfile]:
        """Return the stacks of the selection's profile type by location, without those of calls that still run."""
        return finished_stacks(self._querier, sel)

    def series(
        self, sel: Selection, step_ms: int, by: Sequence[str] = (), measures: Collection[Measure] = ()
    ) -> QueryResult[CountedCalls]:
        """Return the calls per process, handler and step, with the steps in which counts and costs can be divided.

        The cost is the selection's profile type, which must not be a gauge. If that is CPU time, it is also that
        measure. ``by`` lists process labels that the resulting series must have, such as the release label. A step
        should be longer than the interval between profiles. If calls come from a counter metric, a step is at least two
        minutes.
        """
        assert sel.profile_type is not None
        start_ms, end_ms = self._querier.bounds(sel)
        empty = CountedCalls(CallSource.NONE, start_ms, end_ms, min(step_ms, end_ms - start_ms + 1))
        reader = _LineReader(self._querier, replace(sel, start_ms=start_ms, end_ms=end_ms), empty)
        types = [sel.profile_type]
        for measure in measures:
            info = MEASURE_TABLE[measure]
            main_type = sel.profile_type if measure is Measure.CPU else info.profile_type
            types += filter(None, (main_type, info.backlog_type, info.base_type))
        counted = self._from_profiles(reader, by, types) or self._from_metric(reader, by, types)
        return reader.log.result(
            counted or replace(empty, problem="No calls were counted for this selector in this range.")
        )

    def _from_profiles(
        self, reader: _LineReader, by: Sequence[str], types: Sequence[ProfileType]
    ) -> CountedCalls | None:
        sel, cost_type = reader.sel, types[0]
        counted_names = reader.label_names(CALLS, filter(_is_of_service, sel.matchers))
        if not counted_names:
            return None
        local = [matcher for matcher in sel.matchers if matcher.name in CALL_LABELS]
        matchers = [matcher for matcher in sel.matchers if matcher not in local]
        if lacking := {matcher.name for matcher in matchers if not _is_of_service(matcher)} - counted_names:
            lacking &= reader.label_names(cost_type, [matcher for matcher in matchers if matcher.name not in lacking])
        if lacking:
            return replace(reader.empty, problem=_lacks(lacking))
        process_labels = sorted({*counted_names, *by} - CALL_LABELS)
        summed_labels = sorted({LABEL_SERVICE_NAME, *by} - CALL_LABELS)
        types = list(dict.fromkeys((*types, CALL_DURATION, CALLS)))

        @cache
        def read(own: tuple[Matcher, ...], *names: str) -> dict[ProfileType, list[Line]]:
            return reader.lines(types, (*matchers, *own), (*names, *sorted(CALL_LABELS)))

        find_processes = partial(reader.processes, matchers, process_labels, counted_names & NAMING_LABELS)
        if sel.end_ms - sel.start_ms >= LONG_RANGE_MS:
            # Usually all processes are regular. Their sum is read from roll-ups while the workers search the blocks.
            processes, _ = self._querier.both(find_processes, lambda: read((), *summed_labels))
        else:
            processes = find_processes()
        parts = [read(own, *names) for own, names in _parts(processes, process_labels, summed_labels)]
        lines = {profile_type: [line for part in parts for line in part[profile_type]] for profile_type in types}
        if not lines[CALLS]:
            return None
        counted = {handler_of(labels) for labels, _ in lines[CALLS]}
        pairing = Pairing(cost_type, process_labels, (), local, partial(handler_of, counted=counted), self.kinds(sel))
        return replace(
            reader.empty,
            source=CallSource.PROFILE,
            series=pairing.series(lines, lambda process: process.covered_by_profile(reader.empty.step_ms)),
            process_labels=tuple(process_labels),
            instances=len({only(dict(process), INSTANCE_LABELS) for process in processes}),
        )

    def _from_metric(self, reader: _LineReader, by: Sequence[str], types: Sequence[ProfileType]) -> CountedCalls | None:
        sel, cost_type = reader.sel, types[0]
        step_ms = min(max(reader.empty.step_ms, MIN_STEP_MS), _length_ms(sel))
        empty = reader.empty = replace(reader.empty, step_ms=step_ms)
        counters = parse_call_metrics(self._limits_of(sel.tenants[0]).call_metrics)
        if isinstance(counters, Rejection) or not counters:
            return None
        names = reader.label_names(cost_type, filter(_is_of_service, sel.matchers))
        of_process = [matcher for matcher in sel.matchers if matcher.name not in CALL_LABELS]
        source, range_ms = self._metrics_of(sel.tenants), (empty.start_ms, empty.end_ms)
        candidates = (CallMetric.find(source, counter, of_process, names, range_ms) for counter in counters)
        if (metric := next(filter(None, candidates), None)) is None:
            return None
        if lacking := ({matcher.name for matcher in sel.matchers} & CALL_LABELS & names) - metric.names.keys():
            return replace(empty, problem=_lacks(lacking))
        process_labels = sorted(metric.names.keys() - CALL_LABELS)
        handler_labels = sorted(metric.names.keys() & CALL_LABELS)
        matchers = [matcher for matcher in sel.matchers if matcher.name in process_labels or _is_of_service(matcher)]
        local = [matcher for matcher in sel.matchers if matcher not in matchers]
        others = sorted({*by, *(matcher.name for matcher in local)} - CALL_LABELS - set(process_labels))
        lines = reader.lines(list(dict.fromkeys(types)), matchers, (*process_labels, *others, *handler_labels))
        first_ms = int(empty.edges_ms[1]) - 1
        steps = Range(first_ms, first_ms + (empty.steps - 1) * empty.step_ms, empty.step_ms)
        lines[CALLS] = list(metric.counts(steps))
        counted = {handler_of(labels) for labels, _ in lines[CALLS]}
        pairing = Pairing(
            cost_type,
            process_labels,
            others,
            local,
            partial(handler_of, counted=counted) if any(counted) else lambda _: WHOLE_SERVICE,
            self.kinds(sel),
        )
        is_delivered = (steps.steps <= empty.end_ms - _DELIVERY_MS) & (np.diff(empty.edges_ms) == empty.step_ms)
        series = pairing.series(lines, lambda process: process.covered_by_metric() & is_delivered)
        return replace(empty, source=CallSource.METRIC, series=series, process_labels=tuple(process_labels))


def finished_stacks(querier: Querier, sel: Selection) -> QueryResult[StackProfile]:
    """See :meth:`CallReader.stacks`."""
    assert sel.profile_type is not None
    if (backlog_type := _BACKLOG_TYPES.get(sel.profile_type)) is not None:
        sel = replace(_finished_calls(sel), added_types=(backlog_type,))
        # A run's backlog repeats samples that have no call labels, so a selection must not have both.
        if all(matcher.matches("") for matcher in sel.matchers if matcher.name in CALL_LABELS):
            sel = replace(sel, matchers=(*sel.matchers, Matcher(LABEL_CALL_KIND, "!=", CallKind.RUN.value)))
    return querier.merge_by_location(sel)


def _finished_calls(sel: Selection) -> Selection:
    return replace(sel, matchers=(*sel.matchers, Matcher(LABEL_CALL_STATE, "=", "")))


def _length_ms(sel: Selection) -> int:
    return sel.end_ms - sel.start_ms + 1


def _parts(
    is_irregular: Mapping[Labels, bool], process_labels: Sequence[str], summed_labels: Sequence[str]
) -> list[tuple[tuple[Matcher, ...], Sequence[str]]]:
    """Return the matchers and the group labels of the queries that together read all processes once."""
    irregular = {process for process in is_irregular if is_irregular[process]}
    if not irregular:
        return [((), summed_labels)]
    matcher = selecting(irregular, is_irregular.keys() - irregular, process_labels)
    # A process without the label could not be told from the sum of the others.
    if matcher is None or matcher.matches(""):
        return [((), process_labels)]
    return [((matcher,), process_labels), ((Matcher(matcher.name, "!~", matcher.value),), summed_labels)]


def names_one_service(matchers: Iterable[Matcher]) -> bool:
    """Return whether a selector is for a single service. Routes of different services may have the same name."""
    return any((matcher.name, matcher.op) == (LABEL_SERVICE_NAME, "=") for matcher in matchers)


def _is_of_service(matcher: Matcher) -> bool:
    """Return whether a matcher is on the service name or on a private (``__``) label.

    Call counts are not required to have these labels.
    """
    return matcher.name == LABEL_SERVICE_NAME or matcher.name.startswith("__")


def _lacks(names: Collection[str]) -> str:
    return (
        f"Calls are not counted by {', '.join(sorted(names))}. Remove the matchers on those labels from the selector."
    )


class _LineReader:
    """Runs the profile queries for one :class:`CountedCalls`, and records which sources were queried or missing."""

    def __init__(self, querier: Querier, sel: Selection, empty: CountedCalls) -> None:
        self._querier = querier
        self.sel = sel
        self.empty = empty
        self.log = QueryLog()

    def label_names(self, profile_type: ProfileType | None, matchers: Iterable[Matcher]) -> set[str]:
        """Return the public label names of the matching series."""
        names = self.log.value(self._querier.label_names(self._selection(profile_type, matchers)))
        return {name for name in names if not name.startswith("__")}

    def lines(
        self, kinds: Sequence[ProfileType], matchers: Iterable[Matcher], group_by: tuple[str, ...]
    ) -> dict[ProfileType, list[Line]]:
        """Return the total of each profile type and label group in each step."""
        sel = self._selection(None, matchers)
        totals = self.log.value(aligned_totals(self._querier, sel, kinds, self.empty.step_ms, group_by))
        return dict(zip(kinds, map(self._lines, totals), strict=True))

    def _lines(self, totals: Totals) -> list[Line]:
        empty, groups = self.empty, totals.groups
        if len(groups) * empty.steps > _MAX_CELLS:
            message = (
                f"The selector matches {len(groups)} combinations of route and process, which is too many. "
                "Narrow the selector or the time range."
            )
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, message))
        table = np.zeros((len(groups), empty.steps))
        table[totals.group, totals.step] = totals.total
        return [(dict(groups[at]), table[at]) for at in np.unique(totals.group).tolist()]

    def processes(
        self, matchers: Iterable[Matcher], process_labels: Sequence[str], handler_labels: Collection[str]
    ) -> dict[Labels, bool]:
        """See :func:`irregular_processes`."""
        sel = self._selection(self.sel.profile_type, matchers)
        return self.log.value(
            irregular_processes(self._querier, sel, self.empty.step_ms, process_labels, handler_labels)
        )

    def _selection(self, profile_type: ProfileType | None, matchers: Iterable[Matcher]) -> Selection:
        return Selection(self.sel.tenants, tuple(matchers), profile_type, self.sel.start_ms, self.sel.end_ms)
