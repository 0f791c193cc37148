"""Releases whose calls are counted are compared per call. The profiles are simulated and stored in a real head."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from ingest.insights.findings.releases import judge_releases
from ingest.insights.releases.analysis.comparison import Comparison, ComparisonVerdict
from ingest.insights.releases.analysis.documents import handler_document
from ingest.insights.releases.analysis.summary import caveat, sentence
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.releases.detection import Releases
from phlareweb.common.calls.measures import Measure
from tests.support.comparing.traffic import CPU, Route, Traffic
from tests.support.querying.memory_sources import TENANT

CART, SEARCH, MAIL = Route("/cart", 2, 21, queries=3), Route("/search", 2, 30, queries=1), Route("mail", 1, 40)
ROUTES = (CART, SEARCH, MAIL)
SECONDS = 720


def released(after: Sequence[Route], before: Sequence[Route] = ROUTES) -> Traffic:
    traffic = Traffic().run((0, SECONDS), before, version="1.4", pod="a")
    return traffic.run((SECONDS, 2 * SECONDS), after, version="1.5", pod="b")


def compared(traffic: Traffic) -> tuple[Comparison, str]:
    sides = (traffic.selection(f'{{version="{one}"}}', (0, 2 * SECONDS)) for one in ("1.4", "1.5"))
    found = PerCallComparer(*traffic.stored()).compare(*sides, 0.01).value
    return found, sentence(found, CPU, 0.01)


def slowed(factor: float) -> list[Route]:
    return [replace(one, cpu_ms=one.cpu_ms * factor) for one in ROUTES]


def test_different_request_mix_on_a_slower_machine_is_no_change() -> None:
    cart, search, mail = slowed(1.2)
    found, text = compared(released([cart, replace(search, per_second=5), mail]))
    assert (found.verdict, found.handlers) == (ComparisonVerdict.EQUAL, ())
    assert text.startswith("No cost per call changed")


def test_a_slower_route_is_found_although_its_share_fell() -> None:
    traffic = released([replace(CART, cpu_ms=25.2, per_second=0.7), SEARCH, MAIL])
    found, _ = compared(traffic)
    (one,) = map(handler_document, found.handlers or ())
    assert (found.verdict, one["name"], one["cpu_change"], one["query_change"]) == ("slower", "/cart", "grew", None)
    for name, version in (("left", "1.4"), ("right", "1.5")):
        calls = traffic.calls("/cart", f'{{version="{version}"}}')
        assert one[name]["calls"] == len(calls)
        assert one[name]["cpu_ns"] == pytest.approx(1e6 * sum(call.cpu_ms for call in calls) / len(calls), rel=0.01)


@pytest.mark.parametrize(("machine", "changed"), [(0.93, ["/cart"]), (0.85, [])])
def test_a_slower_route_on_a_faster_machine_does_not_make_the_others_faster(machine: float, changed: list[str]) -> None:
    cart, search, mail = slowed(machine)
    found, _ = compared(released([replace(cart, cpu_ms=1.2 * cart.cpu_ms), search, mail]))
    assert [one.handler.name for one in found.handlers or ()] == changed
    assert found.verdict == ("slower" if changed else "equal")


def test_most_handlers_are_named_if_they_share_a_large_change() -> None:
    cart, search, _ = slowed(1.4)
    found, _ = compared(released([cart, search, MAIL]))
    assert {(one.handler.name, one.signs[Measure.CPU]) for one in found.handlers or ()} == {
        ("/cart", 1),
        ("/search", 1),
    }


def test_more_outgoing_calls_are_a_change_with_their_line() -> None:
    before, after = ([replace(CART, outgoing=count), SEARCH, MAIL] for count in (1, 12))

    comparison, text = compared(released(after, before))

    assert comparison.verdict == "slower"
    assert "/cart makes 12 outgoing calls per request, was 1, from views.py:88" in text


def test_what_only_the_newer_profiler_measures_is_unknown_in_the_baseline_and_no_change() -> None:
    comparison, _ = compared(released([replace(CART, outgoing=12, queries=30), SEARCH, replace(MAIL, queue_ms=9000)]))

    (cart,) = map(handler_document, comparison.handlers or ())
    assert (cart["query_change"], cart["outgoing_call_change"], cart["left"]["outgoing_calls"]) == ("grew", None, None)


@pytest.mark.parametrize(
    ("cart", "search", "verdict"),
    [
        pytest.param({"cpu_ms": 9, "wait_ms": 200}, {}, "slower", id="waits longer and computes less"),
        pytest.param({"cpu_ms": 9, "queries": 9}, {"cpu_ms": 60}, "slower", id="two worse routes"),
        pytest.param({"cpu_ms": 9}, {"cpu_ms": 60}, "changed", id="a better and a worse route"),
        pytest.param({"cpu_ms": 9}, {}, "faster", id="only a better route"),
    ],
)
def test_the_verdict_follows_from_those_on_the_routes(cart: dict, search: dict, verdict: str) -> None:
    comparison, _ = compared(released([replace(CART, **cart), replace(SEARCH, **search), MAIL]))
    trends = {change.is_worse for change in comparison.handlers or ()}
    assert comparison.verdict == verdict
    assert trends == {"slower": {True}, "changed": {True, False}, "faster": {False}}[verdict]


def test_a_faster_task_that_waits_longer_in_its_queue_is_not_just_faster() -> None:
    before = [CART, SEARCH, replace(MAIL, queue_ms=50)]

    comparison, text = compared(released([CART, SEARCH, replace(MAIL, cpu_ms=17, queue_ms=10_000)], before))

    (mail,) = map(handler_document, comparison.handlers or ())
    assert (comparison.verdict, mail["queue_time_change"], mail["right"]["queue_ns"]) == ("slower", "grew", 1e10)
    assert "waits 10 s in its queue per run, was 50 ms" in text


@pytest.mark.parametrize(("before_ms", "after_ms"), [(5, 90), (2000, 3500)])
def test_a_small_change_of_the_time_in_the_queue_is_none(before_ms: float, after_ms: float) -> None:
    before, after = ([CART, SEARCH, replace(MAIL, queue_ms=queue_ms)] for queue_ms in (before_ms, after_ms))

    assert compared(released(after, before))[0].handlers == ()


def scaled(factors: Sequence[float], wait_ms: float = 0) -> list[Route]:
    return [
        replace(one, cpu_ms=one.cpu_ms * factor, wait_ms=wait_ms) for one, factor in zip(ROUTES, factors, strict=True)
    ]


def test_routes_that_follow_an_uneven_machine_are_not_named() -> None:
    found, _ = compared(released(scaled([1.2, 1.36, 1.27])))
    assert found.verdict == "equal"
    assert "% more CPU time per call; a slower machine" in caveat(found)


def test_a_slower_release_is_not_faster_because_a_busy_host_needs_less_cpu_time() -> None:
    found, _ = compared(released(scaled([0.95, 0.72, 0.72], wait_ms=25)))
    assert found.verdict == "equal"
    assert "% less CPU time per call; a faster machine can cause that too, and can hide" in caveat(found)


@pytest.mark.parametrize(("factor", "wait_ms"), [(1.4, 0), (1.4, 30), (1.8, 0)])
def test_a_large_common_rise_is_slower_even_if_calls_wait_less(factor: float, wait_ms: float) -> None:
    found, _ = compared(released(scaled([factor] * 3, wait_ms), scaled([1] * 3, wait_ms=30)))
    assert found.verdict == "slower"
    assert "a slower machine can cause that too" in caveat(found)


def test_parallel_work_is_not_mistaken_for_more_waiting() -> None:
    before, after = ([replace(one, wait_ms=-0.45 * one.cpu_ms) for one in slowed(factor)] for factor in (1.55, 1))
    assert compared(released(after, before))[0].verdict == "faster"


def test_the_only_route_is_reported_if_it_trades_cpu_time_for_waiting() -> None:
    found, _ = compared(released([replace(CART, wait_ms=30)], [replace(CART, cpu_ms=31)]))
    assert [one.signs[Measure.CPU] for one in found.handlers or ()] == [-1]


@pytest.mark.parametrize(("factor", "pods", "verdict"), [(0.88, 1, "equal"), (0.88, 3, "faster"), (0.83, 1, "faster")])
def test_a_small_improvement_needs_more_than_one_instance(factor: float, pods: int, verdict: str) -> None:
    traffic = Traffic()
    for pod in range(pods):
        traffic.run((0, SECONDS), ROUTES, version="1.4", pod=f"a{pod}")
        traffic.run((SECONDS, 2 * SECONDS), scaled([1, factor, 1]), version="1.5", pod=f"b{pod}")
    assert compared(traffic)[0].verdict == verdict


def test_a_route_with_less_than_a_second_of_cpu_time_is_not_judged() -> None:
    routes = [replace(one, cpu_ms=one.cpu_ms / 20) for one in ROUTES]
    found, _ = compared(released([*routes, Route("/ping", 1, 0.2)], [*routes, Route("/ping", 1, 1)]))
    assert found.handlers == ()


def test_a_faster_task_does_not_make_the_routes_slower() -> None:
    found, text = compared(released([CART, SEARCH, replace(MAIL, cpu_ms=4)]))
    assert (found.verdict, len(found.handlers or ())) == (ComparisonVerdict.FASTER, 1)
    assert text.startswith("mail takes 4 ms of CPU per run, was 40.")


def test_a_release_that_is_slower_everywhere_is_slower() -> None:
    found, text = compared(released(slowed(1.5)))
    assert (found.verdict, text) == (ComparisonVerdict.SLOWER, "The service takes 43 ms of CPU per call, was 29.")


def test_the_only_route_is_named() -> None:
    _, text = compared(released([replace(CART, cpu_ms=42, queries=9)], [CART]))
    assert text.startswith("/cart takes 42 ms of CPU per request, was 21. It runs 9 queries, was 3, from views.py:88.")


def test_more_queries_alone_are_a_regression() -> None:
    found, text = compared(released([CART, SEARCH, replace(MAIL, queries=12)]))
    assert (found.verdict, text) == ("slower", "mail runs 12 queries per run, was 0, from views.py:88.")


@pytest.mark.parametrize(("counting", "expected"), [((0, 0), "equal"), ((0, 2 * SECONDS), "unsure")])
def test_a_release_without_counts_is_compared_by_function(counting: tuple[int, int], expected: str) -> None:
    traffic = Traffic().run((0, SECONDS), ROUTES, counting=(0, 0), version="1.4")
    found, _ = compared(traffic.run((SECONDS, 2 * SECONDS), ROUTES, counting, version="1.5"))
    assert (found.verdict, found.handlers, "No calls" in found.why_not_per_call) == (expected, None, True)


def test_the_finding_gives_the_cost_the_queries_and_their_line() -> None:
    traffic = released([replace(CART, cpu_ms=38, queries=41), SEARCH, MAIL])
    querier, counts = traffic.stored()
    comparer, releases = PerCallComparer(querier, counts), Releases(querier, None)  # type: ignore[arg-type]
    now_ms = traffic.start_ms + 2000 * SECONDS
    (one,) = judge_releases(querier, comparer, releases, lambda *_: None, TENANT, "version", now_ms, {}).values()
    assert one.finding is not None
    assert one.finding.text.startswith(
        "shop got slower: /cart runs 41 queries per request since 1.5, was 3, from views.py:88. It takes 38 ms of "
        "CPU, was 21."
    )
    assert "route%3D%22%2Fcart%22" in one.finding.more[0].path
