"""A verdict says "no change" only if no cost of any route differs widely, however few calls the route has."""

from dataclasses import replace
from random import Random

import pytest

from phlareweb.cli.comparison_formats import Limit, as_junit, as_markdown, as_text, why_inconclusive
from phlareweb.common.profiles.process_state import RESIDENT
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.runs import compared, runs
from tests.support.comparing.shop_releases import CART, LIMIT, SITE, plus, released, verdict
from tests.support.comparing.traffic import Traffic

COSTS = ("cpu", "wait", "queries", "sql_time", "outgoing_calls", "outgoing_time", "queue_time", "failures")
REPORT = View("GET /report", 0.1, (Work("report", 70, 100),))
SLEEP = Work("report", 71, wait_ms=2000, library="sleep")


def with_cost(view: View, cost: str, size: float, factor: int) -> View:
    """Return a view in which one cost is ``factor`` times its usual value. ``size`` is from 1 to 10."""
    ms = 30 * size * factor
    work = {
        "cpu": [Work("compute", 80, ms)],
        "wait": [Work("pause", 81, wait_ms=ms)],
        "queries": [Work("load", 82, wait_ms=0.1, queries=round(size) * factor, library="execute")],
        "sql_time": [Work("load", 82, wait_ms=ms, queries=1, library="execute")],
        "outgoing_calls": [Work("ask", 83, wait_ms=0.1, destination="stock:80")] * round(size) * factor,
        "outgoing_time": [Work("ask", 83, wait_ms=ms, destination="stock:80")],
        "failures": [Work("check", 84, raises="KeyError")] * (factor > 1),
    }
    return plus(replace(view, queue_ms=5 * ms * (cost == "queue_time")), *work.get(cost, ()))


def add_calls(traffic: Traffic, view: View, calls: int, start_s: int, seconds: int, **how) -> None:
    """Add an exact number of calls at random times."""
    uploads = [traffic.rng.randrange(start_s, start_s + seconds, 10) for _ in range(calls)]
    for at in set(uploads):
        serve(traffic, (at, at + 1), [replace(view, per_second=(uploads.count(at) + 0.5) / 10)], replay=True, **how)


def suite(before: View, after: View, calls: tuple[int, int], **how) -> dict:
    traffic = released([CART], [CART], seconds=40, replay=True)
    for version, view, count in zip("12", (before, after), calls, strict=True):
        add_calls(traffic, view, count, 40 * (version == "2"), 40, version=version, **how)
    return verdict(traffic)


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(80))
def test_a_tenfold_cost_of_any_route_is_never_no_change(seed: int) -> None:
    rng, cost = Random(seed), COSTS[seed % len(COSTS)]
    traffic, seconds, is_suite = Traffic(rng=rng), rng.choice([10, 30, 80]), rng.random() < 0.6
    calls = rng.choice([1, 1, 2, 3, 4, 5, 7, 9, 10, 15, 40])
    # The time in the queue is exponential, so that the mean of a few calls is not ten times the other side's.
    calls = max(calls, 15) if cost == "queue_time" else calls
    how = {"runnable": rng.choice(["", "[runnable]"]), "stack_ms": 4}
    view, size, others = View("GET /planted", 0, (Work("view", 2, 1),)), rng.uniform(1, 10), SITE[: rng.randint(0, 3)]
    is_increase = rng.random() < 0.75
    for version, factor in zip("12", (1, 10)[:: 1 if is_increase else -1], strict=True):
        start_s, count = seconds * (version == "2"), calls if is_suite else calls + rng.randint(0, 3)
        serve(traffic, (start_s, start_s + seconds), others, replay=is_suite, version=version, **how)
        add_calls(traffic, with_cost(view, cost, size, factor), count, start_s, seconds, version=version, **how)

    document = verdict(traffic)

    assert document["verdict"] in ("unsure", "slower" if is_increase else "faster"), document["sentence"]
    if is_increase:
        assert not as_markdown(document, LIMIT).startswith("✅")
        assert LIMIT.violations(document) or why_inconclusive(document, LIMIT), as_text(document, LIMIT)


@pytest.mark.parametrize("calls", [1, 4])
@pytest.mark.parametrize("work", [SLEEP, Work("report", 71, 2000)])
def test_a_difference_that_no_noise_explains_needs_no_fifth_call(work: Work, calls: int) -> None:
    document = suite(REPORT, plus(REPORT, work), (calls, calls), stack_ms=4)

    [change] = LIMIT.violations(document)
    assert (change["name"], change["cause"]["line"]) == ("/report", 71)


