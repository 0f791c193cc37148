"""Two pods hold 150 MB together. Every API reports that value, for every range."""

import gzip
import json
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from phlareweb.common.proto import profile_pb2
from tests.support.clients.command_line import Run
from tests.support.cluster.cluster import Cluster
from tests.support.profiles.pprof import pprof

pytestmark = pytest.mark.integration

SELECTOR = '{service_name="two-pods"}'
TYPE = "memory:inuse_space:bytes:space:bytes"
WHOLE = 150_000_000


@pytest.fixture(scope="module")
def now_ns() -> int:
    return time.time_ns()


@pytest.fixture(scope="module")
def query_api(cluster: Cluster, now_ns: int) -> Any:
    """Push four profiles per pod, a minute apart, and return a function that queries the server."""
    for minute in range(1, 5):
        for pod, size in (("a", 100_000_000), ("b", 50_000_000)):
            time_ns = now_ns - minute * 60 * 10**9
            body = pprof({("main", "cache"): size}, time_ns, (("inuse_space", "bytes"),), ("space", "bytes"))
            status, content, _ = cluster.request("POST", f"/api/v1/profiles?service_name=two-pods&pod={pod}", body)
            assert status == 200, content

    def query_api(path: str, body: object = None, **parameters: object) -> Any:
        given = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        method = "GET" if body is None else "POST"
        status, content, _ = cluster.request(method, f"{path}?{urlencode(parameters)}", given, headers)
        assert status == 200, content
        return json.loads(content)

    return query_api


@pytest.mark.parametrize("start", ["now-30m", "now-24h", "now-30d"])
def test_the_gauge_is_consistent_over_http(query_api: Any, start: str) -> None:
    selected = {"query": SELECTOR, "profile_type": TYPE, "from": start}
    graph = query_api("/api/v1/flamegraph", **selected)
    assert (graph["total"], graph["in_use"], graph["profiles"]) == (WHOLE, True, 8)
    assert [(one["name"], one["total"]) for one in query_api("/api/v1/top", **selected)["functions"]] == [
        ("cache", WHOLE), ("main", WHOLE)
    ]  # fmt: skip
    [line] = query_api("/api/v1/timeline", **selected)["series"]
    assert set(line["values"]) == {WHOLE}
    sides = {
        f"{side}_{name}": value
        for side in ("left", "right")
        for name, value in selected.items()
        if name != "profile_type"
    }
    compared = query_api("/api/v1/compare", profile_type=TYPE, **sides)
    assert (compared["left"]["total"], compared["right"]["total"]) == (WHOLE, WHOLE)
    assert query_api("/pyroscope/render", query=TYPE + SELECTOR, **{"from": start})["flamebearer"]["numTicks"] == WHOLE
    [service] = [
        one for one in query_api("/api/v1/overview", **{"from": start})["services"] if one["name"] == "two-pods"
    ]
    assert service["memory"]["now"] == WHOLE


def test_the_gauge_is_consistent_over_connect_promql_and_mcp(query_api: Any, now_ns: int) -> None:
    now_ms = time.time_ns() // 10**6
    selected = {"profileTypeID": TYPE, "labelSelector": SELECTOR, "start": now_ms - 1_800_000, "end": now_ms}
    graph = query_api("/querier.v1.QuerierService/SelectMergeStacktraces", selected)["flamegraph"]
    assert int(graph["total"]) == WHOLE
    for aggregation in ("SUM", "AVERAGE"):
        more = {"step": 1800, "aggregation": f"TIME_SERIES_AGGREGATION_TYPE_{aggregation}"}
        [line] = query_api("/querier.v1.QuerierService/SelectSeries", selected | more)["series"]
        assert {one["value"] for one in line["points"]} == {WHOLE}
    query = f'sum(profile_value{{profile_type="{TYPE}",service_name="two-pods"}})'
    [found] = query_api("/prometheus/api/v1/query", query=query, time=now_ns // 10**9 - 60)["data"]["result"]
    assert float(found["value"][1]) == WHOLE
    call = {"name": "top_functions", "arguments": {"service": "two-pods", "profile_type": "inuse_space"}}
    said = query_api("/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call})
    assert "143 MiB in use on average, from 8 profiles" in said["result"]["content"][0]["text"]


def test_the_gauge_is_consistent_in_the_cli(query_api: Any, phlare: Run, tmp_path: Path) -> None:
    top = phlare("top", SELECTOR, "--type", TYPE).stdout
    assert top.startswith("143 MiB in use on average, from 8 profiles, 2 functions\n")
    ended = phlare("export", SELECTOR, "--type", TYPE, "--output", str(tmp_path / "exported"))
    assert ended.returncode == 0, ended.stderr
    exported = profile_pb2.Profile.FromString(gzip.decompress((tmp_path / "exported").read_bytes()))
    assert [list(sample.value) for sample in exported.sample] == [[WHOLE]]
