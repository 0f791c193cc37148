"""The stages of CI: which tests each one runs, and when it runs.

Only the standard library is imported, because ``.ci/run`` reads this table before it creates the environment.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: A change of these pins can break any stage.
PINS = ("requirements.txt", "requirements-dev.txt")


@dataclass(frozen=True)
class Stage:
    """A part of CI that can run on its own machine. Paths are relative to the checkout."""

    name: str
    paths: tuple[str, ...] = ()  #: files and folders with its tests; see :func:`stage_of`
    markers: tuple[str, ...] = ()  #: if set, a test also needs one of these markers
    #: If set, the stage runs by default only after a change of these paths, its own tests or the pins.
    watches: tuple[str, ...] = ()
    #: Parallel pytest workers; 0 for one more than there are cores. Tests of real servers mostly wait.
    workers: int = 0
    #: Whether its markers are written in its test files, so that other files need not be imported.
    has_literal_markers: bool = False

    def may_have_tests_in(self, path: str) -> bool:
        """Return whether pytest has to collect a file or folder for this stage."""
        if any(is_within(own, path) for own in self.paths):
            return True
        if stage_of(path, self.markers) is not self:
            return False
        if self.has_literal_markers and path.endswith(".py"):
            source = (ROOT / path).read_text("utf-8")
            return any(f"mark.{marker}" in source for marker in self.markers)
        return True


def _below(folder: str, names: str) -> tuple[str, ...]:
    return tuple(f"{folder}/{name}" for name in names.split())


#: In the order in which they run.
STAGES = (
    Stage("docs"),
    Stage("unit", ("tests", "tests/integration/test_smoke.py")),
    Stage("lint"),
    Stage("external", _below("tests", "unit django fuzz ci"), markers=("external", "slow")),
    Stage("integration", ("tests/integration",), workers=5),
    Stage("alone", ("tests/integration",), markers=("alone",), workers=4, has_literal_markers=True),
    # One worker, because the latency test needs an idle machine.
    Stage("journey", _below("tests/browser", "test_real_service.py test_explore_latency.py"), workers=1),
    Stage(
        "pages",
        ("tests/browser",),
        watches=("static", "templates", "tests/support/browser", *_below("ingest", "ui admin.py demo")),
        workers=4,
    ),
    Stage(
        "profiler",
        ("tests/integration/agent",),
        watches=("phlareweb/agent", "phlareweb/entry.py", "setup.py", *_below("ingest/cli", "run.py attach")),
        workers=4,
    ),
    Stage(
        "clients",
        _below(
            "tests/integration",
            "clients api/test_openapi_conformance.py cli/test_profiler_files.py otlp/test_go_client_protocols.py",
        ),
        watches=(
            *_below("ingest", "api profiles/formats profiles/pprof"),
            *_below("tests", "support/clients integration/otlp"),
            "docs/tutorial.md",
        ),
        workers=5,
    ),
    Stage(
        "prometheus",
        _below(
            "tests/integration/api",
            "test_alertmanager.py test_native_histogram_import.py test_native_histograms.py test_prometheus_parity.py "
            "test_prometheus_tools.py test_tsdb_import.py",
        ),
        watches=(
            *_below("ingest", "adapters/alerting alerting api/prometheus maintenance/importing metrics promql"),
            "ingest/storage/metrics",
            "tests/support/promql",
        ),
        workers=1,
    ),
    Stage(
        "deployment",
        (
            *_below("tests/integration", "package/test_installation.py s3 up"),
            *_below("tests/integration/cluster", "test_deployment_restarts.py test_pgbouncer.py test_runbook.py"),
        ),
        watches=(
            *_below("phlareweb", "entry.py launcher management postgresql settings.py up"),
            *_below("ingest", "adapters/catalogue adapters/db migrations operations"),
            *_below("tests", "support/cluster integration/package"),
            "deploy",
            "docs/how-to/runbook.md",
            "pyproject.toml",
            "setup.py",
        ),
        workers=5,
    ),
    Stage(
        "hosts",
        ("tests/integration/hosts",),
        markers=("alone",),
        watches=(
            *_below("ingest", "adapters/cluster adapters/redis adapters/write_path distributor ingester"),
            "ring",
            "tests/support/hosts",
        ),
        workers=4,
    ),
    Stage("benchmarks", ("tests/bench",), watches=("tests/bench",)),
)
#: Building the Collector takes minutes, so CI replays what it sends instead. ``make collector`` runs this stage.
COLLECTOR = Stage("collector", ("tests/integration",), markers=("collector",), has_literal_markers=True)
BY_NAME = {stage.name: stage for stage in (*STAGES, COLLECTOR)}


def stage_of(path: str, markers: Collection[str]) -> Stage:
    """Return the one stage of a test in the file ``path``.

    Of the stages that match, one with markers has priority, and then the one with the longest path.
    """
    matches = (
        (bool(stage.markers), len(own), stage.name)
        for stage in BY_NAME.values()
        if not stage.markers or any(marker in markers for marker in stage.markers)
        for own in stage.paths
        if is_within(path, own)
    )
    return BY_NAME[max(matches)[-1]]


def is_within(path: str, parent: str) -> bool:
    """Return whether ``path`` is ``parent`` or below it."""
    return f"{path}/".startswith(f"{parent}/")
