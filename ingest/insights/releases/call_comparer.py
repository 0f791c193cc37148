"""Reads what the comparison of routes and tasks needs. Instances and stacks are read only if something changed."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.kinds import CallKind
from ingest.insights.calls.outside import outside_calls
from ingest.insights.calls.reader import CallReader
from ingest.insights.calls.sample_counts import has_few_samples
from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.insights.calls.totals import CallTotals
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.runs import read_runs
from ingest.insights.releases.analysis.attribution import with_growth
from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange
from ingest.insights.releases.analysis.call_side import CallSide, merged
from ingest.insights.releases.analysis.code_lines import PathValues, compared_stacks, path_values
from ingest.insights.releases.analysis.counted import HandlerCpu
from ingest.insights.releases.analysis.discounts import with_discounted
from ingest.insights.releases.analysis.killed_calls import with_killed_calls
from ingest.insights.releases.analysis.large_differences import IncidentalTimes, LargeDifferences
from ingest.insights.releases.analysis.machines import HOST_LABELS, across_machines, are_different_machines
from ingest.insights.releases.analysis.mixtures import without_mix_changes
from ingest.insights.releases.analysis.new_work import WorkSpread
from ingest.insights.releases.analysis.outside_calls import OutsideCpu
from ingest.insights.releases.analysis.per_call import ChangeProposer, Proposal
from ingest.insights.releases.analysis.profilers import without_overhead
from ingest.insights.releases.analysis.script_runs import Runs, with_runs
from ingest.insights.releases.analysis.thresholds import (
    MAJORITY,
    MAX_HOOK_NS,
    MAX_QUERY_HOOK_NS,
    MIN_STACK_NS,
    WARM_UP_NS,
)
from ingest.insights.releases.analysis.tracing import confirm_changes, with_causes, with_new_work
from ingest.insights.releases.packages import Packages
from ingest.insights.releases.stack_weights import StackWeights
from ingest.profiles.calls import (
    HANDLER_LABELS,
    LABEL_METHOD,
    LABEL_ROUTE,
    LABEL_TASK,
    LABEL_VARIANT,
    WHOLE_SERVICE,
    Handler,
    handler_of,
)
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.frame_filter import FrameFilter
from ingest.profiles.labels.selector import Matcher, none_of
from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.stacks.thread_states import StateTimes, state_times
from ingest.profiles.stacks.weighted_stacks import WeightedStacks
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind, measures_of
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.wait_reasons import RUNNABLE
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.call_types import (
    FAILURES,
    THREAD_STATES,
    WALL_TIME,
)
from phlareweb.common.profiles.durations import DurationHistogram
from phlareweb.common.profiles.process_state import is_killed
from phlareweb.common.profiles.profile_type import ProfileType

_HOOK_NS: Final = {Measure.QUERIES: MAX_QUERY_HOOK_NS, Measure.OUTGOING_CALLS: MAX_HOOK_NS}
#: Every import of a module that is not loaded yet passes through this function.
_IMPORT: Final = "_find_and_load"
_COLLECTION: Final = "[garbage collection]"
_ONE_SIDED: Final = "{} were not compared, because the profiler of one side may not count them."

#: The stacks of the whole service depend on the handlers that it leaves out.
_StackKey = tuple[Handler, Measure, frozenset[Handler]]


class CallComparer:
    """Compares the calls of two selections. Not thread-safe. Methods raise QueryRejectedError and UnavailableError."""

    def __init__(
        self,
        querier: Querier,
        calls: CallReader,
        log: QueryLog,
        selections: Sequence[Selection],
        counted: Sequence[CountedCalls],
        packages: Packages,
        by_method: bool = True,
    ) -> None:
        """``selections`` select the CPU time of both sides, and ``counted`` has their calls with all measures.

        Without ``by_method``, the methods and variants of a route are judged together.
        """
        assert selections[1].profile_type is not None
        self._querier, self._calls, self._log, self._packages = querier, calls, log, packages
        self._selections, self._counted, self._cpu = selections, counted, selections[1].profile_type
        # A label that selects the sides, as in a test of two variants, does not tell handlers apart.
        differing = {matcher.name for matcher in {*selections[0].matchers} ^ {*selections[1].matchers}}
        self._selects_hosts = not differing.isdisjoint(HOST_LABELS)
        self._ignored = {name: "" for name in (LABEL_METHOD, LABEL_VARIANT) if name in differing or not by_method}
        self._known = {series.handler for side in counted for series in side.series if series.handler is not None}
        self._handlers = sorted({handler._replace(**self._ignored) for handler in self._known})
        numbers = {handler: at for at, handler in enumerate(self._handlers)}
        self._column: dict[Handler | None, int] = {
            handler: numbers[handler._replace(**self._ignored)] for handler in self._known
        }
        self._kinds = {
            line.handler._replace(**self._ignored): line.kind
            for side in counted
            for line in side.series
            if line.handler is not None and line.kind is not CallKind.ORDINARY
        }
        self._outside_service: frozenset[Handler] = frozenset()
        self._cached_stacks: dict[_StackKey, Sequence[WeightedStacks]] = {}
        self._cached_paths: dict[_StackKey, Sequence[PathValues]] = {}
        self._measures, self._one_sided = self._comparable_measures()
        self._sides = querier.both(
            *(partial(self._side, *arguments) for arguments in zip(selections, counted, strict=True))
        )

    def compare(self, smallest_change: float, finds_causes: bool = True) -> CallComparison:
        """Judge each route and task."""
        proposal = self._proposer.propose(smallest_change)
        if proposal.comparison.changes and max(side.instances for side in self._counted) > 1:
            proposal = self._proposer_with_instances.propose(smallest_change)
        self._outside_service = proposal.outside_service
        differences = LargeDifferences(self._handlers, self._sides, self._kinds, smallest_change, self._incidental_ns)
        proposal = self._with_killed_calls(self._with_runs(differences.with_clear_changes(proposal)))
        stacks, read = self._stacks, self._paths
        proposal = with_new_work(proposal, read, self.stack_ns, self._spread)
        comparison = without_overhead(proposal.comparison, self.overhead_ns)
        notes = (_ONE_SIDED.format(measure.replace("_", " ").capitalize()) for measure in self._one_sided)
        proposal = replace(proposal, comparison=replace(comparison, limits=(*comparison.limits, *notes)))
        comparison = confirm_changes(
            proposal, read, self._states, self.stack_ns, lambda: self._packages.profilers.have_moved_waits
        )
        comparison = without_mix_changes(comparison, proposal.mixtures, stacks)
        if self._has_different_machines():
            comparison = across_machines(comparison, self._handlers, self._sides)
        comparison = differences.with_undecided(with_discounted(comparison, self._handlers, self._sides, self._kinds))

        def follow(change: HandlerChange) -> HandlerChange:
            return with_growth(self._without_unsure_lines(change), stacks, lambda: self._packages.upgrades)

        return with_causes(comparison, read, follow) if finds_causes else comparison

    def handler_cpu(self) -> HandlerCpu | None:
        """Return all CPU time by handler, or None if calls are counted only for the whole service."""
        if WHOLE_SERVICE in self._handlers:
            return None
        cpu_ns = np.zeros((2, len(self._handlers) + 1))
        for at, side in enumerate(self._counted):
            for series in side.series:
                cpu_ns[at, self._column.get(series.handler, -1)] += 0.0 if series.cost is None else series.cost.sum()
        means = np.array([side.mean(Measure.CPU) for side in self._sides])
        return HandlerCpu(self._handlers, cpu_ns, np.array([side.calls for side in self._sides]), means)

    def function_cpu(self, function: str) -> F64:
        """Return a function's estimated CPU time, in the layout of :attr:`HandlerCpu.cpu_ns`."""
        return self._function_totals(function, self._cpu)

    def outside_cpu(self, cpu: HandlerCpu, smallest_change: float) -> OutsideCpu | None:
        """Return the work outside calls, or None if it is that of scripts or its share is below ``smallest_change``."""
        total_ns = cpu.cpu_ns.sum(axis=1)
        if not total_ns.all():
            return None
        shares = cpu.cpu_ns / total_ns[:, None]
        # The samples of a script have no label, but its runs are calls, and are judged as such.
        is_script = np.array([self._kinds.get(handler) is CallKind.RUN for handler in self._handlers])
        is_of_scripts = ((cpu.mean_ns * cpu.calls) @ is_script > MAJORITY * cpu.cpu_ns[:, -1]).any()
        if is_of_scripts or shares[:, -1].max() < smallest_change:
            return None
        function_shares: dict[str, F64] = defaultdict(lambda: np.zeros(2))
        for at, sel in enumerate(self._selections):
            profile = self._log.value(self._querier.merge_by_name(outside_calls(sel, self._handlers), None))
            for function, _, function_ns in top_functions(profile):
                function_shares[function][at] = function_ns / total_ns[at]
        is_traffic = np.array([self._kinds.get(handler) is not CallKind.HEALTH_CHECK for handler in self._handlers])
        active_ms = np.array([_active_ms(side) for side in self._counted])
        cpu_rates, call_rates = total_ns / active_ms, cpu.calls @ is_traffic / active_ms
        has_traffic = call_rates.all() and (shares[:, :-1] @ is_traffic).max() >= smallest_change
        traffic_factor = float(call_rates[1] / call_rates[0]) if has_traffic else None
        return OutsideCpu(shares[:, -1], dict(function_shares), float(cpu_rates[1] / cpu_rates[0]), traffic_factor)

    @property
    def has_only_health_checks(self) -> bool:
        """Whether neither side has other calls."""
        return all(self._kinds.get(handler) is CallKind.HEALTH_CHECK for handler in self._handlers)

    @cached_property
    def profiles(self) -> Sequence[StackProfile]:
        """All CPU stacks of both sides, with their files."""
        return self._merge_profiles(self._selections)

    def has_few_samples(self, site: CallSite) -> bool:
        """Return whether the CPU time of a line on the right side rests on too few samples to name it."""
        return has_few_samples(self._querier, self._selections[1], site)

    def stack_ns(self, *handlers: Handler) -> Sequence[float]:
        """Return the CPU time per stack on each side: in ``handlers`` or, without any, outside calls."""
        columns = set(np.flatnonzero(self._mask(handlers)).tolist()) if handlers else {-1}
        return [
            max(MIN_STACK_NS, side.effective_ns(lambda labels: self._column_of(labels) in columns) if side else 0.0)
            for side in self._stack_weights
        ]

    def function_stacks(self, function: str) -> Sequence[PathValues]:
        """Return the CPU stacks that contain a function, on both sides, per call of the service."""
        selections = (_with_function(sel, function) for sel in self._selections)
        stacks = compared_stacks(self._merge_profiles(selections), (side.calls.sum() for side in self._sides))
        return list(map(path_values, stacks))

    def overhead_ns(self, *handlers: Handler) -> float:
        """Return how much of a change in the CPU time per call of some handlers the profilers can explain."""
        if not self._packages.profilers.differ:
            return 0.0
        columns, operations_ns = np.flatnonzero(self._mask(handlers)), 0.0
        for side in self._counted:  # also the operations that only one profiler counts
            totals = [line.totals for line in side.series if self._column.get(line.handler, -1) in columns]
            hooks_ns = sum(ns * total[measure].sum() for total in totals for measure, ns in _HOOK_NS.items())
            operations_ns = max(operations_ns, hooks_ns / max(1.0, sum(total.calls.sum() for total in totals)))
        is_script = CallKind.RUN in map(self._kinds.get, handlers)
        return MAX_HOOK_NS + operations_ns + (WARM_UP_NS if is_script else 0.0)

    @cached_property
    def _proposer(self) -> ChangeProposer:
        left, right = self._sides
        return ChangeProposer(self._handlers, left, right, self._kinds)

    @cached_property
    def _proposer_with_instances(self) -> ChangeProposer:
        left, right = map(self._with_instances, self._sides, self._selections, self._counted, strict=True)
        return ChangeProposer(self._handlers, left, right, self._kinds)

    def _function_totals(self, function: str, profile_type: ProfileType) -> F64:
        totals = np.zeros((2, len(self._handlers) + 1))
        for at, sel in enumerate(self._selections):
            # A point covers the step that ends at it.
            point = replace(_with_function(sel, function), profile_type=profile_type, start_ms=sel.end_ms)
            for line in self._log.value(self._querier.select_series(point, _length(sel), HANDLER_LABELS, None, False)):
                totals[at, self._column_of(line.labels)] += sum(line.values)
        return totals

    def _incidental_ns(self) -> IncidentalTimes:
        cpu_ns = (self.function_cpu(_IMPORT) + self.function_cpu(_COLLECTION))[:, :-1]
        all_cpu_ns = np.array([side.steps[Measure.CPU].sum(axis=0) for side in self._sides])
        queued_ns = np.maximum(self._function_totals(RUNNABLE, THREAD_STATES)[:, :-1] - all_cpu_ns, 0.0)
        return {Measure.CPU: cpu_ns, Measure.DURATION: cpu_ns + queued_ns}

    def _comparable_measures(self) -> tuple[list[Measure], list[Measure]]:
        """Return the measures that both sides have, and the counts that only one side is known to have."""
        # Only a profiler that counts calls sends the other measures. It sends no profile of a type whose total is 0.
        if any(side.source is not CallSource.PROFILE for side in self._counted):
            return [Measure.CPU], []
        left, right = (
            {measure for line in side.series for measure, totals in line.totals.measures.items() if totals.any()}
            for side in self._counted
        )
        unknown = {
            measure
            for measure in (left ^ right).intersection(measures_of(MeasureKind.COUNT, MeasureKind.WAIT))
            if not self._packages.profilers.would_send(int(measure in left), measure)
        }
        unsent = {measure for measure in Measure if MEASURE_TABLE[measure].is_optional} - left - right
        known = [measure for measure in Measure if measure not in unknown | unsent]
        return known, [measure for measure in measures_of(MeasureKind.COUNT) if measure in unknown]

    def _has_different_machines(self) -> bool:
        """Return whether the sides share no machine, unless it is the machines that the caller compares."""
        if self._selects_hosts:
            return False
        left, right = (self._log.value(self._querier.series(sel, HOST_LABELS)) for sel in self._selections)
        return are_different_machines(left, right)

    def _mask(self, handlers: Iterable[Handler]) -> Mask:
        mask: Mask = np.array([self._selecting(handler)[1] for handler in handlers]).sum(axis=0) > 0
        return mask

    @cached_property
    def _stack_weights(self) -> list[StackWeights | None]:
        """Only a profiler that counts calls thins its stacks."""
        return [
            StackWeights(self._querier, self._log, sel) if counted.source is CallSource.PROFILE else None
            for sel, counted in zip(self._selections, self._counted, strict=True)
        ]

    def _without_unsure_lines(self, change: HandlerChange) -> HandlerChange:
        """Drop the causes that rest on too few samples. The change itself is measured, and stays."""
        sel = self._selections[1]
        sel = replace(sel, matchers=(*sel.matchers, *self._selecting(change.handler)[0]))
        causes = {
            measure: cause
            for measure, cause in change.causes.items()
            if not has_few_samples(self._querier, replace(sel, profile_type=self._stack_type(measure)), cause.site)
        }
        return replace(change, causes=causes)

    def _stack_type(self, measure: Measure) -> ProfileType | None:
        return {Measure.CPU: self._cpu, Measure.DURATION: WALL_TIME}.get(measure, MEASURE_TABLE[measure].profile_type)

    def _with_runs(self, proposal: Proposal) -> Proposal:
        if CallKind.RUN not in self._kinds.values():
            return proposal
        left, right = (runs_by_script(self._querier, self._log, sel) for sel in self._selections)
        return with_runs(proposal, self._handlers, left, right, lambda: self._import_ns)

    @cached_property
    def _import_ns(self) -> list[float]:
        """The CPU time of each side's imports outside calls, where the samples of scripts are."""
        return [float(side[-1]) for side in self.function_cpu(_IMPORT)]

    def _with_killed_calls(self, proposal: Proposal) -> Proposal:
        if not (killed := self._count_killed_calls(self._selections[1])):
            return proposal
        left, right = map(self._summaries, self._selections)
        earlier = self._count_killed_calls(self._selections[0])
        return with_killed_calls(proposal, {key: killed[key] for key in killed.keys() - earlier.keys()}, left, right)

    def _count_killed_calls(self, sel: Selection) -> Counter[Handler]:
        """Count the calls that died with their process."""
        sel = replace(sel, profile_type=FAILURES)
        failures = self._log.value(self._querier.totals(sel, _length(sel), HANDLER_LABELS, by_leaf=True))
        killed: Counter[Handler] = Counter()
        for group, leaf, count in zip(failures.group, failures.leaf, failures.total.tolist(), strict=True):
            if is_killed(failures.leaves[leaf]) and (at := self._column_of(failures.groups[group])) >= 0:
                killed[self._handlers[at]] += count
        return killed

    def _summaries(self, sel: Selection) -> dict[Handler, CallSummary]:
        """Sum all calls of a side, also those in steps without CPU samples, in which a call that hangs may end."""
        sums: dict[Handler, CallSummary] = defaultdict(CallSummary)
        for (group, _), summary in self._log.value(self._calls.summaries(sel, list(Measure), by_handler=True)).items():
            if (at := self._column.get(group.handler)) is not None:
                sums[self._handlers[at]] += summary
        return sums

    def _merge_profiles(self, selections: Iterable[Selection]) -> list[StackProfile]:
        return [self._log.value(self._querier.merge_by_location(sel)) for sel in selections]

    def _column_of(self, labels: Labels) -> int:
        """Return the index of a series' handler, or -1 for work outside calls."""
        return self._column.get(handler_of(dict(labels), self._known), -1)

    def _side(self, sel: Selection, counted: CountedCalls) -> CallSide:
        is_profiled = counted.source is CallSource.PROFILE
        histograms = self._log.value(self._calls.histograms(sel, self._column_of)) if is_profiled else {}
        steps, instances = self._totals(counted)
        return CallSide(
            steps,
            merged(steps, 1) if is_profiled else instances,
            [histograms.get(at, DurationHistogram()) for at in range(len(self._handlers))],
            sum(float(line.cost @ line.covered) for line in counted.series if line.cost is not None),
            has_several_instances=max(counted.instances, len(instances.calls)) > 1,
        )

    def _with_instances(self, side: CallSide, sel: Selection, counted: CountedCalls) -> CallSide:
        if counted.instances <= 1:
            return side
        by_instance = self._log.value(self._calls.series(sel, _length(sel), INSTANCE_LABELS, list(Measure)))
        return side._replace(instances=self._totals(by_instance)[1])

    def _totals(self, counted: CountedCalls) -> tuple[CallTotals, CallTotals]:
        """Sum all series by step and by instance, using only the steps that have call counts."""
        lines = [line for line in counted.series if line.handler in self._column]
        instances = [tuple(pair for pair in line.process if pair[0] in INSTANCE_LABELS) for line in lines]
        row_of = {instance: row for row, instance in enumerate(dict.fromkeys(instances))}
        by_step = CallTotals.zeros((counted.steps, len(self._handlers)), self._measures)
        by_instance = CallTotals.zeros((len(row_of), len(self._handlers)), self._measures)
        for line, instance in zip(lines, instances, strict=True):
            column, covered = self._column[line.handler], line.totals.map(partial(np.multiply, line.covered))
            by_step.add((slice(None), column), covered)
            by_instance.add((row_of[instance], column), covered.map(np.sum))
        return by_step, by_instance

    def _selecting(self, handler: Handler) -> tuple[tuple[Matcher, ...], list[bool]]:
        """Return the matchers for a handler or the whole service, and a mask of the handlers that they select."""
        matchers = handler.matchers if self._ignored else handler.exact_matchers
        is_chosen = [other == handler for other in self._handlers]
        if not any(is_chosen):
            # All requests, or else all tasks. Idle threads have wall time too, and must be left out.
            inside = [other for other in self._handlers if other not in self._outside_service]
            label = min((other.label for other in inside), key=lambda name: name != LABEL_ROUTE)
            left_out = {other.name for other in self._outside_service} - {other.name for other in inside}
            matchers = (Matcher(label, "!=", ""), *none_of(label, left_out))
            is_chosen = [other.label == label and other.name not in left_out for other in self._handlers]
        return matchers, is_chosen

    def _spread(self, handler: Handler, function: str) -> WorkSpread:
        (matchers, is_chosen), counted = self._selecting(handler), self._counted[1]
        sel, first_ms = _with_function(self._selections[1], function), int(counted.edges_ms[1]) - 1
        sel = replace(sel, matchers=(*sel.matchers, *matchers), start_ms=first_ms)
        group_by = (*HANDLER_LABELS, *INSTANCE_LABELS)
        lines = self._log.value(self._querier.select_series(sel, counted.step_ms, group_by, None, False))
        cpu_ns = np.zeros((counted.steps, len(self._handlers) + 1))
        for line in lines:
            steps = (np.array(line.timestamps_ms, np.int64) - first_ms) // counted.step_ms
            cpu_ns[steps, self._column_of(line.labels)] += line.values
        both = np.stack((cpu_ns[:, :-1], self._sides[1].steps.calls), axis=2)[:, is_chosen]
        instances = {tuple(pair for pair in line.labels if pair[0] in INSTANCE_LABELS) for line in lines}
        return WorkSpread(both.sum(axis=1), both.sum(axis=0), len(instances) / max(1, counted.instances))

    def _stacks(self, handler: Handler, measure: Measure) -> Sequence[WeightedStacks]:
        if (key := (handler, measure, self._outside_service)) not in self._cached_stacks:
            stacks = compared_stacks(*self._profiles(handler, self._stack_type(measure)))
            is_cpu = measure is Measure.CPU
            self._cached_stacks[key] = [side.without_profiler() for side in stacks] if is_cpu else stacks
        return self._cached_stacks[key]

    def _paths(self, handler: Handler, measure: Measure) -> Sequence[PathValues]:
        if (key := (handler, measure, self._outside_service)) not in self._cached_paths:
            self._cached_paths[key] = list(map(path_values, self._stacks(handler, measure)))
        return self._cached_paths[key]

    def _states(self, handler: Handler) -> Sequence[StateTimes]:
        return list(map(state_times, *self._profiles(handler, THREAD_STATES), strict=True))

    def _profiles(self, handler: Handler, kind: ProfileType | None) -> tuple[list[StackProfile], list[float]]:
        """Return a handler's profile of one type and its number of calls, at least 1, for both sides."""
        matchers, is_chosen = self._selecting(handler)
        selections = (replace(sel, matchers=(*sel.matchers, *matchers), profile_type=kind) for sel in self._selections)
        profiles = [self._log.value(self._calls.stacks(sel)) for sel in selections]
        return profiles, [max(1.0, side.calls[is_chosen].sum()) for side in self._sides]


def runs_by_script(querier: Querier, log: QueryLog, sel: Selection) -> Runs:
    """Read the runs that ended in a selection."""
    summaries = defaultdict(list)
    for run in read_runs(ProcessStateReader(querier, log.value), sel):
        summaries[Handler(LABEL_TASK, run.script)].append(run.summary)
    return summaries


def _active_ms(counted: CountedCalls) -> int:
    """Return the time from the first to the last step with CPU time, of which there must be one."""
    steps = np.flatnonzero(sum(line.cost for line in counted.series if line.cost is not None))
    return int(counted.edges_ms[steps[-1] + 1] - counted.edges_ms[steps[0]])


def _with_function(sel: Selection, function: str) -> Selection:
    return replace(sel, choice=SampleFilter(frame_filter=FrameFilter((function,))))


def _length(sel: Selection) -> int:
    return sel.end_ms - sel.start_ms + 1
