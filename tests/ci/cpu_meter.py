"""A pytest plugin that appends the CPU seconds of each test file to the file in ``CPU_TIMES_FILE``.

The kernel counts them for this process and all its descendants, including daemons and those that still run. A server
that outlasts a test therefore counts for the test that its worker is running at the time.
"""

import ctypes
import os
import platform
import struct
import time
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.ci.cpu_report import LOOP_NAME, loop_seconds

_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
_TYPE_SOFTWARE, _TASK_CLOCK, _INHERIT, _CLOSE_ON_EXEC, _ATTRIBUTE_BYTES = 1, 1, 2, 8, 64
#: A core's speed varies with the load on its neighbours, so the reference loop is timed throughout the run.
_LOOP_PERIOD_SECONDS = 30


class CpuMeter:
    """Needs root, or ``kernel.perf_event_paranoid`` of 1 or less. Raises OSError otherwise."""

    def __init__(self, path: str) -> None:
        attributes = struct.pack("IIQQQQQ", _TYPE_SOFTWARE, _ATTRIBUTE_BYTES, _TASK_CLOCK, 0, 0, 0, _INHERIT)
        self._counter = ctypes.CDLL(None, use_errno=True).syscall(
            _PERF_EVENT_OPEN[platform.machine()], attributes.ljust(_ATTRIBUTE_BYTES, b"\0"), 0, -1, -1, _CLOSE_ON_EXEC
        )
        if self._counter < 0:
            raise OSError(ctypes.get_errno(), "the CPU time of the tests cannot be counted")
        self._path = path
        self._seconds = Counter({"collection": time.process_time()})
        self._read_seconds = 0.0
        self._loops: list[float] = []
        self._loop_due = 0.0

    def _charge(self, name: str) -> None:
        """Give the CPU time since the previous call to ``name``."""
        seconds = struct.unpack("Q", os.read(self._counter, 8))[0] / 1e9
        self._seconds[name] += seconds - self._read_seconds
        self._read_seconds = seconds

    def pytest_collection_finish(self) -> None:
        self._charge("collection")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[None]:
        result = yield
        self._charge(item.nodeid.partition("::")[0])
        if time.monotonic() >= self._loop_due:
            self._loops.append(loop_seconds())
            self._loop_due = time.monotonic() + _LOOP_PERIOD_SECONDS
        return result

    def pytest_sessionfinish(self) -> None:
        rows = [*self._seconds.items(), *((LOOP_NAME, seconds) for seconds in self._loops)]
        with open(self._path, "a", encoding="utf-8") as file:
            file.write("".join(f"{name} {seconds:.4f}\n" for name, seconds in rows))


def pytest_configure(config: pytest.Config) -> None:
    # Tests that run pytest themselves must not be counted twice.
    path = os.environ.pop("CPU_TIMES_FILE", "") if "PYTEST_XDIST_WORKER" in os.environ else ""
    if path:
        try:
            config.pluginmanager.register(CpuMeter(path))
        except OSError as error:
            print(error)
