"""A call's wall time is on the lines that it waited for, as an independent reference finds them in the same process."""

from __future__ import annotations

import json
import signal
import sys

import pytest

from tests.integration.agent.programs import blocked_loop, parked_waits, script_waits, spawning_requests
from tests.integration.agent.receiver import ProfileReceiver, run
from tests.integration.agent.waits import measure_generated, measure_stack
from tests.support.agent.interpreters import interpreter
from tests.support.agent.parked_waits import ON_REQUEST, assert_exact_path
from tests.support.cases import cases, for_release
from tests.support.clients.toolchains import python_with
from tests.support.cluster import postgresql
from tests.support.waiting import wait_for
from tests.support.waits.shares import largest_error

pytestmark = pytest.mark.integration

#: Of a line's share. The usual error is 0.02, but a busy machine takes fewer samples. A wrong rule errs by 0.3 or more.
TOLERANCE = 0.2
needs_postgresql = pytest.mark.skipif(postgresql.skip_reason() is not None, reason=postgresql.skip_reason() or "")


def executable(python: str) -> str:
    """Without a version, return the Python that has the tests' packages."""
    return interpreter(python) if python else sys.executable


@pytest.mark.default_pace
@pytest.mark.parametrize(
    ("python", "loop", "seed"),
    [
        ("", "asyncio", 50),  # it has more tasks than one cycle samples
        *for_release(
            ("", "uvloop", 31),
            ("3.12", "asyncio", 33),
            ("3.13", "asyncio", 34),
            ("3.14", "asyncio", 28),
            ("3.15", "asyncio", 25),
        ),
    ],
)
def test_each_line_of_a_generated_program_has_its_share(python: str, loop: str, seed: int) -> None:
    lines = measure_generated(executable(python), loop, seed, "added")

    assert lines.error < TOLERANCE, lines


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.release
def test_middleware_keep_alives_and_forgotten_work_change_no_line(seed: int) -> None:
    _, without_additions = measure_generated(sys.executable, "asyncio", seed, "plain")
    measured, _ = measure_generated(sys.executable, "asyncio", seed, "added")

    assert largest_error(measured, without_additions) < TOLERANCE, (measured, without_additions)


@pytest.mark.parametrize(
    ("stack", "loop"),
    [
        ("starlette_middleware", "uvloop"),
        ("fastapi_events", "asyncio"),
        ("sse_starlette", "uvloop"),
        ("anyio_pipeline", "asyncio"),
        ("django_asgi", "asyncio"),
        ("aiohttp_server", "uvloop"),
        pytest.param("asyncpg_pool", "uvloop", marks=needs_postgresql),
        ("litestar_events", "asyncio"),
        ("openai_stream", "uvloop"),
    ],
)
@pytest.mark.release
@pytest.mark.alone
def test_each_line_of_a_real_stack_has_its_share(stack: str, loop: str) -> None:
    """On a crowded machine, a third of a request is spent running its libraries, which the reference leaves out."""
    lines = measure_stack(stack, loop)

    assert lines.error < TOLERANCE, lines


@pytest.mark.parametrize(
    ("name", "python"),
    [
        *((name, "") for name in parked_waits.WAITING_LINES if name != "tasks"),
        pytest.param("tasks", "", marks=pytest.mark.oldest),
        *(("wrapped_coroutine", python) for python in ("3.12", "3.13", "3.14")),
    ],
)
def test_a_run_has_exactly_the_lines_that_it_waited_for(receiver: ProfileReceiver, name: str, python: str) -> None:
    program = python_with(*parked_waits.PACKAGES) if name in parked_waits.NEED_PACKAGES else executable(python)

    done = run([*receiver.phlare_run(), str(program), "parked_waits.py", name], **ON_REQUEST)

    assert done.returncode == (-signal.SIGTERM if name.startswith("killed") else 0), done.stderr
    assert_exact_path(receiver, name)


@pytest.mark.parametrize("name", cases(script_waits.TRUTHS, release=["many_tasks"], oldest=["thread_pool"]))
def test_a_run_has_the_waits_of_its_jobs_and_workers(receiver: ProfileReceiver, name: str) -> None:
    receiver.profile([sys.executable, "script_waits.py", name])
    wait_for(lambda: receiver.total("runs") == 1, "the run arrives")

    def seconds(function: str) -> float:
        return receiver.total("backlog_wall", function) / 1e9

    # A slow machine only lengthens a sleep. The run's duration is the upper bound of all of them together.
    assert min(seconds(script_waits.TRUTHS[name]), seconds("upload")) > 0.6 * script_waits.SECONDS
    assert seconds("heartbeat") + seconds("forgotten") < seconds(script_waits.TRUTHS[name]) / 2
    assert seconds("") <= 1.1 * receiver.total("duration", __name__="runs") / 1e9


@pytest.mark.parametrize("kind", ["call", *for_release("run")])
@pytest.mark.parametrize("name", blocked_loop.CASES)
def test_code_that_blocks_the_loop_has_the_time_by_which_it_delays_a_task(
    receiver: ProfileReceiver, name: str, kind: str
) -> None:
    seconds = float(receiver.profile([sys.executable, "blocked_loop.py", name, kind]).stdout)
    wait_for(lambda: receiver.total("calls") == 1, "the call arrives")

    _, cause = blocked_loop.CASES[name]
    samples = receiver.select("wall", cause, task="blocked") + receiver.select("backlog_wall", cause)
    counted_ns = sum(sample.value for sample in samples if "call_state" not in sample.labels)
    assert counted_ns / 1e9 > 0.6 * seconds


def test_a_request_of_gevent_keeps_its_waits_and_owns_the_greenlets_that_it_spawns(receiver: ProfileReceiver) -> None:
    seconds = json.loads(receiver.profile([sys.executable, "spawning_requests.py"]).stdout)
    wait_for(lambda: receiver.total("calls", method="GET") == spawning_requests.REQUESTS, "the calls arrive")

    def wall_seconds(function: str) -> float:
        samples = receiver.select("wall", function, method="GET") + receiver.select("backlog_wall", function)
        return sum(sample.value for sample in samples if "call_state" not in sample.labels) / 1e9

    for function in ("join", "pause"):
        assert wall_seconds(function) == pytest.approx(seconds[function], rel=0.2), function
    assert wall_seconds("forgotten") == 0
    assert receiver.cpu_seconds("compute", method="GET") > 0.5 * seconds["compute"]
    assert all("join" in sample.functions for sample in receiver.select("cpu", "compute"))


def test_the_jobs_of_a_run_continue_the_line_that_started_them(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "script_waits.py", "chained_jobs"])
    wait_for(lambda: receiver.total("runs") == 1, "the run arrives")

    in_workers = receiver.select("backlog_cpu", "worker")
    linked = [sample for sample in in_workers if "chained_jobs" in sample.functions]
    assert sum(sample.value for sample in linked) > 0.8 * sum(sample.value for sample in in_workers) > 0
