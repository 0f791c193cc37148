"""A call's wall time is on the lines that it waited for, as an independent reference finds them in the same process."""

from __future__ import annotations

import json
import signal
import sys

import pytest

from tests.integration.agent.programs import blocked_loop, script_waits, spawning_requests
from tests.integration.agent.receiver import ProfileReceiver, run
from tests.integration.agent.waits import measure_generated, measure_stack
from tests.support.agent.interpreters import interpreter
from tests.support.clients.toolchains import python_with
from tests.support.cluster import postgresql
from tests.support.cluster.cluster import wait_for
from tests.support.waits.shares import largest_error

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

#: Of a line's share. The usual error is 0.02, but a busy machine takes fewer samples. A wrong rule errs by 0.3 or more.
TOLERANCE = 0.2
needs_postgresql = pytest.mark.skipif(postgresql.skip_reason() is not None, reason=postgresql.skip_reason() or "")


def executable(python: str) -> str:
    """Without a version, return the Python that has the tests' packages."""
    return interpreter(python) if python else sys.executable


@pytest.mark.parametrize(
    ("python", "loop", "seed"),
    [
        ("", "asyncio", 50),  # it has more tasks than one cycle samples
        ("", "uvloop", 31),
        ("3.12", "asyncio", 33),
        ("3.13", "asyncio", 34),
        ("3.14", "asyncio", 28),
        ("3.15", "asyncio", 25),
    ],
)
def test_each_line_of_a_generated_program_has_its_share(python: str, loop: str, seed: int) -> None:
    lines = measure_generated(executable(python), loop, seed, "added")

    assert lines.error < TOLERANCE, lines


@pytest.mark.parametrize("seed", [1, 2])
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
def test_each_line_of_a_real_stack_has_its_share(stack: str, loop: str) -> None:
    lines = measure_stack(stack, loop)

    assert lines.error < TOLERANCE, lines


@pytest.mark.parametrize(
    ("name", "python"),
    [*((name, "") for name in script_waits.TRUTHS), ("wrapped_coroutine", "3.15"), ("thread_pool", "3.15")],
)
def test_a_run_has_the_waits_of_its_tasks_jobs_and_workers(receiver: ProfileReceiver, name: str, python: str) -> None:
    program = python_with(*script_waits.PACKAGES) if name in script_waits.NEED_PACKAGES else executable(python)
    receiver.profile([str(program), "script_waits.py", name])
    wait_for(lambda: receiver.total("runs") == 1, 30, "the run arrives")

    def seconds(function: str) -> float:
        return receiver.total("backlog_wall", function) / 1e9

    assert seconds(script_waits.TRUTHS[name]) > 0.6 * script_waits.SECONDS
    assert seconds("upload") == pytest.approx(script_waits.SECONDS, rel=0.4)
    # Among thousands of tasks, one sample stands for up to 0.75 s. It may hit the cancellation of the forgotten ones.
    assert seconds("heartbeat") + seconds("forgotten") < (0.9 if "many_tasks" in name else 0.6)
    assert seconds("") <= 1.1 * receiver.total("duration", __name__="runs") / 1e9


_HANGING_SCRIPT = """
import asyncio, os, sys, threading, time
async def forgotten(): await asyncio.sleep(60)
async def fetch(): await asyncio.sleep(60)
def prepare(): time.sleep(1)
async def main():
    background = asyncio.create_task(forgotten())
    threading.Timer(2, os.kill, [os.getpid(), 15]).start()
    await (asyncio.gather(fetch()) if sys.argv[1] == "child" else fetch())
prepare()
asyncio.run(main())
"""


@pytest.mark.parametrize("task", ["main", "child"])
def test_a_run_that_is_killed_in_its_event_loop_has_the_wait_that_hung(receiver: ProfileReceiver, task: str) -> None:
    assert run([*receiver.phlare_run(), sys.executable, "-c", _HANGING_SCRIPT, task]).returncode == -signal.SIGTERM
    wait_for(lambda: receiver.total("runs") == 1, 30, "the run arrives")

    seconds = {name: receiver.total("backlog_wall", name) / 1e9 for name in ("prepare", "fetch", "forgotten")}
    assert seconds == pytest.approx({"prepare": 1, "fetch": 2, "forgotten": 0}, rel=0.4)


@pytest.mark.parametrize("kind", ["run", "call"])
@pytest.mark.parametrize("name", blocked_loop.CASES)
def test_code_that_blocks_the_loop_has_the_time_by_which_it_delays_a_task(
    receiver: ProfileReceiver, name: str, kind: str
) -> None:
    seconds = float(receiver.profile([sys.executable, "blocked_loop.py", name, kind]).stdout)
    wait_for(lambda: receiver.total("calls") == 1, 30, "the call arrives")

    _, cause = blocked_loop.CASES[name]
    samples = receiver.select("wall", cause, task="blocked") + receiver.select("backlog_wall", cause)
    counted_ns = sum(sample.value for sample in samples if "call_state" not in sample.labels)
    assert counted_ns / 1e9 > 0.6 * seconds


def test_a_request_of_gevent_keeps_its_waits_and_owns_the_greenlets_that_it_spawns(receiver: ProfileReceiver) -> None:
    seconds = json.loads(receiver.profile([sys.executable, "spawning_requests.py"]).stdout)
    wait_for(lambda: receiver.total("calls", method="GET") == spawning_requests.REQUESTS, 30, "the calls arrive")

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
    wait_for(lambda: receiver.total("runs") == 1, 30, "the run arrives")

    in_workers = receiver.select("backlog_cpu", "worker")
    linked = [sample for sample in in_workers if "chained_jobs" in sample.functions]
    assert sum(sample.value for sample in linked) > 0.8 * sum(sample.value for sample in in_workers) > 0
