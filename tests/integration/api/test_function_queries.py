"""The timeline, the flame graph and the lines of one function agree, also for a gauge."""

import json
import time
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import push
from tests.support.profiles.pprof import pprof

pytestmark = pytest.mark.integration

MINUTE_MS = 60_000


def test_memory_that_a_function_no_longer_holds_counts_as_zero(shared_cluster: Cluster) -> None:
    start_ms = time.time_ns() // 10**6 // MINUTE_MS * MINUTE_MS - 10 * MINUTE_MS
    for minute, held in enumerate((800, 0, 0, 400, 0)):
        stacks = {("main", "config"): 100, ("main", "price", "load"): held}
        body = pprof(stacks, (start_ms + minute * MINUTE_MS) * 10**6, (("inuse_space", "bytes"),), ("space", "bytes"))
        assert push(shared_cluster, body, {"__name__": "memory", "service_name": "one-function"}) == 200

    def get(path: str, **more: str) -> Any:
        query = {
            "query": '{service_name="one-function"}', "profile_type": "memory:inuse_space:bytes:space:bytes",
            "from": start_ms, "until": start_ms + 4 * MINUTE_MS, "function": "price",
        }  # fmt: skip
        status, body, _ = shared_cluster.request("GET", f"/api/v1/{path}?{urlencode({**query, **more})}")
        assert status == 200, body
        return json.loads(body)

    [series], graph, lines = get("timeline", step="2m")["series"], get("flamegraph"), get("function")

    by_time = dict(zip(series["timestamps_ms"], series["values"], strict=True))
    assert [by_time[start_ms + minutes * MINUTE_MS] for minutes in (2, 4)] == pytest.approx([400, 200], abs=1)
    assert set(graph["names"]) == {"total", "main", "price", "load"}
    assert [graph["total"], graph["levels"][-1][1]] == pytest.approx([400, 300], abs=1)
    assert [lines["whole"], lines["listings"][0]["total_value"]] == pytest.approx([400, 300], abs=1)
