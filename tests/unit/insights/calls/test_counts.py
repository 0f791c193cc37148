"""Calls and CPU time are paired only where both cover the same processes and time."""

from statistics import fmean

import pytest

from ingest.insights.calls.series import CallSource, CountedCalls
from ingest.insights.calls.steps import step_length_ms
from tests.support.comparing.traffic import BACKGROUND_CORES, Route, Traffic
from tests.support.querying.memory_sources import NOW_MS

SHOP, HOUR, STEP_MS = '{service_name="shop"}', (0, 3600), 120_000
CART, SEARCH = Route("/cart", 0.6, 20, 30, 3), Route("/search", 0.3, 90)
NEVER = (0, 0)


def counted(traffic: Traffic, selector: str = SHOP, metric: str = "", step_ms: int = STEP_MS) -> CountedCalls:
    return traffic.stored(metric)[1].series(traffic.selection(selector, HOUR), step_ms, ("version",)).value


def totals(found: CountedCalls, route: str, version: str | None = None) -> tuple[float, float]:
    """Return the covered calls of a route, and their mean CPU time in milliseconds."""
    own = [one for one in found.series if one.handler and one.handler.name == route]
    own = [one for one in own if version is None or ("version", version) in one.process]
    calls = sum(one.totals.calls[one.covered].sum() for one in own)
    return calls, sum(one.cost[one.covered].sum() for one in own if one.cost is not None) / calls / 1e6


def test_counts_and_cpu_time_equal_the_ledger_on_uneven_pods() -> None:
    traffic = Traffic().run((0, 3590), [CART, SEARCH], pod="a").run((700, 1900), [CART], pod="b")
    traffic.run((2500, 3300), [Route("/cart", 2, 50)], pod="b")
    found = counted(traffic)
    assert found.source is CallSource.PROFILE
    for route in ("/cart", "/search"):
        calls = traffic.calls(route)
        assert totals(found, route) == (len(calls), pytest.approx(fmean(one.cpu_ms for one in calls)))
    outside_ns = sum(one.cost.sum() for one in found.series if one.handler is None)
    assert outside_ns == pytest.approx(BACKGROUND_CORES * (3590 + 1200 + 800) * 1e9, rel=0.01)


@pytest.mark.parametrize("counting", [NEVER, (1790, 3600), (0, 1690), (1000, 1500)])
def test_cpu_time_without_counts_is_not_divided(counting: tuple[int, int]) -> None:
    traffic = Traffic().run(HOUR, [Route("/cart", 0.1, 20)], pod="a")
    traffic.run(HOUR, [Route("/cart", 3, 20)], counting, pod="b")
    calls, cpu_ms = totals(counted(traffic), "/cart")
    assert cpu_ms == pytest.approx(20, rel=0.025)
    assert calls >= 0.1 * 3600 * 0.8 + 3 * 0.9 * max(0, counting[1] - counting[0] - 4 * 120)


def test_a_task_that_runs_for_several_steps_keeps_all_its_cpu_time() -> None:
    traffic = Traffic().run(HOUR, [Route("export", 0.004, 60_000, 140_000)], pod="a")
    calls = traffic.calls("export")
    found = counted(traffic, step_ms=30_000)
    assert totals(found, "export") == (len(calls), pytest.approx(fmean(one.cpu_ms for one in calls)))


def test_a_selector_may_name_a_route_but_no_label_that_counts_lack() -> None:
    traffic = Traffic().run((0, 600), [CART, SEARCH], pod="a").run((0, 600), [CART], NEVER, pod="b", zone="x")
    found = counted(traffic, '{service_name="shop", pod="a", route="/cart"}')
    assert [one.handler and one.handler.name for one in found.series] == ["/cart"]
    rejected = counted(traffic, '{service_name="shop", zone="x"}')
    assert (rejected.source, rejected.series) == (CallSource.NONE, ())
    assert "not counted by zone" in rejected.problem


@pytest.mark.slow
def test_a_counter_with_a_reset_is_the_denominator_of_the_pods_that_have_both() -> None:
    traffic = Traffic().run(HOUR, [CART, SEARCH], NEVER, pod="a")
    traffic.run(HOUR, [Route("/cart", 1, 200)], NEVER, pod="not scraped")
    Traffic(ledger=traffic.ledger).run(HOUR, [Route("/cart", 1, 1)], pod="not profiled")
    traffic.scrape("a", HOUR, reset_s=1000)
    traffic.scrape("not profiled", HOUR)
    assert counted(traffic).source is CallSource.NONE
    found = counted(traffic, metric="other_total\nrequests_total")
    assert (found.source, found.process_labels) == (CallSource.METRIC, ("pod", "service_name"))
    assert totals(found, "/cart")[1] == pytest.approx(20, rel=0.04)
    assert totals(found, "/search")[1] == pytest.approx(90, rel=0.04)


def test_a_counter_without_routes_or_versions_counts_for_the_release_that_its_pod_ran() -> None:
    traffic = Traffic().run((0, 1750), [Route("/cart", 2, 20)], NEVER, pod="a", version="1")
    traffic.run((1750, 3600), [Route("/cart", 1, 60)], NEVER, pod="a", version="2")
    traffic.scrape("a", HOUR, by_route=False)
    found = counted(traffic, metric="requests_total")
    assert totals(found, "", "1")[1] == pytest.approx(20 + 1000 * BACKGROUND_CORES / 2, rel=0.04)
    assert totals(found, "", "2")[1] == pytest.approx(60 + 1000 * BACKGROUND_CORES, rel=0.04)
    selected = counted(traffic, '{service_name="shop", version="2"}', "requests_total")
    assert totals(selected, "") == totals(found, "", "2")


@pytest.mark.parametrize("hours", [1, 20])
def test_pods_are_summed_unless_they_lack_counts(hours: int) -> None:
    traffic = Traffic(NOW_MS - hours * 3_600_000 - 123_456)
    for pod in range(20):
        traffic.run((pod * hours * 170, pod * hours * 170 + 45), [Route("/cart", 2, 20)], pod=f"p{pod}")
    calls = traffic.calls("/cart")
    traffic.run((0, 45), [Route("/cart", 2, 500)], NEVER, pod="old")
    sel = traffic.selection(SHOP, (0, hours * 3600))
    found = traffic.stored()[1].series(sel, step_length_ms(sel, 20, 1)).value
    assert {dict(one.process).get("pod") for one in found.series} == {None, "old"}
    assert totals(found, "/cart") == (len(calls), pytest.approx(fmean(one.cpu_ms for one in calls)))
    assert hours == 1 or not (found.edges_ms[1:-1] % 3_600_000).any()
