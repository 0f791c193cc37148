"""The HTML file of a run, or of its comparison with a baseline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from phlareweb.agent.delivery.profiles import Stack
from phlareweb.cli.run_summary.comparison import Comparison
from phlareweb.cli.run_summary.flame_graphs import Baseline, flame_graph
from phlareweb.cli.run_summary.layout import comparison_notes, comparison_tables
from phlareweb.cli.run_summary.saved_run import SavedRun, summary_document
from phlareweb.cli.run_summary.tables import Summary
from phlareweb.common.flame_page.page_template import filled_page
from phlareweb.common.time_units import NS_PER_MS


def run_page(run: SavedRun, comparison: Comparison | None = None) -> str:
    """Return the page with the tables and the flame graphs."""
    run = run if comparison is None else comparison.run  # which has the same own code as its baseline
    summary = run.long_summary
    graphs = [
        flame_graph(label, unit, stacks, run.own_code)
        for label, unit, stacks in _measures(run)
        if stacks or label == "CPU time"  # the page needs one graph
    ]
    if comparison is not None:
        summary = Summary(
            [*comparison_tables(comparison), *summary.tables], comparison_notes(comparison) + summary.notes
        )
        graphs = [*_differential_graphs(comparison), *graphs]
    times = {"from": run.start_ns // NS_PER_MS, "until": (run.start_ns + run.duration_ns) // NS_PER_MS}
    return filled_page({"title": run.service, **times, **summary_document(summary), "graphs": graphs})


def _differential_graphs(comparison: Comparison) -> Iterator[dict[str, object]]:
    """A graph has the widths of one run. The baseline's also shows the frames that are gone."""
    run, baseline = comparison.run, comparison.baseline
    moved_back = {line: old for old, line in comparison.moved.items()}
    for (label, unit, stacks), (_, _, old_stacks) in zip(_measures(run), _measures(baseline), strict=True):
        if stacks and old_stacks:
            before = Baseline(old_stacks, baseline.own_code, comparison.moved)
            yield flame_graph(f"{label}: change", unit, stacks, run.own_code, before)
            after = Baseline(stacks, run.own_code, moved_back, is_newer=True)
            yield flame_graph(
                f"{label}: change, with the baseline's widths", unit, old_stacks, baseline.own_code, after
            )


def _measures(run: SavedRun) -> list[tuple[str, str, Sequence[tuple[Stack, int]]]]:
    return [
        ("Duration", "nanoseconds", [(time.stack, time.duration_ns) for time in run.stacks if time.duration_ns]),
        ("CPU time", "nanoseconds", [(time.stack, time.cpu_ns) for time in run.stacks if time.cpu_ns]),
        ("Peak memory", "bytes", run.peak_memory),
    ]
