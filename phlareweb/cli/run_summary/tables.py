"""Builds the tables of the summary, by the rules of ``phlare lines``."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from phlareweb.agent.schemas import NO_ROUTE, NOTEBOOK_TASK, RUN_KIND, STREAM_KIND
from phlareweb.cli.run_summary import program_costs as names
from phlareweb.cli.run_summary.handler_rows import handler_rows
from phlareweb.cli.run_summary.line_paths import line_paths
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.parallel_rows import is_mostly_parallel, parallel_row
from phlareweb.cli.run_summary.program_costs import (
    HandlerCalls,
    HandlerLabels,
    HandlerSamples,
    PeakMemory,
    ProgramCosts,
)
from phlareweb.cli.run_summary.stack_sums import Quota, StackSums
from phlareweb.cli.run_summary.stack_times import StackTime, stack_times
from phlareweb.common.line_costs.breakdown import NOT_SAMPLED, weighted_wall
from phlareweb.common.line_costs.call_costs import CallCosts
from phlareweb.common.line_costs.costs import MIN_SAMPLES, CostKind, StackCost, mean_sample_value, with_sample_counts
from phlareweb.common.line_costs.row_documents import share_document, size_document, time_document
from phlareweb.common.line_costs.rows import LineRow, SourceTexts, has_own_code, paired_rows
from phlareweb.common.line_costs.wait_reasons import state_fractions
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite
from phlareweb.common.text.service_lines import (
    BY_HANDLER,
    OUTSIDE_CALLS,
    RowText,
    call_figures,
    share_row,
    size_row,
    time_row,
)
from phlareweb.common.text.units import counted, quantity

_OUTGOING_VALUES: Final = {
    CostKind.OUTGOING_CALLS: names.REQUESTS,
    CostKind.OUTGOING_TIME: names.OUTGOING,
    CostKind.OUTGOING_ERRORS: names.ERRORS,
}
#: Beside calls, the work outside them gets a table if it has this share of the CPU time, as on a service's page.
_MIN_OUTSIDE_SHARE: Final = 0.5
#: It also needs about ten samples. Beside a notebook's cell that only waits, any CPU time has that share.
_MIN_OUTSIDE_NS: Final = 100_000_000


class SummarySize(NamedTuple):
    """How much a summary shows."""

    handlers: int
    rows: int  #: of the only route or task
    rows_of_several: int


class Table(NamedTuple):
    """The rows of one route, task or run, or of the memory."""

    title: str
    rows: list[RowText]
    shares: list[float]  #: each row's fraction of the whole
    sites: Sequence[CallSite] = ()  #: the line of each row
    handler: HandlerLabels | None = None


class Summary(NamedTuple):
    """All tables of a program."""

    tables: list[Table]
    notes: list[str]


def summarize(program: ProgramCosts, sources: SourceTexts, size: SummarySize) -> Summary:
    """Return the tables of the busiest routes and tasks, of the work outside them, and of the peak memory."""
    counted_handlers = (handler for handler, calls in program.calls.items() if calls.durations.calls)
    handlers = sorted(counted_handlers, key=lambda handler: _rank(program.calls[handler]))
    builder = _TableBuilder(sources, size.rows if len(handlers) <= 1 else size.rows_of_several)
    tables: list[Table] = []
    for handler in handlers[: size.handlers]:
        calls, groups = program.calls[handler], program.samples_of(handler)
        # The cells of a notebook are the program, also beside the run of the command that executes them.
        is_whole_program = (not tables and calls.kind == RUN_KIND[1]) or handler.task == NOTEBOOK_TASK
        of_handler = builder._replace(max_rows=size.rows) if is_whole_program else builder
        tables.append(of_handler.of_calls(handler, calls, groups))
        if handler.route == NO_ROUTE[1] and not (handler.variant or handler.task):
            tables += builder.of_handlers(handler, calls, groups, program.own_code)
    if outside := _outside_cpu(program):
        tables.append(_TableBuilder(sources, size.rows_of_several if handlers else size.rows).of_cpu_time(outside))
    if program.peak.total_bytes:
        tables.append(builder.of_memory(program.peak, program.own_code._replace(packages=program.peak.packages)))
    notes = []
    if hidden := len(handlers[size.handlers :]):
        notes.append(f"Routes and tasks with less time: {hidden}.")
    if any(row.figure.startswith("~") for table in tables for row in table.rows):
        notes.append("~ marks a figure that rests on fewer than ten samples, and may be far off.")
    return Summary(tables, notes)


def program_times(program: ProgramCosts) -> tuple[list[HandlerLabels], list[StackTime]]:
    """Return the runs of a program or else its routes and tasks, and all of its time by stack.

    The stacks of each of several handlers begin with a frame that names it.
    """
    handlers = [
        handler
        for handler, calls in program.calls.items()
        if calls.durations.calls and (calls.kind == RUN_KIND[1] or not program.has_run)
    ]
    by_call, times = program.samples_by_call(), []
    for handler in handlers:
        groups = by_call.get(handler, [])
        in_tasks = [group for group in program.samples_of(handler) if group not in groups]  # they count for themselves
        duration_ns = max(
            program.calls[handler].duration_ns - round(_total(_costs(in_tasks, names.WALL, CostKind.WAIT))), 0
        )
        costs = _call_costs(groups, duration_ns, 1)
        parts = costs.breakdown(1, duration_ns).costs
        root = ((handler.title, "", 0),) if len(handlers) > 1 else ()
        found = stack_times(parts, costs.cpu, (group.stacks for group in groups), program.own_code)
        times += [time._replace(stack=(*time.stack, *root)) for time in found]
    if not program.has_run:
        outside = by_call.get(None, [])
        cpu = _cpu_costs(outside, 1)
        times += stack_times(() if handlers else cpu, cpu, (group.stacks for group in outside), program.own_code)
    return handlers, times


def _rank(calls: HandlerCalls) -> tuple[bool, int]:
    """A stream lasts as long as its client stays, so its duration does not show how busy it is."""
    return calls.kind == STREAM_KIND[1], -calls.duration_ns


def _outside_cpu(program: ProgramCosts) -> list[StackCost]:
    """Return the CPU time outside calls if it is worth a table. A run has that time as its own."""
    if program.has_run:
        return []
    by_call = {handler: _cpu_costs(groups, 1) for handler, groups in program.samples_by_call().items()}
    outside = by_call.get(None, [])
    min_ns = max(_MIN_OUTSIDE_SHARE * sum(map(_total, by_call.values())), _MIN_OUTSIDE_NS if program.calls else 0)
    return outside if _total(outside) >= min_ns else []


class _TableBuilder(NamedTuple):
    sources: SourceTexts
    max_rows: int

    def of_calls(self, handler: HandlerLabels, calls: HandlerCalls, groups: Sequence[HandlerSamples]) -> Table:
        count = calls.durations.calls
        is_notebook = handler.task == NOTEBOOK_TASK  # the mean of different cells says little
        divisor = 1 if is_notebook else count
        costs, duration_ns = _call_costs(groups, calls.duration_ns, divisor), calls.duration_ns / divisor
        totals = f"{_time(duration_ns)}, with {_time(_total(costs.cpu))} of CPU time"
        if is_notebook:
            title = f"{counted(count, 'notebook cell')} took {totals}"
        elif calls.kind == RUN_KIND[1] and count == 1:
            title = f"{handler.title} took {totals}"
        else:
            figures = {
                "count": count,
                "duration_ns": duration_ns,
                "p95_ns": calls.durations.quantile(0.95),
                "failure_rate": calls.failures / count,
                "queries": _total(costs.queries) or None,
            }
            title = f"{handler.title}: {call_figures(figures, None)}"
        parts = costs.breakdown(divisor, duration_ns).costs
        table = self._table(title, parts, lambda row: _time_row(row, duration_ns))
        return table._replace(handler=handler)

    def of_handlers(
        self, handler: HandlerLabels, calls: HandlerCalls, groups: Sequence[HandlerSamples], own_code: OwnCode
    ) -> list[Table]:
        """Return the table of the functions that handle requests without a route, if there are several."""
        costs = _call_costs(groups, calls.duration_ns, 1)
        parts = costs.breakdown(1, calls.duration_ns).costs
        paths = line_paths(stack_times(parts, (), (group.stacks for group in groups), own_code), own_code).duration
        rows = handler_rows(paths, mean_sample_value(parts), self.sources)
        title = f"{handler.title}: {BY_HANDLER}"
        return [Table(title, [row for row, _ in rows], [share for _, share in rows])] if rows else []

    def of_cpu_time(self, costs: Sequence[StackCost]) -> Table:
        total_ns = _total(costs)
        shares = [cost.times(1 / total_ns) for cost in costs]
        title = f"{OUTSIDE_CALLS}: {_time(total_ns)} of CPU time"
        return self._table(title, shares, lambda row: share_row(share_document(row)))

    def of_memory(self, peak: PeakMemory, own_code: OwnCode) -> Table:
        sums = StackSums(Quota())
        for (stack, _), (size,) in peak.samples.items():
            sums.add(stack, {names.BYTES: size}, own_code.packages_of(stack))
        title = f"Peak memory of the largest process: {quantity(peak.total_bytes, 'bytes')}"
        return self._table(title, sums.costs(names.BYTES, CostKind.OTHER), lambda row: size_row(size_document(row)))

    def _table(self, title: str, costs: Sequence[StackCost], word: Callable[[LineRow], RowText]) -> Table:
        rows = paired_rows(costs, [], has_own_code(costs), lambda _costs: self.sources, max_rows=self.max_rows)
        # The start of a test runner must not hide the user's lines, so the remainders stay last.
        rows.sort(key=lambda row: (False, -_figure(row)) if row.now.site.file else (True, 0))
        whole = sum(row.now.total for row in rows) or 1
        shares = [max(row.now.total, 0) / whole for row in rows]
        return Table(title, list(map(word, rows)), shares, [row.now.site for row in rows])


def _figure(row: LineRow) -> float:
    return row.now.cpu if is_mostly_parallel(row.now.total, row.now.cpu) else row.now.total


def _time_row(row: LineRow, duration_ns: float) -> RowText:
    text, line = time_row(time_document(row), duration_ns), row.now
    if not is_mostly_parallel(line.total, line.cpu):
        return text
    variance = sum(cost.value * cost.sample_value for cost in line.costs if cost.kind is CostKind.CPU)
    return parallel_row(text, line.total, line.cpu, has_few_samples=line.cpu**2 < (MIN_SAMPLES - 0.5) * variance)


def _call_costs(groups: Sequence[HandlerSamples], duration_ns: int, calls: int) -> CallCosts:
    """The counterpart of ``line_queries.read_breakdown``. ``duration_ns`` is that of all calls."""
    wall, counts = _costs(groups, names.WALL, CostKind.WAIT, calls), _costs(groups, names.WALL_SAMPLES, CostKind.OTHER)
    states: defaultdict[CallSite, Counter[str]] = defaultdict(Counter)
    for group in groups:
        for frame, times in group.states.items():
            states[frame] += times
    return CallCosts(
        wall=weighted_wall(duration_ns / calls, wall, counts, calls),
        cpu=_cpu_costs(groups, calls),
        sql=_costs(groups, names.SQL, CostKind.SQL, calls),
        queries=_costs(groups, names.QUERIES, CostKind.QUERIES, calls),
        outgoing=[cost for kind, name in _OUTGOING_VALUES.items() for cost in _costs(groups, name, kind, calls)],
        states=state_fractions(states),
        meanwhile=_costs(groups, names.MEANWHILE, CostKind.MEANWHILE, calls),
    )


def _cpu_costs(groups: Sequence[HandlerSamples], calls: int) -> list[StackCost]:
    """Scale the weights of the samples to the measured CPU time, as ``cpu_estimate`` does on the server."""
    stored, surplus = (_costs(groups, name, CostKind.CPU, calls) for name in (names.CPU, names.SURPLUS))
    between_ns = sum(group.between_ns for group in groups) / calls
    unseen = [cost for cost in stored if cost.leaf == NOT_SAMPLED]
    sampled = [cost for cost in stored if cost.leaf != NOT_SAMPLED]
    if weight := _total(sampled) + _total(surplus):
        factor = (_total(sampled) + between_ns) / weight
        sampled = [cost.times(factor) for cost in (*sampled, *surplus) if factor]
    elif between_ns:
        unseen.append(StackCost(NO_SITE, NOT_SAMPLED, CostKind.CPU, between_ns))
    counts = _costs(groups, names.CPU_SAMPLES, CostKind.OTHER)
    return with_sample_counts([*sampled, *unseen], counts, CostKind.CPU, calls)


def _costs(groups: Sequence[HandlerSamples], name: str, kind: CostKind, calls: int = 1) -> list[StackCost]:
    return [cost for group in groups for cost in group.sums.costs(name, kind, calls)]


def _total(costs: Sequence[StackCost]) -> float:
    return sum(cost.value for cost in costs)


def _time(time_ns: float) -> str:
    return quantity(round(time_ns), "nanoseconds")
