"""Reads the costs that the tables of lines show."""

from dataclasses import replace
from typing import Final

import numpy as np

from ingest.insights.calls.sample_counts import SAMPLE_COUNTS
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.stack_costs import bucket_bounds, stack_costs
from ingest.profiles.calls import LABEL_ROUTE
from ingest.profiles.sample_filter import ExemplarKind, SampleFilter
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.thread_states import state_times
from ingest.querier.observations import PROCESS_LABELS
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.line_costs.breakdown import (
    extrapolated,
    sampled_sql,
    split_duration,
    weighted_wall,
)
from phlareweb.common.line_costs.call_costs import CallBreakdown, CallCosts
from phlareweb.common.line_costs.costs import MAX_SAMPLE_NS, CostKind, StackCost, with_sample_counts
from phlareweb.common.line_costs.wait_reasons import state_fractions
from phlareweb.common.profiles.call_types import (
    CALL_DURATION,
    CALLS,
    CPU_TIME,
    MEANWHILE,
    OUTGOING_CALLS,
    OUTGOING_DURATION,
    OUTGOING_ERRORS,
    QUERIES,
    QUERY_DURATION,
    SAMPLED_CALLS,
    SAMPLED_CPU,
    SAMPLED_WALL,
    THREAD_STATES,
    WALL_TIME,
)
from phlareweb.common.profiles.profile_type import ProfileType

_EXEMPLAR_STEPS: Final = 1000
_COST_KINDS: Final = {CPU_TIME: CostKind.CPU, WALL_TIME: CostKind.WAIT}
#: With this many samples in all, even the smallest row of a table has enough, so their numbers are not read.
_PLENTY_OF_SAMPLES: Final = 2000
_OUTGOING_TYPES: Final = {
    CostKind.OUTGOING_CALLS: OUTGOING_CALLS,
    CostKind.OUTGOING_TIME: OUTGOING_DURATION,
    CostKind.OUTGOING_ERRORS: OUTGOING_ERRORS,
}


def read_breakdown(reader: PageReader, sel: Selection, stats: CallSummary, has_outgoing: bool = False) -> CallBreakdown:
    """Split the mean duration of all selected calls, whose totals are ``stats``.

    ``has_outgoing`` says that there may be outgoing calls although ``stats`` has none.
    """
    calls, duration_ns = round(stats.calls), stats.total(Measure.DURATION)
    if reader.log.result(None).sources.resolution_ms:  # roll-ups have counted calls whose stacks are deleted
        calls, duration_ns = (int(reader.stacks(sel, kind).node_self.sum()) for kind in (CALLS, CALL_DURATION))
    if not calls:
        return CallBreakdown(0, [])
    wall = stack_costs(reader.call_stacks(sel, WALL_TIME), CostKind.WAIT, calls)
    cpu = stack_costs(reader.call_stacks(sel, CPU_TIME), CostKind.CPU, calls)
    wall_counts, cpu_counts = (_read_counts(reader, sel, kind, duration_ns) for kind in (WALL_TIME, CPU_TIME))
    wall = weighted_wall(duration_ns / calls, wall, wall_counts, calls)
    cpu = _with_counts(cpu, cpu_counts, CPU_TIME, calls)
    sql, queries = read_queries(reader, sel, calls) if stats.total(Measure.QUERIES) else ([], [])
    outgoing = [
        cost
        for kind, profile_type in _OUTGOING_TYPES.items()
        if has_outgoing or stats.total(Measure.OUTGOING_CALLS)
        for cost in stack_costs(reader.call_stacks(sel, profile_type), kind, calls)
    ]
    states = state_fractions(state_times(reader.stacks(sel, THREAD_STATES)))
    # Only runs have this profile. They have no route, and their samples have no counts.
    may_be_run = not wall_counts and all(matcher.name != LABEL_ROUTE or matcher.matches("") for matcher in sel.matchers)
    meanwhile = stack_costs(reader.stacks(sel, MEANWHILE), CostKind.MEANWHILE, calls) if may_be_run else []
    return CallCosts(wall, cpu, sql, queries, outgoing, states, meanwhile).breakdown(calls, duration_ns / calls)


