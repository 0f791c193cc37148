"""Fixtures and hooks shared by all tests.

With ``NO_SKIPS=1``, which CI sets, a skipped test fails. Tests of the external profiles in ``PHLARE_CORPUS_DIR`` are
exempt, because those profiles are not in the repository. The summary lists them as not tested.

The tests run in parallel with pytest-xdist. Each file runs on one worker, so that its fixtures are created once. Files
that share a cluster also run on one worker.
"""

import gc
import os
import shutil
import signal
import tempfile
from collections import Counter
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests.support.cluster.launcher import ROOT

pytest_plugins = ["tests.ci.cpu_meter", "tests.ci.leftovers", "tests.ci.parts"]

NO_SKIPS = os.environ.get("NO_SKIPS") == "1"
#: Folders whose files all share one cluster.
WITH_A_CLUSTER = tuple(f"tests/integration/{folder}/" for folder in ("api", "cli", "otlp"))
#: The fixture of a cluster that several files of browser tests share.
HARMED_CLUSTER = "harmed_cluster"
#: These occupy a worker for minutes, so they start first.
LONGEST = (
    "tests/integration/contracts/",
    "tests/integration/package/",
    "tests/integration/agent/test_free_threaded.py",
    "tests/integration/agent/test_signals.py",
    *WITH_A_CLUSTER,
)

# A script's background jobs ignore SIGINT. The programs that tests start and stop with SIGINT would inherit that.
if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# No test may use the developer's credentials, or fetch credentials from a cloud metadata endpoint.
for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]
os.environ |= {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}

# The profiler's spool is below XDG_STATE_HOME. A test that shared it would receive the undelivered profiles of others.
_STATE_FOLDER = Path(tempfile.gettempdir(), f"phlareweb-tests-state-{os.urandom(8).hex()}")
_TEST_NUMBERS = count()

# Use the same examples in every run, so that a failure is caused by the change. `make fuzz` looks for new examples.
settings.register_profile(
    "default", max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True
)
settings.register_profile("fuzz", settings.get_profile("default"), max_examples=5000, derandomize=False)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "default"))


@pytest.fixture(scope="session")
def corpus_dir() -> Path:
    """The folder of recorded profiles that is not part of the repository; skips with the reason when it is absent."""
    folder = Path(os.environ.get("PHLARE_CORPUS_DIR") or ROOT.parent / "shared" / "corpus")
    if not folder.is_dir():
        pytest.skip(f"no recorded profiles in {folder}; set PHLARE_CORPUS_DIR")
    return folder


@pytest.fixture(scope="session")
def cases_dir(corpus_dir: Path) -> Path:
    """The folder, next to the corpus, of small files that are easily misread and their correct values."""
    folder = corpus_dir.parent / "cases"
    if not folder.is_dir():
        pytest.skip(f"no cases beside {corpus_dir}; set PHLARE_CORPUS_DIR")
    return folder


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Disable garbage collection meanwhile. Collection creates a million long-lived objects, and scanning them takes a
    quarter of the time.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_unconfigure() -> None:
    """Unfreeze all objects, so that the interpreter finalizes them at exit as libraries expect."""
    gc.unfreeze()
    shutil.rmtree(_STATE_FOLDER, ignore_errors=True)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Give each test its own spool, before fixtures of any scope start programs. The profiler creates the folder."""
    os.environ["XDG_STATE_HOME"] = str(_STATE_FOLDER / str(next(_TEST_NUMBERS)))


def pytest_make_parametrize_id(val: object) -> str | None:
    """Give gzip data a fixed id. Its header has a timestamp, and pytest-xdist needs equal test ids in every worker."""
    return "gzip" if isinstance(val, bytes) and val.startswith(b"\x1f\x8b") else None


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark tests that may be skipped as external, because ``make test`` runs only tests that work on every machine."""
    if _has(item, "skipif") or "corpus_dir" in item.fixturenames:  # type: ignore[attr-defined]
        item.add_marker(pytest.mark.external)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Group the tests that must share a worker. Start long groups first, so that all workers finish together."""
    if "PYTEST_XDIST_WORKER" not in os.environ:
        return
    for item in items:
        item.add_marker(pytest.mark.xdist_group(_group(item)))
    items.sort(key=lambda item: (not item.nodeid.startswith(LONGEST), not _has(item, "integration")))


def _group(item: pytest.Item) -> str:
    if (chosen := item.get_closest_marker("xdist_group")) is not None:
        return str(chosen.args[0])
    file = item.nodeid.partition("::")[0]
    folder = next(filter(file.startswith, WITH_A_CLUSTER), None)
    return folder or (HARMED_CLUSTER if HARMED_CLUSTER in item.fixturenames else file)  # type: ignore[attr-defined]


def _has(item: pytest.Item, marker: str) -> bool:
    return item.get_closest_marker(marker) is not None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    """Turn a skip into a failure where nothing may be skipped."""
    report = yield
    if NO_SKIPS and report.skipped and not hasattr(report, "wasxfail") and not _lacks_corpus(report):
        report.outcome = "failed"
        report.longrepr = f"skipped, and NO_SKIPS forbids it: {report.longrepr}"
    return report


def _lacks_corpus(report: pytest.TestReport) -> bool:
    return "PHLARE_CORPUS_DIR" in str(report.longrepr)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List the tests that lacked the corpus. ``.ci/run`` repeats the lines of ``NOT_TESTED_FILE`` at its end."""
    if "PYTEST_XDIST_WORKER" in os.environ:
        return
    skipped = filter(_lacks_corpus, terminalreporter.stats.get("skipped", ()))
    counts = Counter(report.nodeid.partition("::")[0] for report in skipped)
    lines = [f"{file}: {count} skipped without PHLARE_CORPUS_DIR\n" for file, count in sorted(counts.items())]
    for line in lines:
        terminalreporter.write(f"NOT TESTED: {line}", yellow=True)
    if path := os.environ.get("NOT_TESTED_FILE"):
        with open(path, "a", encoding="utf-8") as file:
            file.writelines(lines)
