"""Components are probed concurrently. A hanging component is down after the timeout and occupies one thread."""

import threading
import time

import pytest

from ingest.operations.health import SLOW_SECONDS, ComponentCheck, Health, HealthChecks, worst
from tests.support.waiting import HANG_SECONDS


def fine() -> str:
    return "all well"


def test_results_are_in_the_order_of_the_probes() -> None:
    checks = HealthChecks(
        [ComponentCheck("a", "service", fine), ComponentCheck("b", "process", fine, is_timed=False)], time.monotonic
    )
    first, second = checks.components()
    assert (first.name, first.kind, first.health, first.detail) == ("a", "service", Health.OK, "all well")
    assert first.latency_ms is not None
    assert (second.name, second.latency_ms) == ("b", None)


@pytest.mark.parametrize(
    ("error", "detail"),
    [
        (ConnectionError("refused\n  by 10.0.0.7"), "refused by 10.0.0.7"),
        (KeyError(), "KeyError"),
        (ValueError("x" * 999), "x" * 300),
    ],
)
def test_failing_component_is_down_with_a_one_line_reason(error: Exception, detail: str) -> None:
    def fail() -> str:
        raise error

    (found,) = HealthChecks([ComponentCheck("a", "service", fail)], time.monotonic).components()
    assert (found.health, found.latency_ms, found.detail) == (Health.DOWN, None, detail)


def test_component_that_never_responded_is_starting_while_the_process_is_young() -> None:
    results = iter([False, True, False, False])
    ages = iter([True, True, False])

    def probe() -> str:
        if next(results):
            return ""
        raise TimeoutError("silent")

    checks = HealthChecks([ComponentCheck("a", "service", probe)], time.monotonic, is_young=lambda: next(ages))
    found = [checks.components()[0] for _ in range(4)]
    assert [one.health for one in found] == [Health.CHANGING, Health.OK, Health.DOWN, Health.DOWN]
    assert found[0].detail == "Starting: silent"


@pytest.mark.parametrize(
    ("seconds", "is_timed", "health"),
    [(SLOW_SECONDS - 0.01, True, Health.OK), (SLOW_SECONDS, True, Health.SLOW), (SLOW_SECONDS, False, Health.OK)],
)
def test_late_response_is_reported_as_slow(seconds: float, is_timed: bool, health: Health) -> None:
    now = [0.0]

    def take_a_while() -> str:
        now[0] += seconds
        return ""

    (found,) = HealthChecks([ComponentCheck("a", "service", take_a_while, is_timed)], lambda: now[0]).components()
    assert found.health is health


def test_hanging_component_is_down_and_occupies_only_one_thread() -> None:
    released, calls = threading.Event(), []

    def hang() -> str:
        calls.append(threading.current_thread())
        assert released.wait(HANG_SECONDS)
        return "back"

    checks = HealthChecks(
        [ComponentCheck("a", "service", hang), ComponentCheck("b", "service", fine)], time.monotonic, 0.05
    )
    for _ in range(3):
        hanging, other = checks.components()
        assert (hanging.health, hanging.detail) == (Health.DOWN, "No response for 0 s.")
        assert other.health is Health.OK
    assert len(calls) == 1
    released.set()
    calls[0].join(HANG_SECONDS)
    assert checks.components()[0].detail == "back"


def test_dynamic_components_are_probed_with_the_others_even_with_the_same_name() -> None:
    checks = HealthChecks([ComponentCheck("a", "service", fine)], time.monotonic)
    found = checks.components([ComponentCheck("a", "ingester", lambda: "another")])
    assert [(one.kind, one.detail) for one in found] == [("service", "all well"), ("ingester", "another")]
    assert len(checks.components()) == 1


@pytest.mark.parametrize(
    ("healths", "whole"),
    [
        ([], Health.OK),
        ([Health.OK, Health.CHANGING], Health.CHANGING),
        ([Health.SLOW, Health.CHANGING], Health.SLOW),
        ([Health.DOWN, Health.SLOW, Health.OK], Health.DOWN),
    ],
)
def test_overall_status_is_that_of_the_worst_component(healths: list[Health], whole: Health) -> None:
    assert worst(healths) is whole
