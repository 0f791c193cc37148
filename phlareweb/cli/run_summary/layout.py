"""Words a saved run, a comparison, and one function or line. Names are not escaped."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from phlareweb.cli.run_summary.call_tree import call_tree
from phlareweb.cli.run_summary.comparison import Comparison, LineChange, RunLine, TimeKind
from phlareweb.cli.run_summary.line_paths import line_paths
from phlareweb.cli.run_summary.neighbours import Neighbours
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.source_edits import text_of
from phlareweb.cli.run_summary.tables import Table
from phlareweb.common.line_costs.rows import NAMED_ROWS
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import RowText, file_name
from phlareweb.common.text.units import quantity

TREE_ROWS: Final = 12
#: A longer source text is cut in a tree, where it shares its line.
_MAX_TEXT_CHARS: Final = 70
_MAX_NEIGHBOURS: Final = 10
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
    """Return the change of the duration and the CPU time, and the lines that explain it."""
    table = comparison_table(comparison)
    return [
        f"phlare: {table.title}",
        *(line for row in table.rows for line in row.lines()),
        *comparison_notes(comparison),
    ]


def comparison_table(comparison: Comparison) -> Table:
    """Return the rows of the lines that have changed."""
    run, baseline = comparison.run, comparison.baseline
    duration, cpu = _was(run.duration_ns, baseline.duration_ns), _was(run.cpu_ns, baseline.cpu_ns)
    sizes = [abs(change.time_ns - change.baseline_ns) for change in comparison.changes]
    return Table(
        f"{run.title} took {duration}, with {cpu} of CPU time",
        [_change_row(comparison, change) for change in comparison.changes],
        [size / sum(sizes) for size in sizes],
    )


def comparison_notes(comparison: Comparison) -> list[str]:
    """Return what the reader must know beside the rows."""
    sides = {"This run": comparison.run, "The baseline": comparison.baseline}
    notes = [f"{name} has failed, so it may have done less work." for name, run in sides.items() if run.has_failed]
    if comparison.run.title != comparison.baseline.title:
        notes.append(f"The baseline is a run of {comparison.baseline.title}.")
    if not comparison.changes:
        repeat = f"or repeat them in turn{' on an idle machine' * comparison.was_busy} and compare the totals"
        notes.append("No clear change: no line differs by more than sampling and the machine's speed can explain.")
        notes.append(f"For a surer answer, give both runs more work, {repeat}.")
    elif comparison.was_busy:
        notes.append("The machine was busy. The durations include waiting for a core, and the lines do not.")
    return notes


def neighbour_lines(run: SavedRun, found: Neighbours) -> list[str]:
    """Return the time of a function or line, with its callers, its own lines and its callees."""
    share = _percent(found.duration_ns, run.stacks_duration_ns)
    figures = f"{_time(found.duration_ns)} ({share} of {run.title})", _cpu(found.cpu_ns)
    lines = [f"{found.name}: {', '.join(filter(None, figures))}"]
    for title, sites in (("Called from", found.callers), ("Lines", found.lines), ("Calls", found.callees)):
        if sites:
            lines.append(f"{title}:")
        for site, (duration_ns, cpu_ns) in list(sites.items())[:_MAX_NEIGHBOURS]:
            lines += RowText(_time(duration_ns), place_of(site), _cpu(cpu_ns), text_of(run, site), []).lines()
        if (hidden := len(sites) - _MAX_NEIGHBOURS) > 0:
            lines.append(f"  and {hidden} smaller")
    return lines


def caller_detail(caller: CallSite, time_ns: int) -> str:
    """Word a caller's part of a row."""
    return f"{_time(time_ns)} called from {place_of(caller)}"


def place_of(site: CallSite) -> str:
    """Word a line, a function without a line number, or a remainder."""
    if site in NAMED_ROWS:
        return NAMED_ROWS[site][0]
    return f"{site.function} ({file_name(site.file)}:{site.line})" if site.line else site.qualified_name


def inline_source(text: str) -> str:
    """Word source text that follows its place on the same line."""
    return f" | {text[:_MAX_TEXT_CHARS]}{'…' * (len(text) > _MAX_TEXT_CHARS)}" if text else ""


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


def _was(now_ns: int, before_ns: int) -> str:
    change = f", {round(100 * (now_ns / before_ns - 1)):+d} %" if before_ns else ""
    return f"{_time(now_ns)} (was {_time(before_ns)}{change})"


def _percent(part: int, whole: int) -> str:
    return f"{100 * part / (whole or 1):.0f} %"


def _time(time_ns: int) -> str:
    return quantity(time_ns, "nanoseconds")