def test_other_calls_leave_the_same_difference_undecided() -> None:
    document = suite(REPORT, plus(REPORT, SLEEP), (2, 3))

    assert (document["verdict"], LIMIT.violations(document)) == ("unsure", [])
    assert document["sentence"].startswith("Undecided: GET /report lasts ")
    assert document["sentence"].endswith(" ms (2 calls).")
    assert as_markdown(document, LIMIT).startswith("❔ `Undecided")
    assert 'errors="1" skipped="1"' in as_junit(document, LIMIT)


def test_an_undecided_decrease_stops_only_a_gate_for_decreases() -> None:
    document = suite(plus(REPORT, SLEEP), REPORT, (2, 3))

    assert document["verdict"] == "unsure"
    assert [bool(why_inconclusive(document, Limit(sign, 2))) for sign in ("+", "-", "")] == [False, True, True]


def test_a_small_regression_does_not_let_an_undecided_one_pass() -> None:
    traffic = released([plus(CART, Work("row", 13, queries=2))], [CART], seconds=40, replay=True)
    for version, view, calls in (("1", REPORT, 2), ("2", plus(REPORT, SLEEP), 3)):
        add_calls(traffic, view, calls, 40 * (version == "2"), 40, version=version)
    document, lenient = verdict(traffic), Limit("+", 500)

    assert (document["verdict"], lenient.violations(document)) == ("slower", [])
    assert why_inconclusive(document, lenient)
    assert "Undecided: GET /report" in as_text(document, lenient)


@pytest.mark.parametrize(
    ("work", "busy"),
    [
        (Work("report", 71, 900, library="_find_and_load"), 1),
        (Work("report", 71, 900, is_collection=True), 1),
        (Work("report", 71), 30),
    ],
)
def test_imports_collections_and_a_busy_core_are_named_but_decide_nothing(work: Work, busy: int) -> None:
    traffic = released([CART], [CART], seconds=40, replay=True)
    add_calls(traffic, REPORT, 2, 0, 40, version="1", runnable="[runnable]")
    add_calls(traffic, plus(REPORT, work), 2, 40, 40, version="2", runnable="[runnable]", busy=busy)
    document = verdict(traffic)

    assert document["verdict"] == "equal"
    assert "imports, garbage collection or waiting for a core" in document["sentence"]
    assert as_markdown(document, LIMIT).startswith("❔")


@pytest.mark.parametrize(("mib", "expected"), [(20, "equal"), (150, "equal"), (1000, "unsure")])
def test_a_process_that_has_multiplied_in_size_does_not_pass(mib: int, expected: str) -> None:
    sides = [runs(version, (1, 1.1, 0.9)) for version in "12"]
    for side, start_s, size in zip(sides, (-19_000, -9000), (100, mib), strict=True):
        for at_s in range(start_s, start_s + 100, 10):
            side.send(RESIDENT, at_s, (("[anonymous memory]", "", 0),), size << 20)
    document = compared(*sides)

    assert (document["verdict"], bool(why_inconclusive(document, LIMIT))) == (expected, expected == "unsure")
    assert ("of resident memory, was 100 MiB" in document["sentence"]) is (expected == "unsure")


def test_a_rare_route_that_has_not_changed_gets_a_tick() -> None:
    assert as_markdown(suite(REPORT, REPORT, (1, 1)), LIMIT).startswith("✅")


@pytest.mark.parametrize(
    ("view", "calls", "words"),
    [
        (plus(REPORT, SLEEP), (0, 2), "GET /report is new, and takes"),
        (plus(REPORT, SLEEP), (2, 0), "no longer called: GET /report"),
        (View("GET /report", 0, (Work("report", 70, 10),)), (0, 2), ""),
        (View("GET /report", 0, (Work("report", 70, 10),)), (2, 0), ""),
    ],
)
def test_a_route_of_one_side_is_undecided_unless_it_is_small(view: View, calls: tuple[int, int], words: str) -> None:
    document = suite(view, view, calls)

    assert bool(why_inconclusive(document, LIMIT)) is bool(words)
    assert words in document["sentence"]
    assert [handler["name"] for handler in document["not_compared"]] == ["/report"]
