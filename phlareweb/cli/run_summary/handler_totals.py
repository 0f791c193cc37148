"""The measured totals of each route, task and run, and their differences between two runs.

Lines are compared by their share of the whole program. A small route can multiply its cost unseen there, and no line
shows a number of queries or failures.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from phlareweb.agent.schemas import GARBAGE_COLLECTION, RUN_KIND, STREAM_KIND
from phlareweb.cli.run_summary import program_costs as names
from phlareweb.cli.run_summary.program_costs import HandlerLabels, ProgramCosts
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind
from phlareweb.common.line_costs.costs import CostKind
from phlareweb.common.line_costs.wait_reasons import GIL, RUNNABLE

#: Every import of a module that is not loaded yet passes through this function.
_IMPORT: Final = "_find_and_load"
#: By kind, the smallest change: as a factor, per call, and in all calls together. Times are in nanoseconds.
_SMALLEST: Final = {
    MeasureKind.OUTCOME: (2.0, 0.25, 0.0),
    MeasureKind.COUNT: (1.25, 2.0, 0.0),
    MeasureKind.CPU: (4.0, 0.0, 100e6),
    MeasureKind.DURATION: (4.0, 10e6, 100e6),
    MeasureKind.WAIT: (4.0, 10e6, 100e6),
}
#: The time held back is sampled, and may be off by this fraction.
_HELD_BACK_ERROR: Final = 0.5
_SUMS: Final = {
    Measure.QUERIES: names.QUERIES,
    Measure.OUTGOING_CALLS: names.REQUESTS,
    Measure.SQL_TIME: names.SQL,
    Measure.OUTGOING_TIME: names.OUTGOING,
}


class HandlerTotals(NamedTuple):
    """All calls of one route, task or run."""

    calls: int
    totals: Mapping[Measure, int]  #: only the measures that say something about its kind of call
    incidental_cpu_ns: int  #: of imports and garbage collection, which hit one call or another by chance
    held_back_ns: int  #: waiting for a core or the GIL

    def mean(self, measure: Measure) -> float:
        """Return a measure per call."""
        return self.totals[measure] / self.calls

    def own_mean(self, measure: Measure) -> float:
        """Return a measure per call, without the incidental time and the time held back."""
        total: float = self.totals[measure]
        match MEASURE_TABLE[measure].kind:
            case MeasureKind.CPU:
                total -= self.incidental_cpu_ns
            case MeasureKind.DURATION:
                total -= self.incidental_cpu_ns + self.held_back_ns
        return max(total, 0.0) / self.calls

    @property
    def waiting_ns(self) -> float:
        """The duration of a call that no other measure accounts for, or 0 if the duration is not compared."""
        parts_ns = sum(self.totals.get(part, 0) for part in (Measure.CPU, Measure.SQL_TIME, Measure.OUTGOING_TIME))
        return max(self.totals.get(Measure.DURATION, 0) - parts_ns - self.held_back_ns, 0) / self.calls


class HandlerDifference(NamedTuple):
    """A cost per call that has clearly changed."""

    title: str
    measure: Measure
    mean: float
    baseline_mean: float
    calls: int
    is_waiting: bool = False  #: the means are only the part :attr:`HandlerTotals.waiting_ns` of the duration


def handler_totals(program: ProgramCosts) -> dict[str, HandlerTotals]:
    """Return the totals of all counted calls, by their title."""
    counted = (handler for handler, calls in program.calls.items() if calls.durations.calls)
    return {handler.title: _totals(program, handler) for handler in counted}


def handler_differences(
    handlers: Mapping[str, HandlerTotals], baseline: Mapping[str, HandlerTotals]
) -> Iterator[HandlerDifference]:
    """Yield the counts of each handler that have changed, and the first of its times that has."""
    for title in sorted(handlers.keys() & baseline.keys()):
        now, before = handlers[title], baseline[title]
        changed = [measure for measure in Measure if _has_changed(measure, now, before)]
        counts = [name for name in changed if MEASURE_TABLE[name].kind in (MeasureKind.OUTCOME, MeasureKind.COUNT)]
        for measure in (*counts, *[measure for measure in changed if measure not in counts][:1]):
            yield HandlerDifference(title, measure, now.mean(measure), before.mean(measure), now.calls)
        if changed == counts and _waits_differently(now, before):
            yield HandlerDifference(title, Measure.DURATION, now.waiting_ns, before.waiting_ns, now.calls, True)


def _waits_differently(now: HandlerTotals, before: HandlerTotals) -> bool:
    factor, least, least_total = _SMALLEST[MeasureKind.WAIT]
    error_ns = _HELD_BACK_ERROR * max(side.held_back_ns / side.calls for side in (now, before))
    smaller, larger = sorted((now.waiting_ns, before.waiting_ns))
    return larger - error_ns >= max(factor * smaller, smaller + max(least, least_total / min(now.calls, before.calls)))


def _has_changed(measure: Measure, now: HandlerTotals, before: HandlerTotals) -> bool:
    if measure not in now.totals or measure not in before.totals:
        return False
    factor, least, least_total = _SMALLEST[MEASURE_TABLE[measure].kind]
    least = max(least, least_total / min(now.calls, before.calls))
    low, high = sorted((now, before), key=lambda side: side.mean(measure))
    pairs = (low.mean(measure), high.mean(measure)), (low.own_mean(measure), high.own_mean(measure))
    return all(larger >= max(factor * smaller, smaller + least) for smaller, larger in pairs)


def _totals(program: ProgramCosts, handler: HandlerLabels) -> HandlerTotals:
    calls, groups = program.calls[handler], program.samples_of(handler)

    def total(name: str) -> int:
        return round(sum(cost.value for group in groups for cost in group.sums.costs(name, CostKind.OTHER)))

    cpu_ns = total(names.CPU) + sum(group.between_ns for group in groups)
    totals = {measure: total(name) for measure, name in _SUMS.items()}
    if calls.kind == STREAM_KIND[1]:  # its costs depend on how long its client stays
        totals = {Measure.FAILURES: calls.failures}
    elif calls.kind != RUN_KIND[1]:  # a run has these as its own totals
        totals |= {Measure.FAILURES: calls.failures, Measure.CPU: cpu_ns, Measure.DURATION: calls.duration_ns}
    incidental_ns = sum(
        busy_ns
        for group in groups
        for (stack, _), (_, busy_ns) in group.stacks.items()
        if stack[:1] == (GARBAGE_COLLECTION,) or any(function == _IMPORT for function, _, _ in stack)
    )
    runnable_ns, gil_ns = (
        sum(times[state] for group in groups for times in group.states.values()) for state in (RUNNABLE, GIL)
    )
    return HandlerTotals(calls.durations.calls, totals, incidental_ns, max(runnable_ns - cpu_ns, 0) + gil_ns)