def _read_counts(reader: PageReader, sel: Selection, kind: ProfileType, total_ns: float) -> list[StackCost] | None:
    """Return the numbers of samples behind a table of ``total_ns``, or None if they do not matter."""
    if kind not in SAMPLE_COUNTS or total_ns >= _PLENTY_OF_SAMPLES * MAX_SAMPLE_NS[_COST_KINDS[kind]]:
        return None
    return stack_costs(reader.stacks(sel, SAMPLE_COUNTS[kind]), CostKind.OTHER)


def _with_counts(
    costs: list[StackCost], counts: list[StackCost] | None, kind: ProfileType, divisor: float
) -> list[StackCost]:
    """Set the weight of one sample on each cost. The costs have been divided by ``divisor``."""
    return costs if counts is None or not costs else with_sample_counts(costs, counts, _COST_KINDS[kind], divisor)


def read_exemplars(reader: PageReader, sel: Selection, least_ns: float, most_calls: int | None) -> CallBreakdown:
    """Split the mean duration of the selected exemplar calls, from the bucket of ``least_ns`` upwards.

    If there are more than ``most_calls``, because many calls last about as long, only the longest count.
    """

    def read(kind: ProfileType) -> StackProfile:
        profile = reader.stacks(sel, kind)
        return replace(profile, node_self=np.where(bucket_bounds(profile.symbols) >= least_ns, profile.node_self, 0))

    calls = int(read(SAMPLED_CALLS).node_self.sum())
    if most_calls is not None and calls > most_calls and (spans := _longest_spans(reader, sel)[:most_calls]):
        sel = replace(sel, choice=SampleFilter(spans=spans))
        calls = int(read(SAMPLED_CALLS).node_self.sum())
    if not calls:
        return CallBreakdown(0, [])
    wall, cpu = (
        _with_counts(stack_costs(read(sampled), kind, calls), [], clock, calls)
        for sampled, kind, clock in ((SAMPLED_WALL, CostKind.WAIT, WALL_TIME), (SAMPLED_CPU, CostKind.CPU, CPU_TIME))
    )
    wall = extrapolated(wall, calls)
    return CallBreakdown(calls, split_duration(sum(cost.value for cost in wall), wall, cpu, sampled_sql(wall)))


def _longest_spans(reader: PageReader, sel: Selection) -> tuple[int, ...]:
    """Return the id of the longest exemplar call of each step and process, the longest first."""
    step_ms = (sel.end_ms - sel.start_ms) // _EXEMPLAR_STEPS + 1
    # A point covers the step that ends at it.
    steps = replace(sel, profile_type=SAMPLED_WALL, start_ms=sel.end_ms - (_EXEMPLAR_STEPS - 1) * step_ms)
    series = reader.querier.select_series(steps, step_ms, PROCESS_LABELS, None, False, ExemplarKind.SPAN)
    exemplars = (exemplar for line in reader.log.value(series) for exemplar in line.exemplars or () if exemplar)
    return tuple(exemplar.span for exemplar in sorted(exemplars, key=lambda exemplar: -exemplar.value) if exemplar.span)


def read_queries(reader: PageReader, sel: Selection, calls: int = 1) -> tuple[list[StackCost], list[StackCost]]:
    """Return the durations and the numbers of the SQL queries, divided by ``calls``."""
    durations = stack_costs(reader.call_stacks(sel, QUERY_DURATION), CostKind.SQL, calls)
    return durations, stack_costs(reader.call_stacks(sel, QUERIES), CostKind.QUERIES, calls)


def read_shares(reader: PageReader, sel: Selection, kind: ProfileType) -> list[StackCost]:
    """Return the costs of any profile type as fractions of its total."""
    profile = reader.stacks(sel, kind)
    total = float(profile.node_self.sum())
    costs = stack_costs(profile, CostKind.CPU if kind.is_cpu_time else CostKind.OTHER, total)
    return _with_counts(costs, _read_counts(reader, sel, kind, total), kind, total)


def read_heap(reader: PageReader, sel: Selection, kind: ProfileType, at_ms: int) -> list[StackCost]:
    """Return the memory that was in use at one time."""
    instant = replace(sel, start_ms=at_ms, end_ms=at_ms, over_duration=True)
    return stack_costs(reader.stacks(instant, kind), CostKind.OTHER)
