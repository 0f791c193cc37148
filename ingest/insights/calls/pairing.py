"""Matches profiled costs with call counts, by process, handler and time step.

A cost per call is correct only if the cost and the count cover the same processes and the same time. Each series
therefore marks the steps that meet this condition.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.coverage import HandlerSteps, covered_by_metric, covered_by_profile
from ingest.insights.calls.kinds import CallKind, CallKinds
from ingest.insights.calls.series import CallSeries
from ingest.insights.calls.totals import CallTotals
from ingest.profiles.calls import LABEL_CALL_STATE, Handler
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import NS_PER_MS

#: The labels of a group of series, and its total in each step.
Line = tuple[Mapping[str, str], F64]


@dataclass(frozen=True, slots=True)
class ProcessLines:
    """The time series of one process."""

    steps: int
    cost_type: ProfileType  #: determines which steps have profiles
    lines: dict[ProfileType, list[tuple[Handler | None, Line]]]

    @property
    def costs(self) -> list[Line]:
        """The time series of ``cost_type``."""
        return [line for _, line in self.lines[self.cost_type]]

    def covered_by_profile(self, step_ms: int) -> Mask:
        """Return the steps in which the process's ``calls`` profiles cover its costs."""
        cost, calls, duration = map(self._by_handler, (self.cost_type, CALLS, CALL_DURATION))
        is_cpu = self.cost_type.is_cpu_time
        handlers = [
            HandlerSteps(cost[handler] > 0, cost[handler] * is_cpu, calls[handler], duration[handler])
            for handler in {*cost, *calls} - {None}
        ]
        return covered_by_profile(handlers, self.any_of(line > 0 for _, line in self.costs), step_ms * NS_PER_MS)

    def covered_by_metric(self) -> Mask:
        """Return the steps in which a counter covers the process's costs."""
        has_samples = self.any_of(line > 0 for _, line in self.costs)
        return covered_by_metric(has_samples, self.any_of(~np.isnan(line) for _, (_, line) in self.lines[CALLS]))

    def any_of(self, masks: Iterable[Mask]) -> Mask:
        """Return the steps that are set in any of ``masks``."""
        union = np.zeros(self.steps, np.bool_)
        for mask in masks:
            union |= mask
        return union

    def _by_handler(self, profile_type: ProfileType) -> dict[Handler | None, F64]:
        """Sum the lines, except those of running calls: they need no count yet, so they do not reveal a gap."""
        totals: dict[Handler | None, F64] = defaultdict(lambda: np.zeros(self.steps))
        for handler, (labels, line) in self.lines[profile_type]:
            if not labels.get(LABEL_CALL_STATE):
                totals[handler] += line
        return totals


@dataclass(frozen=True, slots=True)
class Pairing:
    """Joins the time series of call counts with the time series of costs."""

    cost_type: ProfileType
    process_labels: Sequence[str]  #: labels that both have
    #: Labels that only the costs have. A process's calls belong to one of their values while no other value has costs.
    cost_labels: Sequence[str]
    matchers: Sequence[Matcher]  #: applied after the join, so that coverage is judged by all lines of a process
    handler_of: Callable[[Mapping[str, str]], Handler | None]
    kinds: CallKinds

    def series(
        self, lines: Mapping[ProfileType, list[Line]], covered_of: Callable[[ProcessLines], Mask]
    ) -> tuple[CallSeries, ...]:
        """Return the series of all processes, ordered by process and handler."""
        processes: dict[Labels, ProcessLines] = {}
        for profile_type, of_type in lines.items():
            for labels, line in of_type:
                key = only(labels, self.process_labels)
                if key not in processes:
                    processes[key] = ProcessLines(len(line), self.cost_type, {read: [] for read in lines})
                processes[key].lines[profile_type].append((self.handler_of(labels), (labels, line)))
        every = [series for key, process in processes.items() for series in self._of(key, process, covered_of(process))]
        return tuple(sorted(every, key=lambda series: (series.process, series.handler or ())))

    def _of(self, key: Labels, process: ProcessLines, covered: Mask) -> Iterable[CallSeries]:
        variants = {only(labels, self.cost_labels) for labels, _ in process.costs} or {()}
        present = {
            variant: process.any_of(line > 0 for labels, line in process.costs if self._is_of(labels, variant))
            for variant in variants
        }
        is_mixed = np.sum(list(present.values()), axis=0) > 1
        for variant, has_costs in present.items():
            is_own = has_costs & ~is_mixed if len(variants) > 1 else np.ones_like(covered)
            for handler, (kind, totals, cost) in self._sums(process, variant, is_own).items():
                yield CallSeries(tuple(sorted(key + variant)), handler, kind, totals, cost, covered & is_own)

    def _sums(
        self, process: ProcessLines, variant: Labels, is_own: Mask
    ) -> dict[Handler | None, tuple[CallKind, CallTotals, F64 | None]]:
        measure_of = {
            profile_type: measure
            for measure, info in MEASURE_TABLE.items()
            for profile_type in (info.profile_type, info.backlog_type)
        } | ({self.cost_type: Measure.CPU} if self.cost_type.is_cpu_time else {})
        sent_types = {profile_type for profile_type, lines in process.lines.items() if lines}
        sent = {measure_of[profile_type] for profile_type in sent_types & measure_of.keys()}
        sent |= {measure for measure, info in MEASURE_TABLE.items() if info.base_type in sent_types}
        is_filtered, steps = bool(self.cost_labels or self.matchers), process.steps
        sums: dict[Handler | None, tuple[CallKind, CallTotals, F64 | None]] = {}
        for profile_type, lines in process.lines.items():
            for handler, (labels, line) in lines:
                if is_filtered and not self._belongs(
                    {**labels, **dict(variant)} if profile_type == CALLS else labels, variant
                ):
                    continue
                if handler not in sums:
                    zeros = CallTotals.zeros((steps,), sent)
                    sums[handler] = CallKind.ORDINARY, zeros, np.zeros(steps) if process.lines[self.cost_type] else None
                kind, totals, cost = sums[handler]
                if profile_type == CALLS:
                    totals.calls[:] += np.where(is_own & ~np.isnan(line), line, 0)
                    sums[handler] = kind or self.kinds.of(labels), totals, cost
                if profile_type == self.cost_type and cost is not None:
                    cost += line
                if profile_type in measure_of and not labels.get(LABEL_CALL_STATE):
                    totals.measures[measure_of[profile_type]][:] += line
                for measure, calls in totals.bases.items():
                    if MEASURE_TABLE[measure].base_type == profile_type:
                        calls += line
        return sums

    def _belongs(self, labels: Mapping[str, str], variant: Labels) -> bool:
        is_selected = all(matcher.matches(labels.get(matcher.name, "")) for matcher in self.matchers)
        return is_selected and self._is_of(labels, variant)

    def _is_of(self, labels: Mapping[str, str], variant: Labels) -> bool:
        return only(labels, self.cost_labels) == variant


def only(labels: Mapping[str, str], names: Sequence[str]) -> Labels:
    """Return those of the labels ``names`` that have a value."""
    return tuple([(name, labels[name]) for name in names if labels.get(name)])
