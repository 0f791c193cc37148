"""The profiler works on each common build of Python, with and without its C extension, and disturbs no program."""

from __future__ import annotations

import json
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.integration.agent.installation import installed
from tests.integration.agent.programs import awaited_tasks, linked_stacks
from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.agent.hook_contract import check_contract
from tests.support.agent.interpreters import interpreter
from tests.support.agent.stack_links import assert_linked
from tests.support.cases import all_for_release_but, for_release
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("interpreters")]

FALLBACKS = ("3.14t", "no-compiler")
_SHORT_JOBS = """from concurrent.futures import ThreadPoolExecutor
def score(count):
    total = 0
    for n in range(count):
        total += n * n % 7
    return total
with ThreadPoolExecutor(4) as pool:
    list(pool.map(score, [20_000] * 1000))
"""
_CONCATENATION = """import sys, time
def build(head, body):
    for n in range(20_000):
        size = abs(n)
        page = head + body
        page = None
end = time.process_time() + 1
while time.process_time() < end:
    build("h" * 100, "b" * 100_000)
print(sys._jit.is_enabled())
"""

Profile = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(scope="module")
def without_compiler(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return installed(tmp_path_factory.mktemp("no-compiler"), sys.executable, CC="/nonexistent")


@pytest.fixture
def profile(receiver: ProfileReceiver, request: pytest.FixtureRequest) -> Profile:
    """Runs both ``phlare run`` and a program in the named Python, and checks that the program succeeds."""

    def profile_in(name: str, *program: str) -> subprocess.CompletedProcess[str]:
        python, path = interpreter(name), request.getfixturevalue("without_compiler") if name == "no-compiler" else ROOT
        phlare = [python, "-c", "from phlareweb.entry import phlare; phlare()"]
        done = run([*phlare, "run", "--url", receiver.url, "--", python, *program], PYTHONPATH=str(path))
        assert done.returncode == 0, done.stderr
        notices = [line for line in done.stderr.splitlines() if "phlare: profiling" not in line]
        assert ["compiled part" in line for line in notices] == [True] * (name in FALLBACKS), done.stderr
        return done

    return profile_in


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
@pytest.mark.parametrize("python", ["no-compiler", *for_release("default", "3.12", "3.14", "3.14t")])
def test_cpu_time_has_the_right_function_and_label(
    receiver: ProfileReceiver, profile: Profile, python: str, kind: str
) -> None:
    used = json.loads(profile(python, "three_workers.py", kind).stdout)
    wait_for(lambda: receiver.cpu_seconds() >= sum(used.values()), "all CPU time arrives")

    right = sum(min(seconds, receiver.cpu_seconds(name, step=name)) for name, seconds in used.items())
    print(f"{python} {kind}: {right / sum(used.values()):.0%}")
    # Under a GIL, the fallback does not see the last milliseconds of a thread's burst.
    assert right >= (0.6 if (python, kind) == ("no-compiler", "threads") else 0.8) * sum(used.values())
    assert receiver.total("wall", "serve_async" if kind == "asyncio" else "wait", step="parse") > 0


@pytest.mark.parametrize("python", ["default", "no-compiler", *for_release("3.12", "3.14", "3.14t")])
def test_a_task_leaves_the_wall_time_to_the_task_that_it_awaits(
    receiver: ProfileReceiver, profile: Profile, python: str
) -> None:
    profile(python, "awaited_tasks.py")
    wait_for(lambda: receiver.total("calls") == len(awaited_tasks.CALLS), "the calls arrive")

    for name, (_, work) in awaited_tasks.CALLS.items():
        assert receiver.total("wall", work.__name__, task=name) > 0.8 * receiver.total("wall", task=name), name


@pytest.mark.parametrize("python", ["no-compiler", *for_release("3.12", "3.14t")])
def test_a_wait_in_a_child_task_or_a_pool_has_the_line_that_started_it(
    receiver: ProfileReceiver, profile: Profile, python: str
) -> None:
    profile(python, "linked_stacks.py", "waits", "asyncio")

    assert_linked(receiver, "wall", linked_stacks.WAITING)
    assert any(sample.functions[0].startswith("Python 3.") for sample in receiver.select("packages"))


@pytest.mark.parametrize(
    "command",
    all_for_release_but(
        ["3.14", "3.14 -X thread_inherit_context=1", "3.14t", "3.14t -X thread_inherit_context=0", "no-compiler"],
        "3.14",
        "no-compiler",
    ),
)
def test_a_thread_counts_for_a_call_only_while_it_runs_a_job_during_that_call(
    receiver: ProfileReceiver, profile: Profile, command: str
) -> None:
    seconds = json.loads(profile(*command.split(), "other_threads.py").stdout)
    wait_for(lambda: receiver.total("calls") == len(seconds), "all calls arrive")

    in_threads = {name: receiver.total("wall", "_bootstrap", task=name) / 1e9 for name in seconds}
    assert in_threads["plain_thread"] == 0
    assert in_threads["idle_pool"] < 0.2 * seconds["idle_pool"]
    if command.split()[0] in FALLBACKS:
        assert 0.3 * seconds["outliving_job"] < in_threads["outliving_job"] < 1.5 * seconds["outliving_job"]
    else:  # the call does not wait for that job
        assert in_threads["outliving_job"] < 0.2 * seconds["outliving_job"]


@pytest.mark.parametrize(
    "name",
    [
        "finalizers_and_mocks",
        "collector_setting",
        "local_variables",
        "sigterm_after_long_callback",
        "own_wakeup_descriptor",
        "output_of_children",
    ],
)
def test_the_fallback_does_not_disturb_the_program(profile: Profile, name: str) -> None:
    assert profile("no-compiler", "undisturbed.py", name).stdout == ""


def test_the_native_recorder_runs_no_finalizer_and_no_mock(profile: Profile) -> None:
    assert profile("default", "undisturbed.py", "finalizers_and_mocks").stdout == ""


@pytest.mark.release
def test_threads_are_profiled_where_no_timer_can_be_created(receiver: ProfileReceiver) -> None:
    done = receiver.profile(["prlimit", "--sigpending=0", sys.executable, "three_workers.py", "threads"])

    seconds = json.loads(done.stdout)["encode"]
    wait_for(lambda: receiver.cpu_seconds("encode", step="encode") > 0.7 * seconds, "the CPU time arrives")


def test_the_fallback_does_not_blame_a_wait_for_short_work(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("no-compiler", "known_costs.py", "short_threads", "0.5")
    wait_for(lambda: receiver.cpu_seconds() >= 0.5, "all CPU time arrives")

    assert receiver.cpu_seconds("wait") < 0.1


@pytest.mark.release
def test_the_fallback_does_not_give_short_work_to_long_work(receiver: ProfileReceiver, profile: Profile) -> None:
    used = json.loads(profile("no-compiler", "mixed_steps.py").stdout)
    wait_for(lambda: receiver.cpu_seconds() >= sum(used.values()), "all CPU time arrives")

    assert 0.5 * used["long_step"] < receiver.cpu_seconds("long_step") < 1.1 * used["long_step"]


@pytest.mark.release
def test_the_fallback_does_not_blame_a_return_without_a_gil(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("3.14t", "-c", _SHORT_JOBS)
    wait_for(lambda: receiver.cpu_seconds("score") > 0.2, "the CPU time arrives")

    on_return = [sample for sample in receiver.select("cpu") if (sample.functions[0], sample.lines[0]) == ("score", 6)]
    assert on_return == []


@pytest.mark.parametrize("python", ["3.15", *for_release("3.14")])
def test_under_the_jit_no_line_has_the_time_of_another(receiver: ProfileReceiver, python: str) -> None:
    done = receiver.profile([interpreter(python), "-c", _CONCATENATION], PYTHON_JIT="1")
    wait_for(lambda: receiver.cpu_seconds("build") > 0.5, "the CPU time arrives")

    on_cheap_line = [one for one in receiver.select("cpu") if (one.functions[0], one.lines[0]) == ("build", 4)]
    assert sum(one.value for one in on_cheap_line) < 0.1 * receiver.total("cpu", "build")
    assert (done.stdout, "JIT" in done.stderr) == ("True\n", True)


def test_the_main_interpreter_is_profiled_beside_subinterpreters(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("3.14", "undisturbed.py", "subinterpreters")

    wait_for(lambda: receiver.cpu_seconds("compute") > 0.2, "the CPU time arrives")


def test_a_thread_has_its_waits_after_it_has_left_a_subinterpreter(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("3.14", "undisturbed.py", "wait_after_subinterpreter")

    wait_for(lambda: receiver.total("wall", "wait") > 0.9e9, "the waits arrive")


def test_an_unsupported_child_is_reported_once_and_not_in_its_own_output(receiver: ProfileReceiver) -> None:
    done = run([*receiver.phlare_run(), interpreter("3.10"), "undisturbed.py", "output_of_children"])

    [line] = done.stderr.splitlines()
    assert ("Python 3.10" in line, done.returncode) == (True, 0)


@pytest.mark.release
def test_an_extension_that_the_newest_python_built_profiles_an_older_one(
    receiver: ProfileReceiver, tmp_path: Path
) -> None:
    site = installed(tmp_path, interpreter("3.15"))
    program = [interpreter("default"), "three_workers.py", "asyncio"]

    done = run([str(site / "bin" / "phlare"), "run", "--url", receiver.url, "--", *program], PYTHONPATH=str(site))

    assert (done.returncode, "compiled part" in done.stderr) == (0, False), done.stderr
    wait_for(lambda: receiver.cpu_seconds("parse", step="parse") > 0, "the CPU time arrives")


@pytest.mark.release
def test_each_package_of_the_server_has_a_wheel_for_the_newest_python() -> None:
    options = ["--quiet", "--dry-run", "--only-binary=:all:", "--requirement", ROOT / "requirements.txt"]

    done = subprocess.run([interpreter("3.15"), "-m", "pip", "install", *options], capture_output=True, text=True)

    assert done.returncode == 0, done.stderr


@pytest.mark.release
@pytest.mark.parametrize("python", ["3.12", "3.13", "3.14", "3.14t"])
def test_every_hook_keeps_the_contract(python: str, tmp_path: Path) -> None:
    """Only libraries in pure Python can be imported from this environment."""
    packages = "anyio asgiref celery django flask httpcore2 jinja2 redis sqlalchemy starlette urllib3 uvicorn werkzeug"
    for name in ("cryptography", "psutil"):  # optional, and compiled
        (tmp_path / f"{name}.py").write_text("raise ImportError")
    path = f"{tmp_path}:{ROOT}:{sysconfig.get_path('purelib')}"

    recorder = "fallback" if python in FALLBACKS else "native"
    check_contract(interpreter(python), recorder, *packages.split(), PYTHONPATH=path)
