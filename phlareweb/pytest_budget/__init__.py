"""A pytest plugin that enforces a CPU time budget on a test, or on a function that it calls.

Projects enable it in their ``conftest.py``. The plugin is deliberately not registered as an entry point. With an entry
point, pytest would rewrite the assertions in all of this package's modules, in every environment that has the package.
That takes a minute.

The plugin measures process CPU time over all threads, so a busy machine does not cause failures. Tests without the
``cpu_budget`` marker are unaffected.
"""

from __future__ import annotations

import time
from collections.abc import Generator
from dataclasses import dataclass
from typing import Any, Final

import pytest

from phlareweb.pytest_budget.function_time import Stopwatch, cost_of_a_call, measured

_MARKER: Final = "cpu_budget"
#: The relative uncertainty of the subtracted overhead. Calibration calls run back to back, unlike real calls.
_COST_ERROR: Final = 0.25


@dataclass(frozen=True, slots=True)
class Took:
    """The CPU time of a test or a function, in milliseconds."""

    what: str
    time: float
    error: float = 0.0  #: the uncertainty, in both directions
    elsewhere: float = 0.0  #: the part spent outside the test's thread

    def __str__(self) -> str:
        error = f" (give or take {self.error:.1f} ms)" if self.error > self.time / 20 else ""
        elsewhere = f", {self.elsewhere:.1f} ms of it in other threads" if self.elsewhere > self.time / 20 else ""
        return f"{self.what} took {self.time:.1f} ms of CPU{error}{elsewhere}"

    def judge(self, budget: float) -> tuple[str, str]:
        """Return a failure message and a warning.

        The warning is set if the measurement is inconclusive. If the budget is met, neither is set.
        """
        if self.time > budget:
            return f"{self}; the budget is {budget:g} ms.", ""
        is_sure = self.time + self.error <= budget
        return "", "" if is_sure else f"{self}, which may be over the budget of {budget:g} ms."


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    explained = "CPU time budget for the whole test, or for one function and its callees"
    config.addinivalue_line("markers", f'{_MARKER}(milliseconds, function=""): {explained}')


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, Any, Any]:
    """Run a test. Fail the test if it exceeds a budget, or if a function with a budget is never called."""
    budgets = [_budget(*marker.args, **marker.kwargs) for marker in item.iter_markers(_MARKER)]
    if not budgets:
        return (yield)
    with measured({function for _, function in budgets if function}) as watches:
        started, own_started = time.process_time(), time.thread_time()
        result = yield
        own, took = time.thread_time() - own_started, time.process_time() - started
    inside, outside = cost_of_a_call() if watches else (0.0, 0.0)
    cost = 1000 * outside * sum(watch.calls for watch in watches.values())
    test = Took("The test", 1000 * took - cost, cost * _COST_ERROR, 1000 * (took - own))
    failures = []
    for milliseconds, function in budgets:
        if function and not watches[function].calls:
            failures.append(_never_ran(function))
            continue
        measurement = _of_function(function, watches[function], inside) if function else test
        failure, warning = measurement.judge(milliseconds)
        failures += [failure] if failure else []
        if warning:
            item.warn(pytest.PytestWarning(warning))
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)
    return result


def _budget(milliseconds: float, function: str = "") -> tuple[float, str]:
    return milliseconds, function


def _of_function(name: str, watch: Stopwatch, cost_seconds: float) -> Took:
    cost = 1000 * cost_seconds * watch.calls
    return Took(name, max(1000 * watch.seconds - cost, 0.0), cost * _COST_ERROR)


def _never_ran(function: str) -> str:
    return (
        f"{function} never ran in this test, so its budget cannot be checked. Only Python functions in the "
        "test's own process are measured, under the name they were defined with. Asynchronous generators "
        "are not measured."
    )
