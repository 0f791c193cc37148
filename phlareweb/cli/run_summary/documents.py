"""The JSON output of ``phlare show``."""

from __future__ import annotations

from typing import Final

from phlareweb.cli.run_summary.call_tree import call_tree
from phlareweb.cli.run_summary.comparison import Comparison, RunLine, RunVerdict
from phlareweb.cli.run_summary.layout import TREE_ROWS, comparison_notes
from phlareweb.cli.run_summary.line_paths import inclusive_times, line_paths, self_times
from phlareweb.cli.run_summary.neighbours import Neighbours, SiteTimes
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.source_edits import text_of
from phlareweb.common.line_costs.rows import NAMED_ROWS
from phlareweb.common.profiles.call_sites import CallSite

#: An agent pays for each line that it reads.
_MAX_LINES: Final = 20

Document = dict[str, object]


def run_document(run: SavedRun) -> Document:
    """Return a run's totals, its tree, and its largest innermost lines."""
    paths = line_paths(run.stacks, run.own_code)
    inclusive, (durations, cpu, waits) = inclusive_times(paths.duration), map(self_times, paths)
    largest = [line for line, _ in (durations | cpu).most_common(_MAX_LINES)]
    return _totals(run) | {
        "tree": [
            _line(run, row.line) | {"depth": row.depth, "duration_ns": row.time_ns}
            for row in call_tree(paths.duration, TREE_ROWS)
        ],
        "lines": [
            _line(run, line)
            | {"duration_ns": durations[line], "cpu_ns": cpu[line], "wait_ns": waits[line]}
            | {"inclusive_ns": inclusive[line]}
            for line in largest
        ],
    }


def comparison_document(comparison: Comparison) -> Document:
    """Return the totals of both runs, the verdict, and all that has clearly changed."""

    def line_of(line: RunLine) -> Document:
        run = comparison.baseline if line.is_in_baseline else comparison.run
        return _line(run, line.site) | {"is_in_baseline": line.is_in_baseline}

    changes = [
        line_of(change.line)
        | {"kind": change.kind, "time_ns": change.time_ns, "baseline_ns": change.baseline_ns}
        | {"is_edited": change.is_edited, "inner": change.inner and line_of(change.inner)}
        for change in comparison.changes
    ]
    calls = [
        {"name": title, "measure": "waiting" if is_waiting else measure}
        | {"mean": mean, "baseline_mean": baseline_mean, "calls": count}
        for title, measure, mean, baseline_mean, count, is_waiting in comparison.handlers
    ]
    memory = comparison.memory and {
        "peak_bytes": comparison.memory.peak_bytes,
        "baseline_bytes": comparison.memory.baseline_bytes,
        "has_changed": comparison.memory.has_changed,
        "lines": [
            line_of(RunLine(site, is_in_baseline)) | {"size_bytes": size_bytes, "baseline_bytes": baseline_bytes}
            for site, is_in_baseline, size_bytes, baseline_bytes in comparison.memory.lines
        ],
    }
    return _totals(comparison.run) | {
        "baseline": _totals(comparison.baseline),
        "verdict": comparison.verdict,
        "has_changed": comparison.has_changes or (False if comparison.verdict is RunVerdict.EQUAL else None),
        "changes": changes,
        "calls": calls,
        "memory": memory,
        "was_busy": comparison.was_busy,
        "notes": comparison_notes(comparison),
    }


def neighbours_document(run: SavedRun, found: Neighbours) -> Document:
    """Return a function or line with its callers, lines and callees."""

    def listed(sites: SiteTimes) -> list[Document]:
        return [
            _line(run, site) | {"duration_ns": duration_ns, "cpu_ns": cpu_ns}
            for site, (duration_ns, cpu_ns) in list(sites.items())[:_MAX_LINES]
        ]

    return {
        "name": found.name,
        "duration_ns": found.duration_ns,
        "cpu_ns": found.cpu_ns,
        "callers": listed(found.callers),
        "lines": [
            line | {"expressions": [part._asdict() for part in run.expressions.get((site.file, site.line), ())]}
            for line, site in zip(listed(found.lines), found.lines, strict=False)
        ],
        "callees": listed(found.callees),
    }


def _totals(run: SavedRun) -> Document:
    return {
        "service": run.service,
        "title": run.title,
        "start_ns": run.start_ns,
        "duration_ns": run.duration_ns,
        "cpu_ns": run.cpu_ns,
        "has_failed": run.has_failed,
    }


def _line(run: SavedRun, site: CallSite) -> Document:
    function = NAMED_ROWS[site][0] if site in NAMED_ROWS else site.function
    return {"function": function, "file": site.file, "line": site.line, "text": text_of(run, site)}
