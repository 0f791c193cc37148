"""A test that exceeds its CPU time budget fails and reports by how much. Waiting does not count."""

from __future__ import annotations

import pytest

from phlareweb.pytest_budget import Took

pytest_plugins = ["pytester"]

TESTS = """
import threading, time
import pytest

def spend(milliseconds):
    until = time.thread_time() + milliseconds / 1000
    while time.thread_time() < until:
        pass

def load_tax_rate():
    spend(20)

@pytest.mark.cpu_budget(milliseconds=10)
def test_too_much():
    spend(20)

@pytest.mark.cpu_budget(10)
def test_too_much_in_a_thread():
    thread = threading.Thread(target=spend, args=[20])
    thread.start()
    thread.join()

@pytest.mark.cpu_budget(5, function="load_tax_rate")
@pytest.mark.cpu_budget(10_000)
def test_function():
    load_tax_rate()

@pytest.mark.cpu_budget(10_000, function="load_tax_rate")
def test_enough():
    load_tax_rate()

@pytest.mark.cpu_budget(10_000, function="load_tax_rate")
def test_never_ran():
    load_tax_rate

@pytest.mark.cpu_budget(100)
def test_waits():
    threading.Event().wait(0.2)

def test_without():
    spend(1)
"""


@pytest.mark.slow
def test_only_cpu_time_over_the_budget_fails(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(TESTS)
    ended = pytester.runpytest_inprocess(
        "-p", "phlareweb.pytest_budget", "--strict-markers", "-p", "no:cacheprovider", "-p", "no:django"
    )
    ended.assert_outcomes(failed=4, passed=3)
    ended.stdout.re_match_lines([
        r"The test took 2\d\.\d ms of CPU; the budget is 10 ms\.",
        r"The test took 2\d\.\d ms of CPU, 2\d\.\d ms of it in other threads; the budget is 10 ms\.",
        r"load_tax_rate took 2\d\.\d ms of CPU; the budget is 5 ms\.",
        r"load_tax_rate never ran in this test, so its budget cannot be checked\. .*",
    ])  # fmt: skip


def test_inconclusive_measurement_does_not_pass_silently() -> None:
    took = Took("price", time=12, error=4)
    assert took.judge(20) == ("", "")
    assert took.judge(15) == (
        "",
        "price took 12.0 ms of CPU (give or take 4.0 ms), which may be over the budget of 15 ms.",
    )
    assert took.judge(11) == ("price took 12.0 ms of CPU (give or take 4.0 ms); the budget is 11 ms.", "")
