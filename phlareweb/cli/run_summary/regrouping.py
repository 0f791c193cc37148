"""Shows a saved run with other packages as the user's code than it was recorded with."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Final

from phlareweb.cli.run_summary.call_tree import is_spread_out
from phlareweb.cli.run_summary.line_paths import line_paths, self_times
from phlareweb.cli.run_summary.memory_changes import memory_paths
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.source_edits import place_of, text_of
from phlareweb.cli.run_summary.tables import Summary, Table
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import RowText
from phlareweb.common.text.units import quantity

_ROWS, _LONG_ROWS = 8, 20
_NOTE: Final = "Other packages count as your code than when the run was recorded, so the rows have less detail."


def with_own_code(run: SavedRun, own_code: OwnCode) -> SavedRun:
    """Return a run with another idea of the user's code. If that changes its lines, its tables are made anew."""
    regrouped = replace(run, own_code=own_code)
    if own_code == run.own_code or all(own_code.lines(stack) == run.own_code.lines(stack) for stack, *_ in run.stacks):
        return regrouped
    has_tree = is_spread_out(line_paths(run.stacks, own_code).duration)
    summary, long_summary = (_summary(regrouped, rows) for rows in (_ROWS, _LONG_ROWS))
    return replace(regrouped, has_tree=has_tree, summary=summary, long_summary=long_summary)


def with_common_code(run: SavedRun, baseline: SavedRun) -> tuple[SavedRun, SavedRun]:
    """Return two runs with the same idea of the user's code. A package that either has counts for both."""
    packages = tuple(dict.fromkeys((*run.own_code.packages, *baseline.own_code.packages)))
    own_code = OwnCode(packages, run.own_code.command_package or baseline.own_code.command_package)
    return with_own_code(run, own_code), with_own_code(baseline, own_code)


def _summary(run: SavedRun, rows: int) -> Summary:
    durations, cpu, waits = map(self_times, line_paths(run.stacks, run.own_code))

    def table(title: str, values: Counter[CallSite], unit: str, **parts: Counter[CallSite]) -> Table:
        largest = values.most_common(rows)
        texts = [
            RowText(
                quantity(value, unit),
                place_of(line),
                ", ".join(f"{name} {quantity(part[line], unit)}" for name, part in parts.items() if part[line]),
                text_of(run, line),
                [],
            )
            for line, value in largest
        ]
        return Table(title, texts, [value / values.total() for _, value in largest])

    duration, cpu_time = (quantity(time_ns, "nanoseconds") for time_ns in (run.duration_ns, run.cpu_ns))
    parts = {"CPU": cpu, "waiting or SQL": waits}
    tables = [table(f"{run.title} took {duration}, with {cpu_time} of CPU time", durations, "nanoseconds", **parts)]
    if sizes := self_times(memory_paths(run).duration):
        tables.append(table(f"Peak memory of the largest process: {quantity(sizes.total(), 'bytes')}", sizes, "bytes"))
    return Summary(tables, [_NOTE])
