"""The stages of CI: which tests each one runs, and when it runs.

Only the standard library is imported, because ``.ci/run`` reads this table before it creates the environment.
"""

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: The marker that moves a test from the stage of its folder to ``make test``.
QUICK = "quick"


@dataclass(frozen=True)
class Stage:
    """A part of CI that can run on its own machine. Paths are relative to the checkout."""

    name: str
    paths: tuple[str, ...] = ()  #: files and folders with its tests; see :func:`stage_of`
    markers: tuple[str, ...] = ()  #: if set, a test also needs one of these markers
    command: str = ""  #: by default ``make test-NAME``
    #: The files and folders that it is there to test. If set, the stage runs by default only while it is due. Its own
    #: ``paths`` and ``SHARED_INPUTS`` count too.
    inputs: tuple[str, ...] = ()
    #: Its duration on two slow cores, until it has passed on this machine. It starts only if the budget has that left.
    minutes: int = 0
    #: Whether it also runs beyond the budget. These stages test the profiler and the write path, whose faults harm
    #: users' programs or lose their data.
    is_required: bool = False
    #: Parallel pytest workers; 0 for one per core. Tests of real servers mostly wait.
    workers: int = 0
    #: Whether its markers are written in its test files, so that other files need not be imported.
    has_literal_markers: bool = False

    @property
    def is_fixed(self) -> bool:
        """Whether the stage is part of every default run."""
        return not self.inputs

    @property
    def may_be_postponed(self) -> bool:
        """Whether a default run can pass while the stage is still due."""
        return not (self.is_fixed or self.is_required)

    def may_have_tests_in(self, path: str) -> bool:
        """Return whether pytest has to collect a file or folder for this stage."""
        if any(is_within(own, path) for own in self.paths):
            return True
        if self is stage_of(path, (QUICK,)) and _may_have_marker(path, (QUICK,)):
            return True
        if stage_of(path, self.markers) is not self:
            return False
        return not self.has_literal_markers or _may_have_marker(path, self.markers)


def _may_have_marker(path: str, markers: Collection[str]) -> bool:
    if not path.endswith(".py"):
        return True
    source = (ROOT / path).read_text("utf-8")
    return any(f"mark.{marker}" in source for marker in markers)


def _below(folder: str, names: str) -> tuple[str, ...]:
    return tuple(f"{folder}/{name}" for name in names.split())


#: What every stage is built from.
SHARED_INPUTS = (
    *(".ci", "Makefile", "pyproject.toml", "requirements.txt", "requirements-dev.txt", "server", "setup.py"),
    *_below("tests", "ci/stages.py conftest.py recordings settings.py support"),
)

_PROFILER_INPUTS = (
    *_below("phlareweb", "__init__.py agent attach cli common entry.py host pytest_budget requirements.py"),
    *_below("ingest", "insights/calls insights/process_state"),
)

