"""Tools that inspect a running process work on a profiled one."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.agent.receiver import environment, receiving
from tests.support.agent.interpreters import interpreter
from tests.support.cases import for_release
from tests.support.waiting import HANG_SECONDS

pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("other tools")]

#: An event loop starts all of the profiler's threads. Each sampling mode needs work of its kind.
PROGRAM = """
import asyncio, ctypes, os, time
def handle_order():
    try:
        raise LookupError
    except LookupError:
        end = time.monotonic() + 0.02
        while time.monotonic() < end: pass
async def serve_orders():
    ctypes.CDLL(None).prctl(0x59616D61, ctypes.c_ulong(-1))  # PR_SET_PTRACER, for any process
    print(os.getpid(), flush=True)
    while True:
        handle_order()
        await asyncio.sleep(0.02)
asyncio.run(serve_orders())
"""
_ATTACH = "-m profiling.sampling attach --duration 1 --sampling-rate 200"
_MODES = ("--mode wall", "--mode cpu", "--mode gil", "--mode exception", "--blocking", "--native")


def newest_python() -> str:
    return sys.executable if sys.version_info >= (3, 15) else interpreter("3.15")


@pytest.fixture(scope="module")
def pid() -> Iterator[str]:
    with receiving() as receiver:
        command = [*receiver.phlare_run(), newest_python(), "-c", PROGRAM]
        with subprocess.Popen(command, env=environment(), stdout=subprocess.PIPE, text=True) as program:
            try:
                yield program.stdout.readline().strip()
            finally:
                program.kill()


def output_of(*command: str, typed: str = "") -> str:
    done = subprocess.run(command, input=typed, capture_output=True, text=True, timeout=HANG_SECONDS)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(
    "arguments",
    [
        "-m profiling.sampling dump --all-threads --blocking",
        *for_release(*(f"{_ATTACH} --all-threads {mode}" for mode in _MODES)),
        f"{_ATTACH} --async-aware",
    ],
)
def test_the_sampler_of_python_sees_the_program(pid: str, arguments: str) -> None:
    assert "<module>" in (output := output_of(newest_python(), *arguments.split(), pid)) or "serve_orders" in output


def test_asyncio_lists_the_tasks(pid: str) -> None:
    assert "Task-1" in output_of(newest_python(), "-m", "asyncio", "ps", pid)


def test_pdb_attaches(pid: str) -> None:
    assert "42" in output_of(newest_python(), "-m", "pdb", "-p", pid, typed="p 6 * 7\nquit\n")


def test_py_spy_dumps_the_threads(pid: str) -> None:
    assert "<module>" in output_of(str(Path(sys.executable).with_name("py-spy")), "dump", "--pid", pid)
