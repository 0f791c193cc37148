"""What the C extension records. These tests run it under AddressSanitizer and UndefinedBehaviorSanitizer."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable

import psutil
import pytest

from phlareweb.agent.schemas import MAX_FRAMES
from tests.integration.agent.programs import linked_stacks, nested_loops, planned, steady
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, environment, run
from tests.support.agent.interpreters import interpreter
from tests.support.agent.stack_links import assert_linked
from tests.support.cases import for_release
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("sanitizers")]

#: As in ``recorded.py``.
WAIT_SECONDS, TEXT_BYTES, CALLS = 2.5, 9_000_000, 1000
STRESS_SEED, STRESS_STEPS = (os.environ.get("PHLARE_STRESS") or "1 300").split()

Profile = Callable[..., str]


@pytest.fixture
def profile(receiver: ProfileReceiver, sanitized: list[str]) -> Profile:
    def run_program(*arguments: str, python: str = "", status: int = 0, **variables: str) -> str:
        command = [*sanitized, interpreter(python) if python else sys.executable, *arguments]
        done = run([*receiver.phlare_run(), *command], **variables)
        assert done.returncode == status, done.stderr
        assert not any(text in done.stderr for text in ("Sanitizer", "Error", "dropped", "compiled part")), done.stderr
        return done.stdout

    return run_program


@pytest.mark.parametrize("python", ["", *for_release("3.14")])
def test_counts_are_exact_despite_forks_thread_churn_generated_code_and_exits(
    receiver: ProfileReceiver, profile: Profile, python: str
) -> None:
    settings = {"PHLARE_AGENT_NATIVE_MEMORY": "1", "PHLARE_AGENT_SAMPLE_RATE": "1000", "PHLARE_AGENT_STALL_MS": "10"}

    calls, queries = json.loads(profile("stress.py", STRESS_SEED, STRESS_STEPS, python=python, **settings))

    wait_for(lambda: receiver.total("calls") >= calls and receiver.total("queries") >= queries, "the counts arrive")
    assert (receiver.total("calls"), receiver.total("queries")) == (calls, queries)


def test_the_encoder_agrees_with_python(profile: Profile) -> None:
    code = "import encoders; encoders.compare_encoders(); print(encoders._native.__file__)"

    assert "sanitized" in profile("-c", code)


@pytest.mark.parametrize("style", ["asyncio", *for_release("sync")])
@pytest.mark.default_pace
def test_a_steady_service_has_exact_totals_and_the_stacks_of_a_slow_call(
    receiver: ProfileReceiver, profile: Profile, style: str
) -> None:
    calls = int(profile("steady.py", style, PHLARE_AGENT_UPLOAD_SECONDS="1"))
    wait_for(lambda: receiver.total("calls") == calls, "all calls arrive")

    times, counts = (receiver.select(kind, "listen", __name__="wall") for kind in ("wall", "samples"))
    assert sum(time.value >= count.value * 500e6 for time, count in zip(times, counts, strict=True)) >= 3  # thinned
    assert receiver.total("wall", task="busy") == pytest.approx(receiver.total("duration", __name__="calls"), rel=0.25)
    assert receiver.total("wall", "retry", __name__="call_samples") / 1e9 > 0.8 * steady.OUTLIER_SECONDS
    assert receiver.total("used", "[sampler threads]") > 0
    assert 0 < receiver.total("used", "[program]") <= receiver.total("cpu")


@pytest.mark.default_pace
@pytest.mark.release
def test_a_plan_thins_only_ordinary_calls_and_their_weights_add_up(profile: Profile) -> None:
    weights = json.loads(profile("planned.py"))

    assert min(weights["busy"]) == planned.PERIOD_NS
    assert sum(weights["busy"]) / 1e9 == pytest.approx(planned.CPU_SECONDS, rel=0.6)
    for task in ("slow", "rare", "traced"):
        assert min(weights[task]) < planned.PERIOD_NS / 2, task


@pytest.mark.default_pace
@pytest.mark.release
def test_thinned_samples_give_each_function_its_true_time(receiver: ProfileReceiver) -> None:
    report = json.loads(receiver.profile([sys.executable, "thinned.py"]).stdout)

    assert report["cpu_per_sample"] > 0.012  # the plan has applied
    print(report)
    # A function has 60 samples or more, so this is over three standard errors.
    assert report["shown"] == pytest.approx(report["true"], rel=0.4)


def test_work_in_an_eager_task_has_its_parent_once(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("linked_stacks.py", "computes", "asyncio", python="3.14")

    assert_linked(receiver, "cpu", linked_stacks.COMPUTING)


def test_a_cut_stack_has_a_marker_and_its_root(receiver: ProfileReceiver, profile: Profile) -> None:
    code = "import recorded; recorded.deep_stack(); from phlareweb.agent import _native; print(_native.__file__)"

    assert "sanitized" in profile("-c", code)

    wait_for(lambda: receiver.cpu_seconds("compute") > 0, "the CPU time arrives")
    for one in receiver.select("cpu", "compute"):
        assert one.functions[-3:] == ("descend", "deep_stack", "<module>")
        assert (one.functions.count("[truncated]"), len(one.functions)) == (1, MAX_FRAMES)


@pytest.mark.parametrize("python", ["", *for_release("3.12", "3.14")])
def test_tasks_have_their_latest_name_and_the_wall_time_for_which_their_call_awaits_them(
    receiver: ProfileReceiver, profile: Profile, python: str
) -> None:
    profile("recorded.py", "tasks", python=python)
    wait_for(lambda: receiver.total("calls") == 1, "the call arrives")

    assert receiver.cpu_seconds("rename_itself", task="import-_") > 0.02
    assert receiver.cpu_seconds("get_renamed", task="export") > 0.02
    duration_ns = receiver.total("duration", __name__="calls")
    assert receiver.total("wall", __name__="call_samples") == duration_ns
    # The first samples of so long a call are sent before its duration is known, so they are not scaled to it.
    assert receiver.total("wall", task="all") == pytest.approx(duration_ns, rel=0.1)
    for function in ("in_generator", "in_context_manager", "in_awaitable"):
        assert receiver.total("wall", function, task="all") == pytest.approx(duration_ns / 3, rel=0.3), function


@pytest.mark.parametrize(
    ("program", "python"), [("job", ""), *for_release(("job", "3.14"), ("django wsgi", ""), ("django asgi", ""))]
)
def test_a_thread_that_waits_for_a_coroutine_leaves_the_wall_time_to_it(
    receiver: ProfileReceiver, profile: Profile, program: str, python: str
) -> None:
    call, caller = ({"task": "job"}, "job") if program == "job" else ({"route": "/"}, "middleware.<locals>.<lambda>")

    seconds = json.loads(profile("nested_loops.py", *program.split(), python=python, PHLARE_AGENT_SAMPLE_RATE="500"))
    wait_for(lambda: receiver.total("calls") == nested_loops.CALLS, "the calls arrive")

    for function in ("fetch", "save"):
        assert receiver.total("wall", function, **call) / 1e9 == pytest.approx(seconds[function], abs=1.2), function
    linked_ns = sum(one.value for one in receiver.select("wall", "fetch", **call) if caller in one.functions)
    assert linked_ns > 0.8 * receiver.total("wall", "fetch", **call)


def test_a_loop_keeps_the_wall_time_of_a_call_that_has_no_tasks(receiver: ProfileReceiver, profile: Profile) -> None:
    seconds = json.loads(profile("nested_loops.py", "foreign_context"))
    wait_for(lambda: receiver.total("calls") == nested_loops.CALLS, "the calls arrive")

    assert receiver.total("wall", "select", task="job") / 1e9 > 0.8 * sum(seconds.values())


@pytest.mark.oldest
def test_a_suspended_greenlet_has_wall_time(receiver: ProfileReceiver) -> None:
    # Without sanitizers, which reject the stack copies that greenlet makes.
    receiver.profile([sys.executable, "recorded.py", "greenlets"])

    wait_for(lambda: receiver.total("wall", "pause", task="Greenlet-_") > 0.5e9 * WAIT_SECONDS, "the wait arrives")
    assert receiver.total("wall", "pause", task="poll-_") > 0.5e9 * WAIT_SECONDS


@pytest.mark.release
def test_work_in_the_greenlets_of_sqlalchemy_has_the_coroutine_that_awaits_it(receiver: ProfileReceiver) -> None:
    seconds = json.loads(receiver.profile([sys.executable, "recorded.py", "orm_greenlets"]).stdout)
    wait_for(lambda: receiver.total("queries") == 20, "the last upload arrives")

    for caller, expected in seconds.items():
        inside = [one for one in receiver.select("cpu", "hydrate") if one in receiver.select("cpu", caller)]
        assert sum(one.value for one in inside) / 1e9 == pytest.approx(expected, rel=0.35), caller
    for one in (*receiver.select("cpu", "compute"), *receiver.select("queries")):
        assert one.functions.count("orm_greenlets") == 1, one.functions


def test_a_growing_string_counts_once_and_rapid_allocations_are_estimated(receiver: ProfileReceiver) -> None:
    # Without sanitizers, whose realloc always copies.
    receiver.profile([sys.executable, "recorded.py", "memory"], "--memory", PHLARE_AGENT_UPLOAD_SECONDS="300")
    wait_for(lambda: receiver.total("alloc_space", "churn") > 27e9, "the allocations arrive")

    assert receiver.total("alloc_space", "churn") == pytest.approx(30e9, rel=0.1)
    assert receiver.total("alloc_space", "append") == pytest.approx(TEXT_BYTES, rel=0.25)
    assert max(one.value for one in receiver.select("inuse_space", "append")) == pytest.approx(TEXT_BYTES, rel=0.25)


@pytest.mark.parametrize("python", ["", *for_release("3.14")])
def test_a_lock_is_named_after_the_line_that_uses_it(receiver: ProfileReceiver, profile: Profile, python: str) -> None:
    profile("recorded.py", "locks", python=python)
    wait_for(lambda: receiver.total("hold", "locks") >= 2 * 0.02e9, "both holds arrive")

    line = (PROGRAMS / "recorded.py").read_text("utf-8").splitlines().index("    with guard, Query.cache_lock:") + 1
    names = {one.labels["lock"] for one in receiver.select("hold", "locks")}
    assert names == {f"recorded.py:{line}"}


def test_a_killed_process_loses_neither_calls_nor_samples(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("recorded.py", "killed", status=-signal.SIGKILL)

    wait_for(lambda: receiver.total("calls") == CALLS, "all calls arrive")
    wait_for(lambda: receiver.cpu_seconds("compute") > 0.1, "the last samples arrive")


def test_an_ended_call_gets_no_later_work(receiver: ProfileReceiver, profile: Profile) -> None:
    profile("recorded.py", "consecutive_calls")
    wait_for(lambda: receiver.total("calls") == 2, "the calls arrive")

    assert receiver.cpu_seconds("between_calls") > 0.1
    assert receiver.cpu_seconds(task="second") > 0.1
    assert receiver.cpu_seconds(task="first") < 0.05


def test_a_killed_uploader_is_replaced(receiver: ProfileReceiver, sanitized: list[str]) -> None:
    command = [*receiver.phlare_run(), *sanitized, sys.executable, "recorded.py", "serve_until_input"]
    with subprocess.Popen(command, cwd=PROGRAMS, env=environment(), stdin=subprocess.PIPE) as program:
        wait_for(lambda: bool(receiver.samples), "the first upload")
        [uploader] = [
            one
            for one in psutil.process_iter(["cmdline"])
            if f'"pid": {program.pid},' in "".join(one.info["cmdline"] or ())
        ]
        uploader.kill()
        before = receiver.cpu_seconds("compute", thread="MainThread")

        wait_for(lambda: receiver.cpu_seconds("compute", thread="MainThread") > before, "uploads resume")
    assert program.returncode == 0
