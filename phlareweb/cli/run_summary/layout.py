"""Words a saved run, a comparison, and one function or line. Names are not escaped."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

from phlareweb.cli.run_summary.call_tree import call_tree
from phlareweb.cli.run_summary.comparison import Comparison, LineChange, RunLine, RunVerdict, TimeKind
from phlareweb.cli.run_summary.handler_totals import HandlerDifference
from phlareweb.cli.run_summary.line_paths import line_paths
from phlareweb.cli.run_summary.memory_changes import MemoryComparison, MemoryLine
from phlareweb.cli.run_summary.neighbours import Neighbours
from phlareweb.cli.run_summary.parallel_rows import is_mostly_parallel, parallel_row
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.source_edits import place_of, text_of
from phlareweb.cli.run_summary.tables import Table
from phlareweb.common.calls.measures import MEASURE_TABLE, MeasureKind
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import RowText
from phlareweb.common.text.units import counted, quantity

TREE_ROWS: Final = 12
#: A longer source text is cut in a tree, where it shares its line.
_MAX_TEXT_CHARS: Final = 70
_MAX_NEIGHBOURS: Final = 10
_MAX_HANDLER_ROWS: Final = 10
_KIND_NAMES: Final = {TimeKind.CPU: "CPU", TimeKind.WAIT: "waiting or SQL"}


def report_lines(run: SavedRun) -> list[str]:
    """Return the tables of a run, or nothing if it has no samples. A large program begins with a tree."""
    lines = []
    for table in run.summary.tables:
        lines += [f"phlare: {table.title}", *(line for row in table.rows for line in row.lines())]
    if run.has_tree and (tree := list(_tree_lines(run))):
        lines[1:1] = ["Lines with all that they call:", *tree, "Innermost lines:"]
    return lines + run.summary.notes


def comparison_lines(comparison: Comparison) -> list[str]:
    """Return the lines of a comparison: any reasons why the runs are not comparable, then the changes."""
    lines = [f"phlare: {note}" for note in _obstacle_notes(comparison)]
    for table in comparison_tables(comparison):
        lines += [f"phlare: {table.title}", *(line for row in table.rows for line in row.lines())]
    return lines + _result_notes(comparison)


def comparison_tables(comparison: Comparison) -> list[Table]:
    """Return the totals with the lines that have changed, and the changes of calls and of the memory."""
    run, baseline = comparison.run, comparison.baseline
    duration, cpu = _was(run.duration_ns, baseline.duration_ns), _was(run.cpu_ns, baseline.cpu_ns)
    sizes = [abs(change.time_ns - change.baseline_ns) for change in comparison.changes]
    tables = [
        Table(
            f"{run.title} took {duration}, with {cpu} of CPU time",
            [_change_row(comparison, change) for change in comparison.changes],
            [size / sum(sizes) for size in sizes],
        )
    ]
    if comparison.handlers:
        tables.append(_handler_table(comparison.handlers))
    if (memory := comparison.memory) is not None and (memory.has_lines or memory.has_changed):
        tables.append(_memory_table(comparison, memory))
    return tables


def comparison_notes(comparison: Comparison) -> list[str]:
    """Return what the reader must know beside the tables."""
    return _obstacle_notes(comparison) + _result_notes(comparison)


def _obstacle_notes(comparison: Comparison) -> list[str]:
    return [f"Not comparable: {clause}." for clause in comparison.obstacles]


def _result_notes(comparison: Comparison) -> list[str]:
    notes = []
    if comparison.run.has_failed and comparison.baseline.has_failed:
        notes.append("Both runs have failed, so they may have done different work.")
    if totals := " and the ".join(comparison.unexplained):
        lines = "these lines explain less than half of that" if comparison.changes else "no line explains that"
        notes.append(f"The {totals} changed, but {lines}.")
    if comparison.was_busy:
        notes.append("The machine was busy. The durations include waiting for a core, and the lines do not.")
    if comparison.verdict is RunVerdict.EQUAL:
        repeat = f"or repeat them in turn{' on an idle machine' * comparison.was_busy} and compare the totals"
        notes.append("No clear change: nothing differs by more than sampling and the machine's speed can explain.")
        notes.append(f"For a surer answer, give both runs more work, {repeat}.")
    if comparison.obstacles:
        notes.append("Unsure: other conditions can cause or hide a change. Save the baseline again.")
    return notes


def _handler_table(differences: Sequence[HandlerDifference]) -> Table:
    def row(difference: HandlerDifference) -> RowText:
        info = MEASURE_TABLE[difference.measure]
        now, before, change = (
            _mean(info.kind, value)
            for value in (difference.mean, difference.baseline_mean, abs(difference.mean - difference.baseline_mean))
        )
        suffix = " waiting" if difference.is_waiting else info.suffix
        figure = f"{'+' if difference.mean > difference.baseline_mean else '-'}{change}{suffix}"
        return RowText(figure, difference.title, f"{now}, was {before}, in {counted(difference.calls, 'call')}", "", [])

    ranked = sorted(differences, key=lambda change: -abs(math.log((change.mean + 1) / (change.baseline_mean + 1))))
    more = f" (the first {_MAX_HANDLER_ROWS} of {len(ranked)})" if ranked[_MAX_HANDLER_ROWS:] else ""
    rows = list(map(row, ranked[:_MAX_HANDLER_ROWS]))
    return Table(f"Changes per call{more}", rows, [0.0] * len(rows))


def _memory_table(comparison: Comparison, memory: MemoryComparison) -> Table:
    def row(line: MemoryLine) -> RowText:
        difference = line.size_bytes - line.baseline_bytes
        return RowText(
            f"{'+' if difference > 0 else '-'}{quantity(abs(difference), 'bytes')}",
            place_of(line.site) + " in the baseline" * line.is_in_baseline,
            f"{quantity(line.size_bytes, 'bytes')}, was {quantity(line.baseline_bytes, 'bytes')}",
            text_of(comparison.baseline if line.is_in_baseline else comparison.run, line.site),
            [],
        )

    sizes = [abs(line.size_bytes - line.baseline_bytes) for line in memory.lines]
    peaks = _was(memory.peak_bytes, memory.baseline_bytes, "bytes")
    title = f"Peak memory: {peaks}" if memory.has_lines else f"Peak resident memory: {peaks}. --memory shows the lines."
    return Table(title, list(map(row, memory.lines)), [size / sum(sizes) for size in sizes])


def _mean(kind: MeasureKind, value: float) -> str:
    if kind is MeasureKind.OUTCOME:
        return f"{100 * value:.0f} %"
    return f"{round(value, 1):.10g}" if kind is MeasureKind.COUNT else _time(round(value))


def neighbour_lines(run: SavedRun, found: Neighbours) -> list[str]:
    """Return the time of a function or line, with its callers, its own lines and its callees."""
    share = _percent(found.duration_ns, run.stacks_duration_ns)
    figures = f"{_time(found.duration_ns)} ({share} of {run.title})", _cpu(found.cpu_ns)
    lines = [f"{found.name}: {', '.join(filter(None, figures))}"]
    for title, sites in (("Called from", found.callers), ("Lines", found.lines), ("Calls", found.callees)):
        if sites:
            lines.append(f"{title}:")
        for site, (duration_ns, cpu_ns) in list(sites.items())[:_MAX_NEIGHBOURS]:
            parts = run.expressions.get((site.file, site.line), ()) if sites is found.lines else ()
            details = [f"{100 * share:3.0f} % {text}" for text, share in parts]
            lines += _site_row(site, duration_ns, cpu_ns, text_of(run, site), details).lines()
        if (hidden := len(sites) - _MAX_NEIGHBOURS) > 0:
            lines.append(f"  and {hidden} smaller")
    return lines


def caller_detail(caller: CallSite, time_ns: int) -> str:
    """Word a caller's part of a row."""
    return f"{_time(time_ns)} called from {place_of(caller)}"


