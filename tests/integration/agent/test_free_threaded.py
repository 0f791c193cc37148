"""Free-threaded Python builds the extension for itself, and is profiled without enabling the GIL."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.integration.agent.accuracy import assert_true_shares, score, true_costs
from tests.integration.agent.installation import installed
from tests.integration.agent.programs import linked_stacks, script_waits
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, run
from tests.support.agent.interpreters import interpreter
from tests.support.agent.parked_waits import assert_exact_path
from tests.support.agent.stack_links import assert_linked
from tests.support.cases import for_release
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("free-threaded")]

PYTHON = "3.14t"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return installed(tmp_path_factory.mktemp("free-threaded"), interpreter(PYTHON))


def profile(receiver: ProfileReceiver, site: Path, *program: str, variables: Sequence[str] = ()) -> str:
    """Return the output of a program, which must succeed under the profiler in ``site`` and its extension."""
    python = ["env", f"PYTHONPATH={site / 'phlareweb/agent/injected'}:{site}", *variables, interpreter(PYTHON)]
    done = run([*receiver.phlare_run(), *python, *program], PHLARE_AGENT_STALL_MS="10")
    assert done.returncode == 0, done.stderr
    assert not re.search("compiled part|Warning|Sanitizer|Error", done.stderr), done.stderr
    return done.stdout


def test_the_gil_stays_disabled(receiver: ProfileReceiver, site: Path) -> None:
    code = "import sys; from phlareweb.agent import _native; print(_native.count_threads(), sys._is_gil_enabled())"

    assert profile(receiver, site, "-c", code) == "1 False\n"


@pytest.mark.parametrize("kind", ["threads", *for_release("short_threads", "event_loop")])
def test_cpu_time_has_the_right_function(receiver: ProfileReceiver, site: Path, kind: str) -> None:
    assert_true_shares(receiver, true_costs(profile(receiver, site, "known_costs.py", kind, "1")))


@pytest.mark.release
def test_a_thread_with_its_own_copy_of_the_bytecode_has_the_right_lines(receiver: ProfileReceiver, site: Path) -> None:
    code = (
        "import sys, threading, line_costs; sys.stderr = sys.stdout; threading.Thread(target=line_costs.main).start()"
    )
    true = json.loads(profile(receiver, site, "-c", code, "2"))
    wait_for(lambda: receiver.cpu_seconds() >= sum(true.values()), "all CPU time arrives")

    source, shown = (PROGRAMS / "line_costs.py").read_text("utf-8").splitlines(), dict.fromkeys(true, 0.0)
    for sample in receiver.select("cpu", "checkout"):
        comment = source[sample.lines[sample.functions.index("checkout")] - 1].partition("# ")[2]
        if comment:
            shown[comment] += sample.value / 1e9
    assert score(true, shown.__getitem__) > 0.8


def test_a_wait_in_a_child_task_or_a_pool_has_the_line_that_started_it(receiver: ProfileReceiver, site: Path) -> None:
    profile(receiver, site, "linked_stacks.py", "waits", "asyncio")

    assert_linked(receiver, "wall", linked_stacks.WAITING)


def test_a_run_has_the_waits_of_its_tasks(receiver: ProfileReceiver, site: Path) -> None:
    profile(receiver, site, "parked_waits.py", "tasks", variables=["_PHLARE_PACE=on request"])

    assert_exact_path(receiver, "tasks")


def test_a_run_has_the_waits_of_its_jobs(receiver: ProfileReceiver, site: Path) -> None:
    profile(receiver, site, "script_waits.py", "thread_pool")
    wait_for(lambda: receiver.total("runs") == 1, "the run arrives")

    assert receiver.total("backlog_wall", "download") / 1e9 > 0.6 * script_waits.SECONDS


def test_counts_are_exact_despite_forks_and_restarts(receiver: ProfileReceiver, site: Path) -> None:
    calls, queries = json.loads(profile(receiver, site, "stress.py", "1", "300"))

    wait_for(lambda: receiver.total("calls") >= calls and receiver.total("queries") >= queries, "the counts arrive")
    assert (receiver.total("calls"), receiver.total("queries")) == (calls, queries)


def test_parallel_threads_have_exact_counts_and_no_data_race(
    receiver: ProfileReceiver, site: Path, tmp_path: Path
) -> None:
    agent = shutil.copytree(site / "phlareweb", tmp_path / "phlareweb") / "agent"
    [extension], shim = agent.glob("_native.*.so"), PROGRAMS / "interpreter_locks.c"
    headers = run([interpreter(PYTHON), "-c", "import sysconfig; print(sysconfig.get_path('include'))"]).stdout.strip()
    flags = ["-std=gnu23", "-shared", "-fPIC", "-fvisibility=hidden", "-g", "-fsanitize=thread"]
    flags += ["-Wall", "-Wextra", "-Werror", "-Wno-tsan"]
    flags += [f"-Wl,--wrap={name}" for name in re.findall(r"__wrap_(\w+)", shim.read_text("utf-8"))]
    sources = [*(ROOT / "phlareweb/agent/native").glob("*.c"), shim]
    subprocess.run(["gcc", *flags, f"-I{headers}", *sources, "-o", extension], check=True)
    runtime = subprocess.check_output(["gcc", "-print-file-name=libtsan.so"], text=True).strip()
    # The collector calls this after it has stopped all other threads, which the shim cannot observe.
    (suppressions := tmp_path / "suppressions").write_text("race_top:call_traverse\n")
    options = f"ignore_noninstrumented_modules=1:report_thread_leaks=0:suppressions={suppressions}"
    variables = [f"LD_PRELOAD={runtime}", f"TSAN_OPTIONS={options}"]

    calls, queries = json.loads(profile(receiver, tmp_path, "stress.py", "1", "150", "4", variables=variables))

    wait_for(lambda: receiver.total("calls") >= calls and receiver.total("queries") >= queries, "the counts arrive")
    assert (receiver.total("calls"), receiver.total("queries")) == (calls, queries)