#: In the order in which they run.
STAGES = (
    # Fails if the generated pages are outdated: commit what `make reference` writes.
    Stage("docs", command="make docs && git --no-pager diff --exit-code -- docs/reference"),
    Stage("unit", ("tests", "tests/integration/test_smoke.py"), command="make test"),
    Stage("lint", command="make lint"),
    Stage("external", _below("tests", "unit django fuzz ci"), markers=("external", "slow"), workers=3),
    Stage("integration", ("tests/integration", "tests/integration/cluster/test_kill_nine.py"), workers=5),
    Stage("alone", ("tests/integration",), markers=("alone",), workers=4, has_literal_markers=True),
    Stage("journey", ("tests/browser/test_real_service.py",), workers=1),
    Stage(
        "pages",
        ("tests/browser",),
        inputs=(
            "static",
            "templates",
            "phlareweb/common",
            "phlareweb/server/web",
            *_below("ingest", "api/access api/rest demo insights ui"),
        ),
        minutes=20,
        workers=4,
    ),
    Stage(
        "profiler",
        ("tests/integration/agent",),
        inputs=_PROFILER_INPUTS,
        minutes=20,
        is_required=True,
        workers=4,
    ),
    # The profiler's tests once more, on the oldest Python that it supports.
    Stage(
        "profiler-oldest",
        inputs=(
            *_PROFILER_INPUTS,
            *_below("tests", "integration/agent integration/hooks requirements-oldest.txt unit/phlareweb"),
        ),
        minutes=20,
        is_required=True,
    ),
    Stage(
        "cluster",
        _below("tests/integration", "archive chaos cluster compaction retention worker"),
        inputs=(
            "ring",
            *_below("phlareweb", "archive celery.py celery_main.py settings.py web_main.py"),
            *_below("phlareweb/server", "gateway postgresql probes up"),
            *_below("ingest", "adapters application bootsteps.py config.py distributor ingester jobs maintenance"),
            *_below("ingest", "management migrations models operations querier query_executor scheduling storage"),
            *_below("ingest", "tasks.py wiring"),
        ),
        minutes=10,
        is_required=True,
        workers=5,
    ),
    Stage(
        "clients",
        _below(
            "tests/integration",
            "clients api/test_openapi_conformance.py cli/test_profiler_files.py otlp/test_go_client_protocols.py",
        ),
        inputs=(
            *("README.md", "docs/tutorial.md", "phlareweb/agent", "phlareweb/cli", "phlareweb/server/gateway"),
            *_below("ingest", "api profiles/formats profiles/pprof"),
        ),
        minutes=15,
        workers=5,
    ),
    Stage(
        "prometheus",
        _below(
            "tests/integration/api",
            "test_alertmanager.py test_native_histogram_import.py test_native_histograms.py test_prometheus_parity.py "
            "test_prometheus_tools.py test_tsdb_import.py",
        ),
        inputs=_below("ingest", "adapters/alerting alerting api/prometheus metrics promql storage/metrics"),
        minutes=8,
        workers=1,
    ),
    Stage(
        "deployment",
        (
            *_below("tests/integration", "package/test_image.py package/test_installation.py s3 up"),
            *_below(
                "tests/integration/cluster",
                "test_database_failover.py test_deployment_restarts.py test_pgbouncer.py test_runbook.py",
            ),
        ),
        inputs=(
            *("README.md", "deploy", "docs/how-to", "manage.py", "phlareweb"),
            *_below("ingest", "adapters/catalogue adapters/db jit maintenance management migrations operations"),
        ),
        minutes=20,
        workers=5,
    ),
    Stage(
        "hosts",
        ("tests/integration/hosts",),
        markers=("alone",),
        inputs=(
            *("deploy/systemd", "ring"),
            *_below("ingest", "bootsteps.py distributor ingester querier query_executor storage/wal tasks.py wiring"),
            *_below("ingest/adapters", "cluster read_path redis write_path"),
        ),
        minutes=8,
        is_required=True,
        workers=4,
    ),
    Stage("benchmarks", ("tests/bench",), inputs=("tests/bench",), minutes=12),
    Stage(
        "newcomer",
        command="make newcomer",
        inputs=("manage.py", "phlareweb/server/launcher", "phlareweb/server/up", "tests/ci/newcomer.py"),
        minutes=15,
    ),
)
#: Building the Collector takes minutes, so CI replays what it sends instead. ``make collector`` runs this stage.
COLLECTOR = Stage("collector", ("tests/integration",), markers=("collector",), has_literal_markers=True)
BY_NAME = {stage.name: stage for stage in (*STAGES, COLLECTOR)}


def stage_of(path: str, markers: Collection[str]) -> Stage:
    """Return the one stage of a test in the file ``path``.

    Of the stages that match, one with markers has priority, and then the one with the longest path.
    """
    if QUICK in markers and "external" not in markers:
        return BY_NAME["unit"]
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
