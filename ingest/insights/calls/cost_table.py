"""Sums time series of calls into one row per route or task."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

import numpy as np

from ingest.insights.calls.notes import total_cost, uncovered_steps
from ingest.insights.calls.series import CallSeries, CountedCalls
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.calls.rows import HandlerCost
from phlareweb.common.calls.summary import CallSummary, MeasuredTotal
from phlareweb.common.time_units import MS_PER_SECOND


def cost_rows(counted: CountedCalls, period: tuple[int, int]) -> tuple[HandlerCost, ...]:
    """Return a row for each handler, most CPU time first. Rates are averages over ``period``."""
    lengths_ms = np.diff([period[0], *counted.edges_ms[1:-1].clip(*period), period[1]])
    # A process that counts no calls may have run any handler, even in a step in which that one was not sampled.
    is_whole = ~uncovered_steps(counted.series, counted.steps)
    seconds = lengths_ms[is_whole].sum() / MS_PER_SECOND
    rows = [
        HandlerCost(
            *handler,
            per_second=float(sum(line.totals.calls[is_whole].sum() for line in series) / seconds) if seconds else None,
            per_call=summary_of(series),
            cpu_ns=total_cost(series),
        )
        for handler, series in by_handler(counted.series).items()
        if handler is not None
    ]
    return tuple(sorted(rows, key=lambda row: (-row.cpu_ns, -row.per_call.calls, row.label, row.name)))


def with_zeros(counted: CountedCalls) -> CountedCalls:
    """Fill in zeros for the exact measures that a process did not send, provided that another process sent them.

    A profiler that times calls also counts their operations, but it sends no profile whose total is zero.
    """
    sent = {measure for line in counted.series for measure in line.totals.measures}
    exact = {measure: MEASURE_TABLE[measure] for measure in sent - {Measure.CPU}}
    zeros = {
        measure: np.zeros(counted.steps) for measure, info in exact.items() if not (info.base_type or info.is_optional)
    }
    series = (
        replace(line, totals=replace(line.totals, measures={**zeros, **line.totals.measures}))
        if Measure.DURATION in line.totals.measures
        else line
        for line in counted.series
    )
    return replace(counted, series=tuple(series))


def by_route(counted: CountedCalls) -> CountedCalls:
    """Give all methods and variants of a route the same handler."""
    series = (
        replace(line, handler=line.handler and Handler(line.handler.label, line.handler.name))
        for line in counted.series
    )
    return replace(counted, series=tuple(series))


def summary_of(series: Sequence[CallSeries]) -> CallSummary:
    """Sum some series over the steps that their call counts cover."""
    summary = CallSummary(0.0)
    for line in series:
        totals, covered = line.totals, line.covered
        measures = {
            measure: MeasuredTotal(float(total @ covered), float(totals.measured_calls(measure) @ covered))
            for measure, total in totals.measures.items()
        }
        summary += CallSummary(float(totals.calls @ covered), measures)
    return summary


def by_handler(series: Iterable[CallSeries]) -> dict[Handler | None, list[CallSeries]]:
    """Group series by their handler."""
    groups: dict[Handler | None, list[CallSeries]] = {}
    for line in series:
        groups.setdefault(line.handler, []).append(line)
    return groups
