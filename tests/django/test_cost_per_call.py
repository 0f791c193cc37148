"""Costs per call over REST, on the page and in the report, against a ledger of every call."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import fmean
from typing import Any
from urllib.parse import urlencode

import pytest
from django.test import Client

from ingest.insights.findings.findings import call_table
from ingest.insights.releases.detection import Releases
from ingest.insights.service_stats.call_costs import CallCosts
from ingest.profiles.labels.selector import parse_selector
from ingest.querier.types import Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_types import QUERIES
from tests.support.comparing.traffic import CPU, Route, Traffic
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.workload import HOUR_MS
from tests.support.querying.memory_sources import TENANT
from tests.support.site.call_requests import START_MS, get, push
from tests.support.site.page_text import html_of

pytestmark = pytest.mark.django_db

SHOP, RANGE = '{service_name="shop"}', {"from": START_MS, "until": START_MS + HOUR_MS}
SEARCH, EXPORT = Route("/<b>search", 0.5, 90), Route("export", 0.1, 400, 900, 7)


@contextmanager
def stored(traffic: Traffic, folder: Path) -> Iterator[InProcessDeployment]:
    """Store the profiles, with one replica in a block and two in heads."""
    with in_process(folder, START_MS + HOUR_MS) as deployment:
        push(deployment, traffic.profiles)
        deployment.flush(INGESTERS[0], evict=True)
        yield deployment


def per_call(deployment: InProcessDeployment, query: str, kind: str = CPU.id) -> tuple[float | None, Any]:
    """Return the total of the flame graph per call, and the response with its denominator."""
    basis = get(deployment, "calls/denominator", query=query, profile_type=kind)
    times = {"from": basis["from_ms"], "until": basis["until_ms"]}
    graph = get(deployment, "flamegraph", query=basis["query"], profile_type=kind, **times)
    return basis["calls"] and graph["total"] / basis["calls"], basis


@pytest.mark.slow
def test_figures_match_the_simulated_calls_with_uneven_pods_a_gap_and_a_release(tmp_path: Path) -> None:
    before, after = Route("/cart", 2, 21, 30), Route("/cart", 1, 38, 50, 41)
    traffic = Traffic(START_MS).run((0, 1200), [before, SEARCH], pod="a", version="1.4")
    traffic.run((100, 400), [before], pod="b", version="1.4").run((700, 1100), [before], pod="b", version="1.4")
    traffic.run((1200, 2400), [after, SEARCH, EXPORT], pod="c", version="1.5")
    carts = traffic.calls("/cart")
    requests = [*carts, *traffic.calls(SEARCH.name)]
    with stored(traffic, tmp_path) as deployment:
        table = get(deployment, "calls", query=SHOP)
        rows = {one["name"]: one for one in table["handlers"]}
        assert (table["notes"], len(rows), table["release"]["value"]) == ([], 3, "1.5")
        for name, row in rows.items():
            calls = traffic.calls(name)
            assert row["per_second"] == pytest.approx(len(calls) / 2400, rel=0.01)
            assert {name: row["per_call"][name] for name in ("calls", "cpu_ns", "wait_ns", "queries")} == pytest.approx(
                {
                    "calls": len(calls),
                    "cpu_ns": 1e6 * fmean(one.cpu_ms for one in calls),
                    "wait_ns": 1e6 * fmean(one.route.wait_ms for one in calls),
                    "queries": fmean(one.route.queries for one in calls),
                },
                abs=1,
                rel=1e-6,
            )
            assert row["per_call"]["queries"] == pytest.approx(fmean(one.route.queries for one in calls))
        change = rows["/cart"]["change"]
        assert (change["before"]["queries"], change["after"]["queries"], change["verdict"]) == (0, 41, "slower")
        assert (rows[SEARCH.name]["change"]["verdict"], rows["export"]["change"]) == ("not_significant", None)

        for query, calls in (
            (SHOP, requests),
            ('{service_name="shop", route="/cart"}', carts),
            ('{service_name="shop", task="export"}', traffic.calls("export")),
        ):
            assert per_call(deployment, query)[0] == pytest.approx(1e6 * fmean(one.cpu_ms for one in calls))
            assert per_call(deployment, query, QUERIES.id)[0] == pytest.approx(
                fmean(one.route.queries for one in calls)
            )

        for path, change in (("/service?verdicts=1&", "+41 queries"), ("/report?", "0 → 41 queries (slower)")):
            page = html_of(Client().get(path + urlencode({**RANGE, "service": "shop"})).content)
            assert change in page
            assert "/&lt;b&gt;search" in page
            assert SEARCH.name not in page


def test_the_methods_of_a_route_are_summed_on_request(tmp_path: Path) -> None:
    read, before, after = (
        Route("/cart", 1, *costs) for costs in ((20, 0, 0, "GET"), (30, 0, 2, "POST"), (90, 0, 9, "POST"))
    )
    traffic = Traffic(START_MS).run((0, 900), [read, before], version="1").run((900, 1800), [read, after], version="2")
    calls = traffic.calls("/cart")
    with stored(traffic, tmp_path) as deployment:
        assert [row["method"] for row in get(deployment, "calls", query=SHOP)["handlers"]] == ["POST", "GET"]
        [row] = get(deployment, "calls", query=SHOP, by_method="false")["handlers"]
    assert (row["name"], row["method"], row["per_call"]["calls"]) == ("/cart", "", len(calls))
    assert row["per_call"]["cpu_ns"] == pytest.approx(1e6 * fmean(call.cpu_ms for call in calls))
    later = traffic.calls("/cart", '{version="2"}')
    assert row["change"]["after"]["queries"] == pytest.approx(fmean(call.route.queries for call in later))
    assert row["change"]["verdict"] == "slower"


def test_a_route_with_hardly_any_cpu_time_gets_no_verdict() -> None:
    traffic = Traffic().run((0, 1200), [SEARCH, Route("/ping", 0.2, 2)], version="1.4")
    querier, counts = traffic.run((1200, 2400), [SEARCH, Route("/ping", 0.2, 0.2)], version="1.5").stored()
    sel = Selection((TENANT,), (), CPU, traffic.start_ms, traffic.start_ms + HOUR_MS)
    table = CallCosts(querier, counts, Releases(querier, None)).table(sel, "version").value  # type: ignore[arg-type]
    assert [one.change_text.partition(" (")[2] for one in table.rows] == ["not significant)", "too few samples)"]


@pytest.mark.parametrize("has_uncounted_pod", [False, True])
def test_a_long_range_counts_each_call_once(has_uncounted_pod: bool) -> None:
    traffic = Traffic()
    for hour, cpu_ms in ((0, 20), (9, 35), (20, 50)):
        traffic.run((3600 * hour, 3600 * hour + 300), [Route("/cart", 1, cpu_ms)], pod=f"pod-{hour}")
    calls = traffic.calls("/cart")
    if has_uncounted_pod:
        traffic.run((0, 300), [Route("/cart", 1, 500)], (0, 0), pod="old")
    querier, counts = traffic.stored()
    sel = Selection((TENANT,), (), CPU, traffic.start_ms, traffic.start_ms + 24 * HOUR_MS)
    table = CallCosts(querier, counts, Releases(querier, None)).table(sel, "").value  # type: ignore[arg-type]
    [row] = table.rows
    assert row.per_call.calls == len(calls)
    assert row.per_call.mean(Measure.CPU) == pytest.approx(1e6 * fmean(one.cpu_ms for one in calls))
    assert any("pod=old" in note for note in table.notes) == has_uncounted_pod


def test_cpu_time_without_call_counts_is_excluded_from_the_cost_per_call(tmp_path: Path) -> None:
    traffic = Traffic(START_MS).run((0, 1800), [Route("/cart", 1, 20)], pod="a")
    traffic.run((0, 300), [Route("/cart", 1, 500)], (0, 0), pod="old")
    traffic.run((0, 600), [Route("/cart", 1, 5)], (0, 0), service_name="uncounted")
    with stored(traffic, tmp_path) as deployment:
        table = get(deployment, "calls", query=SHOP)
        [row] = table["handlers"]
        assert row["per_call"]["cpu_ns"] == pytest.approx(
            1e6 * fmean(one.cpu_ms for one in traffic.calls("/cart", '{pod="a"}'))
        )
        assert (row["per_second"], row["per_call"]["queries"]) == (pytest.approx(1, rel=0.1), None)
        assert "without call counts (pod=old)" in table["notes"][0]

        cpu_ns, basis = per_call(deployment, SHOP)
        assert cpu_ns == pytest.approx(20e6, rel=0.03)
        assert START_MS + 285_000 < basis["from_ms"] < START_MS + 400_000
        assert basis["notes"][0].startswith("Only ")
        for query in ('{service_name="shop", pod="old"}', '{service_name="uncounted"}'):
            assert per_call(deployment, query)[0] is None
            assert get(deployment, "calls", query=query)["handlers"] == []
            selection = Selection(("anonymous",), parse_selector(query), None, RANGE["from"], RANGE["until"])
            assert "No calls were counted" in html_of(Client().get(call_table(selection)).content)
        assert Client().get("/api/v1/calls", RANGE).status_code == 400
