"""Passes the durations that pytest measures to the report of ``phlare run``. They are never uploaded.

The cases of a parametrized test are summed, because the stacks do not tell them apart.
"""

from __future__ import annotations

import sys
from types import CodeType
from typing import Any

from phlareweb.agent.delivery.profiles import Frame, Samples
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.stacks import code_frame
from phlareweb.agent.wrapping import wrap

#: The tests in one message.
_BATCH_SIZE = 200


def _frame_of(item: Any) -> Frame:
    """Return the first line of a test's function, as its samples name it. A doctest has only a place."""
    function = sys.modules["inspect"].unwrap(getattr(item, "function", None))
    if type(code := getattr(function, "__code__", None)) is CodeType:
        return code_frame(code, code.co_firstlineno)
    _, line, name = item.location
    return str(name), str(item.path), 0 if line is None else int(line) + 1


class _Session:
    def __init__(self, profiler: ProcessProfiler) -> None:
        self._profiler = profiler
        self._times: Samples = {}
        self._test: Frame = "", "", 0
        #: The first report goes out at once, because the uploader sums stacks by test only from then on.
        self._batch_size = 1

    def add(self, report: Any, item: Any, phase: str) -> None:
        if phase == "setup":  # after its teardown, reading the function of a unittest case would create a new instance
            self._test = _frame_of(item)
        times, duration_ns = self._times.setdefault(((self._test,), ()), [0, 0, 0]), round(report.duration * 1e9)
        times[0] += phase == "setup"
        times[1 if phase == "call" else 2] += duration_ns
        if len(self._times) >= self._batch_size:
            self.send()

    def send(self) -> None:
        times, self._times, self._batch_size = self._times, {}, _BATCH_SIZE
        if times:
            self._profiler.report_tests(times)


def _hook_session(profiler: ProcessProfiler, module: Any) -> None:
    if profiler.config.is_injected:  # only `phlare run` has a report
        session = _Session(profiler)
        wrap(sys.modules["_pytest.runner"], "call_and_report", after=session.add)
        wrap(module, "wrap_session", after=lambda _status: session.send())


HOOKS = {"_pytest.main": _hook_session}
