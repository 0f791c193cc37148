"""Matches profiled costs with call counts, by process, handler (route or task) and time step.

Call counts come from the ``calls`` profiles, or else from a counter metric that the tenant has configured. A cost per
call is correct only if the cost and the count cover the same processes and the same time. Each series therefore marks
the steps that meet this condition.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cache, partial
from typing import Final

import numpy as np

from ingest.profiles.calls import (
    CALL_DURATION,
    CALL_LABELS,
    CALLS,
    NAMING_LABELS,
    WHOLE_SERVICE,
    Handler,
    handler_of,
    parse_call_metrics,
)
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, Labels
from ingest.promql.evaluate import Range
from ingest.promql.series import F64
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryRejectedError, QueryResult, Selection
from ingest.releases.calls.coverage import HandlerSteps, Mask, covered_by_metric, covered_by_profile
from ingest.releases.calls.irregular import irregular_processes, selecting
from ingest.releases.calls.metric import MIN_STEP_MS, CallMetric, CounterSource
from ingest.releases.calls.steps import LONG_RANGE_MS, aligned_totals, origin_ms
from ingest.releases.queries import QueryLog
from ingest.time_units import MS_PER_SECOND, NS_PER_MS

#: Limit for label groups times steps, per profile type: 40 MB.
_MAX_CELLS: Final = 5_000_000
#: A counter is not used this close to the end of a range, where it may be ahead of the profiles still being recorded.
_DELIVERY_MS: Final = 30 * MS_PER_SECOND

#: The labels of a group of series, and its total in each step.
_Line = tuple[Mapping[str, str], F64]


class CallSource(StrEnum):
    """Where call counts come from."""

    PROFILE = "profile"
    METRIC = "metric"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class CallSeries:
    """The call counts and costs of one handler, summed over the processes that share a label set.

    Each array has one entry per time step.
    """

    process: Labels  #: has only the service and the ``by`` labels for the sum of the processes without gaps
    handler: Handler | None  #: None for the cost outside any call
    calls: F64
    values: Mapping[ProfileType, F64]  #: has a type only if the process sends that type
    covered: Mask  #: the steps in which ``calls`` and ``values`` cover the same time; divide only sums over these


@dataclass(frozen=True, slots=True)
class CountedCalls:
    """The call counts and costs of a selection, per time step.

    The first and the last step may be shorter than the others.
    """

    source: CallSource
    start_ms: int
    end_ms: int  #: inclusive
    step_ms: int
    series: tuple[CallSeries, ...] = ()  #: empty if the source is NONE
    process_labels: tuple[str, ...] = ()  #: the labels by which counts and profiles were matched
    problem: str = ""  #: why the source is NONE
    instances: int = 0  #: the number of instances that sent ``calls`` profiles or samples of handlers

    @property
    def steps(self) -> int:
        """The number of steps."""
        return (self.end_ms - origin_ms(self.start_ms, self.end_ms, self.step_ms)) // self.step_ms + 1

    @property
    def edges_ms(self) -> I64:
        """The start of each step, followed by the exclusive end of the last."""
        edges = origin_ms(self.start_ms, self.end_ms, self.step_ms) + np.arange(self.steps + 1) * self.step_ms
        return np.clip(edges, self.start_ms, self.end_ms + 1)


class CallCounts:
    """Reads call counts together with the matching costs. Thread-safe."""

    def __init__(
        self,
        querier: Querier,
        metrics_of: Callable[[tuple[str, ...]], CounterSource],
        limits_of: Callable[[str], Limits],
    ) -> None:
        self._querier = querier
        self._metrics_of = metrics_of
        self._limits_of = limits_of

    def of(
        self, sel: Selection, step_ms: int, by: Sequence[str] = (), also: Sequence[ProfileType] = ()
    ) -> QueryResult[CountedCalls]:
        """Return the call counts per process, handler and step, together with their costs.

        The costs are the totals of ``sel.profile_type`` and of the profile types in ``also``. These types must not be
        gauges. ``by`` lists process labels that the resulting series must have, such as the release label. A step
        should be longer than the interval between profiles. If calls come from a counter metric, a step is at least two
        minutes.

        Raises QueryRejectedError and UnavailableError.
        """
        start_ms, end_ms = self._querier.bounds(sel)
        empty = CountedCalls(CallSource.NONE, start_ms, end_ms, min(step_ms, end_ms - start_ms + 1))
        reader = _Reader(self._querier, replace(sel, start_ms=start_ms, end_ms=end_ms), empty)
        found = self._from_profiles(reader, by, also) or self._from_metric(reader, by, also)
        return reader.log.result(
            found or replace(empty, problem="No calls were counted for this selector in this range.")
        )

    def _from_profiles(self, reader: _Reader, by: Sequence[str], also: Sequence[ProfileType]) -> CountedCalls | None:
        sel = reader.sel
        counted_names = reader.label_names(CALLS, [one for one in sel.matchers if _is_of_service(one)])
        if not counted_names:
            return None
        local = [one for one in sel.matchers if one.name in CALL_LABELS]
        matchers = [one for one in sel.matchers if one not in local]
        if lacking := {one.name for one in matchers if not _is_of_service(one)} - counted_names:
            lacking &= reader.label_names(sel.profile_type, [one for one in matchers if one.name not in lacking])
        if lacking:
            return replace(reader.empty, problem=_lacks(lacking))
        process_labels = sorted({*counted_names, *by} - CALL_LABELS)
        summed_labels = sorted({LABEL_SERVICE_NAME, *by} - CALL_LABELS)
        types = [one for one in dict.fromkeys((sel.profile_type, CALL_DURATION, *also)) if one is not None]

        @cache
        def read(own: tuple[Matcher, ...], *names: str) -> dict[ProfileType, list[_Line]]:
            return reader.lines([CALLS, *types], (*matchers, *own), (*names, *sorted(CALL_LABELS)))

        find_processes = partial(reader.processes, matchers, process_labels, counted_names & NAMING_LABELS)
        if sel.end_ms - sel.start_ms >= LONG_RANGE_MS:
            # Usually all processes are regular. Their sum is read from roll-ups while the workers search the blocks.
            processes, _ = self._querier.both(find_processes, lambda: read((), *summed_labels))
        else:
            processes = find_processes()
        each = [read(own, *names) for own, names in _parts(processes, process_labels, summed_labels)]
        lines = {kind: [line for part in each for line in part[kind]] for kind in each[0]}
        if not (calls := lines[CALLS]):
            return None
        counted = {handler_of(labels) for labels, _ in calls}
        pairing = _Pairing(process_labels, (), local, lambda labels: handler_of(labels, counted))
        costs = {one: lines[one] for one in types}
        return replace(
            reader.empty,
            source=CallSource.PROFILE,
            series=pairing.series(calls, costs, lambda process: process.covered_by_profile(reader.empty.step_ms)),
            process_labels=tuple(process_labels),
            instances=len({_only(dict(one), INSTANCE_LABELS) for one in processes}),
        )

    def _from_metric(self, reader: _Reader, by: Sequence[str], also: Sequence[ProfileType]) -> CountedCalls | None:
        sel = reader.sel
        length_ms = sel.end_ms - sel.start_ms + 1
        empty = reader.empty = replace(reader.empty, step_ms=min(max(reader.empty.step_ms, MIN_STEP_MS), length_ms))
        counters = parse_call_metrics(self._limits_of(sel.tenants[0]).call_metrics)
        if isinstance(counters, Rejection) or not counters:
            return None
        names = reader.label_names(sel.profile_type, [one for one in sel.matchers if _is_of_service(one)])
        of_process = [one for one in sel.matchers if one.name not in CALL_LABELS]
        source, range_ms = self._metrics_of(sel.tenants), (empty.start_ms, empty.end_ms)
        metric = next(
            filter(None, (CallMetric.find(source, one, of_process, names, range_ms) for one in counters)), None
        )
        if metric is None:
            return None
        if lacking := ({one.name for one in sel.matchers} & CALL_LABELS & names) - metric.names.keys():
            return replace(empty, problem=_lacks(lacking))
        process_labels = sorted(metric.names.keys() - CALL_LABELS)
        handler_labels = sorted(metric.names.keys() & CALL_LABELS)
        matchers = [one for one in sel.matchers if one.name in process_labels or _is_of_service(one)]
        local = [one for one in sel.matchers if one not in matchers]
        others = sorted({*by, *(one.name for one in local)} - CALL_LABELS - set(process_labels))
        group_by = (*process_labels, *others, *handler_labels)
        types = dict.fromkeys((sel.profile_type, *also))
        costs = reader.lines([one for one in types if one is not None], matchers, group_by)
        first_ms = int(empty.edges_ms[1]) - 1
        steps = Range(first_ms, first_ms + (empty.steps - 1) * empty.step_ms, empty.step_ms)
        calls: list[_Line] = list(metric.counts(steps))
        counted = {handler_of(labels) for labels, _ in calls}
        pairing = _Pairing(
            process_labels,
            others,
            local,
            (lambda labels: handler_of(labels, counted)) if any(counted) else lambda _: WHOLE_SERVICE,
        )
        is_delivered = (steps.steps <= empty.end_ms - _DELIVERY_MS) & (np.diff(empty.edges_ms) == empty.step_ms)
        series = pairing.series(calls, costs, lambda process: process.covered_by_metric() & is_delivered)
        return replace(empty, source=CallSource.METRIC, series=series, process_labels=tuple(process_labels))


def _parts(
    is_irregular: Mapping[Labels, bool], process_labels: Sequence[str], summed_labels: Sequence[str]
) -> list[tuple[tuple[Matcher, ...], Sequence[str]]]:
    """Return the matchers and the group labels of the queries that together read all processes once."""
    irregular = {one for one in is_irregular if is_irregular[one]}
    if not irregular:
        return [((), summed_labels)]
    matcher = selecting(irregular, is_irregular.keys() - irregular, process_labels)
    # A process without the label could not be told from the sum of the others.
    if matcher is None or matcher.matches(""):
        return [((), process_labels)]
    return [((matcher,), process_labels), ((Matcher(matcher.name, "!~", matcher.value),), summed_labels)]


def names_one_service(matchers: Iterable[Matcher]) -> bool:
    """Return whether a selector is for a single service. Routes of different services may have the same name."""
    return any((one.name, one.op) == (LABEL_SERVICE_NAME, "=") for one in matchers)


def _is_of_service(matcher: Matcher) -> bool:
    """Return whether a matcher is on the service name or on a private (``__``) label.

    Call counts are not required to have these labels.
    """
    return matcher.name == LABEL_SERVICE_NAME or matcher.name.startswith("__")


def _lacks(names: Collection[str]) -> str:
    return (
        f"Calls are not counted by {', '.join(sorted(names))}. Remove the matchers on those labels from the selector."
    )


class _Reader:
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
    ) -> dict[ProfileType, list[_Line]]:
        """Return the total of each profile type and label group in each step."""
        found = aligned_totals(self._querier, self._selection(None, matchers), kinds, self.empty.step_ms, group_by)
        totals = self.log.value(found)
        return dict(zip(kinds, map(self._lines, totals), strict=True))

    def _lines(self, totals: Totals) -> list[_Line]:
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


@dataclass(frozen=True, slots=True)
class _Process:
    """The time series of one process. The first profile type in ``costs`` determines which steps have profiles."""

    steps: int
    calls: list[tuple[Handler | None, _Line]]
    costs: dict[ProfileType, list[tuple[Handler | None, _Line]]]

    @property
    def main(self) -> list[tuple[Handler | None, _Line]]:
        return next(iter(self.costs.values()))

    def covered_by_profile(self, step_ms: int) -> Mask:
        cost, calls, duration = (self._by_handler(one) for one in (self.main, self.calls, self.costs[CALL_DURATION]))
        is_cpu = next(iter(self.costs)).is_cpu_time
        handlers = [
            HandlerSteps(cost[one] > 0, cost[one] * is_cpu, calls[one], duration[one])
            for one in {*cost, *calls} - {None}
        ]
        return covered_by_profile(handlers, self.any_of(line > 0 for line in cost.values()), step_ms * NS_PER_MS)

    def covered_by_metric(self) -> Mask:
        has_samples = self.any_of(line > 0 for _, (_, line) in self.main)
        return covered_by_metric(has_samples, self.any_of(~np.isnan(line) for _, (_, line) in self.calls))

    def any_of(self, masks: Iterable[Mask]) -> Mask:
        found = np.zeros(self.steps, np.bool_)
        for mask in masks:
            found |= mask
        return found

    def _by_handler(self, lines: Iterable[tuple[Handler | None, _Line]]) -> dict[Handler | None, F64]:
        totals: dict[Handler | None, F64] = defaultdict(lambda: np.zeros(self.steps))
        for handler, (_, line) in lines:
            totals[handler] += line
        return totals


@dataclass(frozen=True, slots=True)
class _Pairing:
    """Joins the time series of call counts with the time series of costs."""

    process_labels: Sequence[str]  #: labels that both have
    #: Labels that only the costs have. A process's calls belong to one of their values while no other value has costs.
    cost_labels: Sequence[str]
    matchers: Sequence[Matcher]  #: applied after the join, so that coverage is judged by all lines of a process
    handler_of: Callable[[Mapping[str, str]], Handler | None]

    def series(
        self, calls: list[_Line], costs: Mapping[ProfileType, list[_Line]], covered_of: Callable[[_Process], Mask]
    ) -> tuple[CallSeries, ...]:
        """Return the series of all processes, ordered by process and handler."""
        processes: dict[Labels, _Process] = {}
        for profile_type, lines in (*costs.items(), (None, calls)):
            for labels, line in lines:
                key = _only(labels, self.process_labels)
                if key not in processes:
                    processes[key] = _Process(len(line), [], {one: [] for one in costs})
                own = processes[key].calls if profile_type is None else processes[key].costs[profile_type]
                own.append((self.handler_of(labels), (labels, line)))
        found = [one for key, process in processes.items() for one in self._of(key, process, covered_of(process))]
        return tuple(sorted(found, key=lambda one: (one.process, one.handler or ())))

    def _of(self, key: Labels, process: _Process, covered: Mask) -> Iterable[CallSeries]:
        variants = {_only(labels, self.cost_labels) for _, (labels, _) in process.main} or {()}
        present = {
            variant: process.any_of(
                line > 0 for _, (labels, line) in process.main if _only(labels, self.cost_labels) == variant
            )
            for variant in variants
        }
        is_mixed = np.sum(list(present.values()), axis=0) > 1
        sent = [one for one, lines in process.costs.items() if lines]
        is_filtered = bool(self.cost_labels or self.matchers)
        for variant, has_costs in present.items():
            is_own = has_costs & ~is_mixed if len(variants) > 1 else np.ones_like(covered)
            series: dict[Handler | None, CallSeries] = {}
            for profile_type, lines in (*process.costs.items(), (None, process.calls)):
                for handler, (labels, line) in lines:
                    all_labels = labels if profile_type is not None else {**labels, **dict(variant)}
                    if is_filtered and not self._belongs(all_labels, variant):
                        continue
                    if handler not in series:
                        values = {one: np.zeros(process.steps) for one in sent}
                        series[handler] = CallSeries(
                            tuple(sorted(key + variant)), handler, np.zeros(process.steps), values, covered & is_own
                        )
                    if profile_type is None:
                        series[handler].calls[:] += np.where(is_own & ~np.isnan(line), line, 0)
                    else:
                        series[handler].values[profile_type][:] += line
            yield from series.values()

    def _belongs(self, labels: Mapping[str, str], variant: Labels) -> bool:
        is_selected = all(one.matches(labels.get(one.name, "")) for one in self.matchers)
        return is_selected and _only(labels, self.cost_labels) == variant


def _only(labels: Mapping[str, str], names: Sequence[str]) -> Labels:
    return tuple([(name, labels[name]) for name in names if labels.get(name)])
