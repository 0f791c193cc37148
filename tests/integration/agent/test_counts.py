"""Requests, tasks and SQL queries are counted exactly."""

from __future__ import annotations

import json
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.integration.agent.programs.counted import CART_SECONDS, CARTS, FAILURES, ITEMS
from tests.integration.agent.programs.short_requests import REQUESTS
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, run
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


def calls_by_name(receiver: ProfileReceiver) -> Counter[str]:
    counts: Counter[str] = Counter()
    for sample in receiver.select("calls"):
        counts[sample.functions[0]] += sample.value
    return counts


def check_counts(receiver: ProfileReceiver, program: str) -> None:
    wait_for(lambda: receiver.total("calls") > CARTS + FAILURES, "all calls arrive")
    assert calls_by_name(receiver) == {"/cart": CARTS, "/fail": FAILURES, "[no route]": 1}
    assert receiver.total("failures") == receiver.total("failures", "OperationalError", route="/fail") == FAILURES
    assert receiver.total("calls", route="/cart") == CARTS
    assert receiver.total("queries", route="/cart") == CARTS * (1 + ITEMS)
    assert receiver.total("queries", route="/fail") == FAILURES

    in_calls, in_queries = (receiver.total("duration", route="/cart", __name__=name) for name in ("calls", "sql"))
    assert 0 < in_queries < in_calls - 0.9e9 * CARTS * CART_SECONDS

    source = (PROGRAMS / "counted.py").read_text("utf-8").splitlines()
    line = next(number for number, text in enumerate(source, 1) if text.endswith(f"# per item: {program}"))
    frame = (f"{program}.<locals>.cart", line)
    per_item = [one for one in receiver.select("queries") if frame in zip(one.functions, one.lines, strict=True)]
    assert sum(one.value for one in per_item) == CARTS * ITEMS
    assert all("exec" in one.functions[0] for one in per_item), {one.functions[0] for one in per_item}


@pytest.mark.parametrize("program", ["django_sync", "django_async", "flask", "fastapi"])
@pytest.mark.oldest
def test_concurrent_and_failing_requests_are_counted_with_the_lines_of_their_queries(
    receiver: ProfileReceiver, program: str, tmp_path: Path
) -> None:
    done = receiver.profile([sys.executable, "counted.py", program], DATABASE=str(tmp_path / "shop.db"))

    check_counts(receiver, program)
    assert [line for line in done.stderr.splitlines() if not line.startswith("phlare: profiling")] == []


@pytest.mark.parametrize(("program", "thread"), [("flask", "MainThread"), ("fastapi", "AnyIO worker thread")])
@pytest.mark.release
def test_requests_shorter_than_a_tick_have_the_cpu_time_that_they_measured(
    receiver: ProfileReceiver, program: str, thread: str
) -> None:
    measured = json.loads(receiver.profile([sys.executable, "short_requests.py", program]).stdout)
    wait_for(lambda: receiver.total("calls") == len(measured) * REQUESTS, "all calls arrive")

    # Each route gets only a few samples, which alone would be off by tens of percent.
    shown = {route: receiver.cpu_seconds(route=route, thread=thread) for route in measured}
    # A pool thread has a call's labels for a microsecond longer than its meter runs. In one run of a hundred, it is
    # sampled there, and the route also gets the few milliseconds that the thread spent between calls.
    assert shown == pytest.approx(measured, rel=0.1, abs=0.005 if program == "fastapi" else 0)
    for route, seconds in measured.items():  # that extra time is never in the view, and none is ever missing
        assert receiver.cpu_seconds("view", route=route) <= 1.1 * seconds
        assert shown[route] >= 0.9 * seconds


def test_a_sample_is_labelled_if_and_only_if_it_is_metered(receiver: ProfileReceiver) -> None:
    done = run([sys.executable, "label_switches.py", receiver.url])

    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout).keys() == {"labelled=True metered=True", "labelled=False metered=False"}


@pytest.mark.release
def test_a_frequent_route_has_the_cpu_time_that_it_measured(receiver: ProfileReceiver) -> None:
    calls, seconds = json.loads(receiver.profile([sys.executable, "frequent_requests.py"]).stdout)
    wait_for(lambda: receiver.total("calls") == calls, "all calls arrive")

    assert receiver.cpu_seconds(route="/frequent") == pytest.approx(seconds, rel=0.25)


def test_calls_are_also_counted_without_the_native_extension(receiver: ProfileReceiver, tmp_path: Path) -> None:
    start = f"from phlareweb import agent; agent.start('plain', {receiver.url!r})"
    code = f"import sys; sys.modules['phlareweb.agent._native'] = None; {start}; import counted; counted.flask()"

    done = run([sys.executable, "-c", code], DATABASE=str(tmp_path / "shop.db"))

    assert "compiled part is missing" in done.stderr
    check_counts(receiver, "flask")


def test_nested_calls_and_calls_inherited_by_a_fork_count_once(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "counted.py", "nested_and_forked"])
    wait_for(lambda: receiver.total("calls") >= 13, "all calls arrive")

    assert calls_by_name(receiver) == {"/order": 4, "pay": 8, "/fork": 1}
    assert receiver.total("calls", route="/order") == 4
