"""Counts of calls and trace ids pass through the same storage as any profile."""

from pathlib import Path
from statistics import fmean

import pytest

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.calls import CostPerCall, cost_per_call
from ingest.profiles.tenant import DEFAULT_TENANT
from phlareweb.common.profiles.call_types import CALLS
from tests.support.comparing.traffic import CPU, Route, Traffic
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import in_process
from tests.support.model.workload import DAY_MS, HOUR_MS
from tests.support.profiles.pprof_model import Profile, Sample
from tests.support.site.call_requests import START_MS, get, push

pytestmark = pytest.mark.django_db


def test_counts_are_selected_deduplicated_rolled_up_and_expired(tmp_path: Path) -> None:
    routes = [Route("/cart", 2, 20), Route("/search", 0.5, 90)]
    traffic = Traffic(START_MS).run((5, 300), routes, pod="a").run((70, 200), routes, pod="b")
    every, of_b = len(traffic.ledger), len(traffic.calls("/cart", '{pod="b"}'))
    with in_process(tmp_path, START_MS + HOUR_MS) as deployment:

        def counts() -> list[int]:
            selectors = '{service_name="shop"}', '{pod="b", route="/cart"}'
            return [get(deployment, "flamegraph", profile_type=CALLS.id, query=one)["total"] for one in selectors]

        push(deployment, traffic.profiles)
        deployment.flush(INGESTERS[0], evict=True)
        push(deployment, traffic.profiles[:20])
        assert counts() == [every, of_b]
        for ingester in INGESTERS:
            deployment.flush(ingester, evict=True)
        deployment.wait_until_due(START_MS + 2 * DAY_MS)
        deployment.compact()
        assert counts() == [every, of_b]
        deployment.expire(START_MS + DAY_MS)
        assert counts() == [every, 0]  # roll-ups outlive the blocks, but have neither label


def test_a_trace_is_selected_without_a_series_of_its_own(tmp_path: Path) -> None:
    traces = {"ab" * 16: 3, "0" * 16 + "cd" * 8: 40, "ef" * 16: 500}
    samples = [Sample((("work", "a.py", 1),), (value,), (("trace_id", one),)) for one, value in traces.items()]
    labels = (("__name__", CPU.name), ("service_name", "shop"))
    with in_process(tmp_path, START_MS + HOUR_MS) as deployment:
        push(deployment, [(labels, Profile(samples, time_ns=(START_MS + 1000) * 10**6).encode())])
        assert len(get(deployment, "series")["series"]) == 1
        for ingester in INGESTERS:  # from heads, then from heads and blocks, then from blocks
            deployment.flush(ingester, evict=True)
            chosen = "AB" * 16, "cd" * 8, "12" * 16
            assert [get(deployment, "top", profile_type=CPU.id, trace=one)["total"] for one in chosen] == [3, 40, 0]


def test_the_mcp_table_matches_the_simulated_calls_and_omits_a_pod_without_counts(tmp_path: Path) -> None:
    traffic = Traffic(START_MS).run((5, 900), [Route("/cart", 2, 21, 30, 3)], pod="a", version="1.4")
    traffic.run((900, 1800), [Route("/cart", 1, 38, 30, 41)], pod="b", version="1.5")
    traffic.run((300, 600), [Route("/cart", 1, 500)], (0, 0), pod="old", version="1.4")
    with in_process(tmp_path, START_MS + HOUR_MS) as deployment:
        push(deployment, traffic.profiles)
        lines = cost_per_call(
            Caller((DEFAULT_TENANT,), False, "", deployment.now_ns()), CostPerCall(service="shop")
        ).lines
    before, after, both = (
        fmean(one.cpu_ms for one in traffic.calls("/cart", f'{{pod=~"{pods}"}}')) for pods in ("a", "b", "a|b")
    )
    name, rate, cpu, waiting, _, _, change = lines[-1].split(" | ")
    assert (name, cpu, waiting) == ("route=/cart", f"{both:.3g} ms", "30 ms")
    assert float(rate) == pytest.approx((2 * 595 + 900) / 1495, rel=0.07)
    assert change == f"{before:.3g} ms → {after:.3g} ms, 3 → 41 queries (slower)"
    assert "without call counts (pod=old version=1.4)" in lines[1]
