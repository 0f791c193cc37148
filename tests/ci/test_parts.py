"""No test falls between the parts of CI, and the plugins of a run do what CI relies on."""

import itertools
import subprocess
import sys
from pathlib import Path

import pytest

from tests.ci.cpu_report import seconds_by_budget, table
from tests.ci.parts import SMOKE_FILES, Part, may_have_tests_in, part_of
from tests.support.cluster.launcher import ROOT, clean_environment

FILES = ("tests/test_docs.py", "tests/new/test_a.py", "tests/integration/new/test_a.py", "tests/browser/test_a.py")
MARKERS = ("alone", "external", "integration", "slow")


def run_pytest(folder: Path, source: str, *arguments: str) -> str:
    (folder / "test_it.py").write_text(f"import subprocess, threading, pytest\n{source}")
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-c", "/dev/null", f"--rootdir={folder}"]
    variables = {**clean_environment(), "PYTHONPATH": str(ROOT), "HANG_SECONDS": "0"}
    return subprocess.run([*command, *arguments], cwd=folder, env=variables, capture_output=True, text=True).stdout


def test_the_part_of_any_test_collects_its_file() -> None:
    for file, count in itertools.product((*FILES, *SMOKE_FILES), range(len(MARKERS) + 1)):
        for markers in itertools.combinations(MARKERS, count):
            assert may_have_tests_in(part_of(file, markers), file), (file, markers)


def test_ci_runs_every_part() -> None:
    script = (ROOT / ".ci" / "run").read_text("utf-8")

    assert [part for part in Part if ("make test" if part is Part.QUICK else f"make test-{part}") not in script] == []


@pytest.mark.parametrize(("options", "passed"), [((), 3), (("--release",), 12), (("--release", "-mrelease"), 9)])
def test_only_a_release_has_the_marked_tests_and_most_generated_cases(
    tmp_path: Path, options: tuple[str, ...], passed: int
) -> None:
    source = """
def test_plain(): pass
@pytest.mark.slow
def test_of_another_part(): pass
@pytest.mark.release
def test_deep(): pass
@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_seeds(seed): pass
"""
    assert f" {passed} passed" in run_pytest(tmp_path, source, "-ptests.ci.parts", "--part=quick", *options)


@pytest.mark.parametrize(
    ("start", "left"),
    [
        ("threading.Thread(target=threading.Event().wait, name='poller', daemon=True).start()", "the thread poller"),
        ("subprocess.run(['setsid', '--fork', 'sh', '-c', 'kill -STOP $$'])", "the process"),
    ],
)
@pytest.mark.parametrize("scope", ["function", "module"])
@pytest.mark.slow
def test_a_file_that_leaves_something_behind_fails(tmp_path: Path, start: str, left: str, scope: str) -> None:
    source = f"@pytest.fixture(scope={scope!r})\ndef started(): {start}\ndef test_it(started): pass"

    assert f"has left behind: {left}" in run_pytest(tmp_path, source, "-ptests.ci.leftovers")


def test_a_fixture_of_the_session_may_outlast_a_file(tmp_path: Path) -> None:
    source = """
@pytest.fixture(scope="session")
def server():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        threading.Thread(target=process.wait).start()
        yield
def test_first(): pass
def test_second(server): pass
"""
    assert " 2 passed in " in run_pytest(tmp_path, source, "-ptests.ci.leftovers")


def test_the_report_scales_each_folder_and_names_those_over_budget() -> None:
    budgets = {"lint": 10, "tests/unit": 10, "tests/unit/ring": 4}
    lines = ["lint 3 1", "tests/unit/ring/test_a.py 2.5", "tests/unit/rings.py 1", "tests/unit/test_b.py 2", "new 1"]

    rows = [line.split() for line in table(seconds_by_budget(lines, budgets), budgets, scale=2)]

    assert rows[1:] == [
        ["lint", "8", "10"],
        ["tests/unit", "6", "10"],
        ["tests/unit/ring", "5", "4", "over", "budget"],
        ["new", "2", "0", "over", "budget"],
        ["total", "21", "24"],
    ]
