"""The service page's tab for scripts: their runs, and the line table of one run beside another."""

from dataclasses import replace
from datetime import datetime
from typing import Any, Final, TypedDict

from ingest.clock import unix_ms
from ingest.insights.process_state.documents import schedule_documents
from ingest.insights.process_state.runs import ScriptRun, previous_run, read_failure_stack, read_runs
from ingest.insights.process_state.stacks import CodeStack
from ingest.insights.service_stats.endpoints import run_changes, run_costs
from ingest.profiles.processes import host_of
from ingest.ui.figures import as_datetime, shown_bytes, shown_duration, shown_number
from ingest.ui.line_table import LineTable, LineTableContext
from ingest.ui.linked_events import linked_event
from ingest.ui.service_scope import ServiceScope
from phlareweb.common.profiles.call_types import BACKLOG_WALL
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.text.process_state_lines import every

_MAX_RUNS: Final = 20
_FIGURES: Final = {"duration": "Duration", "cpu": "CPU time", "queries": "Queries", "peak": "Peak memory"}


class RunRow(TypedDict):
    """One run of a script."""

    script: str
    start: datetime
    host: str
    release: str
    outcome: str
    has_failed: bool
    figures: dict[str, str]  #: by the keys of ``_FIGURES``
    address: str


class ListedRun(RunRow):
    """A row of the list of runs."""

    is_chosen: bool
    is_baseline: bool
    compare_address: str


class RunsTab(TypedDict, total=False):
    """The context of ``service/runs.html``, which is empty if the range has no runs."""

    run: RunRow
    base_run: RunRow | None
    is_picked: bool  #: whether the user chose the baseline
    releases: list[str]
    figures: list[tuple[str, str, str, str | None]]  #: the name, title, value and baseline of each
    failure_stack: CodeStack | None
    table: LineTableContext | None
    runs: list[ListedRun]
    schedules: list[dict[str, Any]]  #: rows of the API, with formatted times
    run_count: int
    failed_count: int


def is_between_runs(scope: ServiceScope) -> bool:
    """Return whether a service has sent nothing since a run ended. Otherwise its live profiles show it better."""
    since_ms, _ = scope.service.activity.totals[-1][0]
    return bool(scope.page.process_state.rows(replace(scope.whole, start_ms=since_ms), (RUNS,), ())[0])


def runs_tab(scope: ServiceScope) -> RunsTab:
    """Show the run in the URL, or else the latest, beside the baseline in the URL, or else the previous run."""
    reader, sel = scope.page.process_state, scope.whole
    runs = read_runs(reader, sel)
    if (chosen := linked_event(scope, "run", runs, read_runs) or next(iter(runs), None)) is None:
        return {}
    picked = linked_event(scope, "base_run", runs, read_runs)
    picked = None if picked == chosen else picked
    searched, known = (sel, runs) if chosen in runs else (replace(sel, start_ms=chosen.end_ms), [])
    baseline = picked or previous_run(reader, searched, chosen, known)
    row, earlier = _row(scope, chosen), _row(scope, baseline) if baseline else None
    titles = "This run", "Baseline" if picked else "Previous"
    changes = run_changes(scope, chosen, baseline)
    table = LineTable(
        scope, chosen.selection(sel), BACKLOG_WALL, shown_duration, titles, is_per_call=True, changes=changes
    )
    # Old failures stay reachable, however often the script has run since.
    failed = [run for run in runs if run.failure]
    listed = sorted({*runs[:_MAX_RUNS], *failed[:_MAX_RUNS], chosen, picked or chosen}, key=lambda run: -run.end_ms)
    return {
        "run": row,
        "base_run": earlier,
        "is_picked": picked is not None,
        "releases": [],  # the runs of all releases are listed
        "figures": [
            (name, title, row["figures"][name], earlier["figures"][name] if earlier else None)
            for name, title in _FIGURES.items()
        ],
        "failure_stack": read_failure_stack(reader, sel, chosen),
        "table": table.of(run_costs(scope, chosen), run_costs(scope, baseline) if baseline else []),
        "runs": [
            {
                **_row(scope, run),
                "is_chosen": run is chosen,
                "is_baseline": run == baseline,
                "compare_address": scope.link(tab="runs", run=chosen.id, base_run=run.id),
            }
            for run in listed
        ],
        "schedules": [
            job | {"every": every(job["interval_ms"]), "due": as_datetime(job["due_ms"])}
            for job in schedule_documents(reader, replace(sel, end_ms=min(sel.end_ms, unix_ms())))
        ],
        "run_count": len(runs),
        "failed_count": len(failed),
    }


def _row(scope: ServiceScope, run: ScriptRun) -> RunRow:
    return {
        "script": run.script,
        "start": as_datetime(run.start_ms),
        "host": host_of(run.labels),
        "release": dict(run.labels).get(scope.page.reader.release_label, ""),
        "outcome": run.outcome,
        "has_failed": bool(run.failure),
        "figures": {
            "duration": shown_duration(run.duration_ns),
            "cpu": shown_duration(run.cpu_ns),
            # A run whose database driver is not instrumented has no queries either.
            "queries": shown_number(run.queries or None),
            "peak": shown_bytes(run.peak_bytes or None),
        },
        "address": scope.link(tab="runs", run=run.id, base_run=scope.page.given.get("base_run")),
    }