def library_detail(line: CallSite, cpu_ns: int, text: str) -> str:
    """Word a library's line, with the path under which an editor opens it."""
    return f"{_cpu(cpu_ns)} at {line.file}:{line.line}{inline_source(text)}"


def inline_source(text: str) -> str:
    """Word source text that follows its place on the same line."""
    return f" | {text[:_MAX_TEXT_CHARS]}{'…' * (len(text) > _MAX_TEXT_CHARS)}" if text else ""


def _site_row(site: CallSite, duration_ns: int, cpu_ns: int, text: str, details: list[str]) -> RowText:
    if is_mostly_parallel(duration_ns, cpu_ns):
        return parallel_row(RowText("", place_of(site), "", text, details), duration_ns, cpu_ns)
    return RowText(_time(duration_ns), place_of(site), _cpu(cpu_ns), text, details)


def _tree_lines(run: SavedRun) -> Iterator[str]:
    for depth, line, time_ns in call_tree(line_paths(run.stacks, run.own_code).duration, TREE_ROWS):
        source = inline_source(text_of(run, line))
        yield f"{_percent(time_ns, run.duration_ns):>6} {_time(time_ns):>7} {'  ' * depth}{place_of(line)}{source}"


def _change_row(comparison: Comparison, change: LineChange) -> RowText:
    def place(line: RunLine) -> str:
        return place_of(line.site) + " in the baseline" * line.is_in_baseline

    difference = change.time_ns - change.baseline_ns
    now, before = (_time(time_ns) if time_ns else "no samples" for time_ns in (change.time_ns, change.baseline_ns))
    edit = ", removed or edited" if change.line.is_in_baseline else ", new or edited"
    return RowText(
        f"{'+' if difference > 0 else '-'}{_time(abs(difference))}",
        place(change.line),
        f"{_KIND_NAMES[change.kind]} {now}, was {before}{edit * change.is_edited}",
        text_of(comparison.baseline if change.line.is_in_baseline else comparison.run, change.line.site),
        [] if change.inner is None else [f"much of it in {place(change.inner)}"],
    )


def _cpu(cpu_ns: int) -> str:
    return f"CPU {_time(cpu_ns)}" if cpu_ns else ""


def _was(now: int, before: int, unit: str = "nanoseconds") -> str:
    change = f", {round(100 * (now / before - 1)):+d} %" if before else ""
    return f"{quantity(now, unit)} (was {quantity(before, unit)}{change})"


def _percent(part: int, whole: int) -> str:
    return f"{100 * part / (whole or 1):.0f} %"


def _time(time_ns: int) -> str:
    return quantity(time_ns, "nanoseconds")
