"""Profiles programs that also record their own critical path, for the tests and the benchmark of waits."""

from __future__ import annotations

import json
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from importlib.metadata import version
from typing import NamedTuple

from tests.integration.agent.receiver import receiving
from tests.support.clients.toolchains import python_with
from tests.support.cluster import postgresql
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import wait_for
from tests.support.waits.shares import largest_error, seconds_by_line

#: The functions of ``programs/served_waits.py``, each with the packages that it needs beyond those of the tests.
STACKS: dict[str, tuple[str, ...]] = {
    "starlette_middleware": (),
    "fastapi_events": (),
    "sse_starlette": (),
    "anyio_pipeline": (),
    "django_asgi": (),
    "aiohttp_server": (),
    "asyncpg_pool": (),
    "litestar_events": ("litestar==2.25.0",),
    "openai_stream": ("openai==3.80.0",),
}
#: What ``served_waits.py`` needs for every stack.
_SERVER_PACKAGES = ("anyio", "httpx2", "starlette", "uvicorn", "uvloop")


class LineSeconds(NamedTuple):
    """The wall time of a program's calls by line."""

    measured: Counter[str]  #: according to the profiler
    expected: dict[str, float]  #: according to the reference

    @property
    def error(self) -> float:
        """The largest difference between the two shares of a line."""
        return largest_error(self.measured, self.expected)


def measure_generated(python: str, loop: str, seed: int, variant: str, python_path: str = str(ROOT)) -> LineSeconds:
    """Run a generated program under the profiler that is found on ``python_path``."""
    return _measure([python, "generated_waits.py", loop, str(seed), variant], python_path, task="generated")


def measure_stack(stack: str, loop: str, python_path: str = str(ROOT)) -> LineSeconds:
    """Serve requests with one of ``STACKS``, under the profiler that is found on ``python_path``."""
    command = [_python_for(stack), "served_waits.py", loop, stack]
    with ExitStack() as servers:
        if stack == "asyncpg_pool":
            command.append(servers.enter_context(postgresql.running()).direct)
        return _measure(command, python_path, method="GET")


def _python_for(stack: str) -> str:
    if not STACKS[stack]:
        return sys.executable
    return str(python_with(*STACKS[stack], *(f"{name}=={version(name)}" for name in _SERVER_PACKAGES)))


def _measure(command: Sequence[str], python_path: str, **labels: str) -> LineSeconds:
    with receiving() as receiver:
        expected = json.loads(receiver.profile(command, PYTHONPATH=python_path).stdout)
        wait_for(
            lambda: receiver.total("duration", __name__="calls", **labels) / 1e9 > 0.95 * sum(expected.values()),
            "all calls arrive",
        )
        samples = receiver.select("wall", **labels) + receiver.select("backlog_wall", **labels)
    return LineSeconds(seconds_by_line(samples), expected)
