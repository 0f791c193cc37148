"""The profiles with which the uploader reports a script's run."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from phlareweb.agent import schemas
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.cli.run_summary.conditions import RunConditions
from phlareweb.cli.run_summary.report import RunReport
from phlareweb.cli.run_summary.saved_run import SavedRun

CONDITIONS = RunConditions("3.15.1", "laptop", "Model 1", "1.0", ("outgoing",))


def finished_run(
    wall_ns: Mapping[Stack, int], unsampled_ns: int = 0, cpu_ns: Mapping[Stack, int] | None = None
) -> list[ProcessProfile]:
    """Return a run of ``job.py``. Without ``cpu_ns``, it has only waited."""
    cpu_ns = cpu_ns or {}
    labels, totals = (("task", "job.py"), schemas.RUN_KIND), CallTotals()
    totals.add(labels, [sum(wall_ns.values()) + unsampled_ns])
    backlog = {
        (stack, labels): [wall_ns.get(stack, 0), cpu_ns.get(stack, 0), 0, 0, 0, 0, 0] for stack in {**wall_ns, **cpu_ns}
    }
    profiles = totals.drain() | {schemas.CALL_BACKLOG: backlog}
    return [ProcessProfile(schema, 0, 1, samples) for schema, samples in profiles.items()]


def saved_run_of(
    profiles: list[ProcessProfile], files: Mapping[str, str] | None = None, start_ns: int = 0, command_package: str = ""
) -> SavedRun:
    """Return what ``phlare run`` saves of a program's profiles. ``files`` has the source text by path."""
    report = RunReport(start_ns, command_package)
    for path, text in (files or {}).items():
        report.cells.add(path, text)
    report.add(profiles, SourceRequest(0, 0, 0))
    return replace(report.saved_run("job", "key", start_ns + 1), conditions=CONDITIONS)
