"""Acknowledged samples can be queried with PromQL, whatever happens to the ingesters."""

import json
import time
from urllib.parse import urlencode

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for
from tests.support.writing.remote_write import exemplar, series, snappy

pytestmark = pytest.mark.integration


def test_out_of_order_samples_within_the_window_are_stored(shared_cluster: Cluster) -> None:
    now_ms = int(time.time()) * 1000

    def push(seconds_ago: int) -> tuple[int, bytes]:
        sample = (now_ms - 1000 * seconds_ago, 1.0)
        return shared_cluster.request("POST", "/api/v1/push", snappy(series({"__name__": "disordered"}, [sample])))[:2]

    assert [push(ago)[0] for ago in (0, 60, 0)] == [200, 200, 200], "in order, late, a repeat"
    status, reason = push(3 * 3600)
    assert (status, b"out_of_order_window" in reason) == (400, True)
    query = urlencode({"query": "disordered[4h]", "time": now_ms / 1000})
    [found] = json.loads(shared_cluster.request("GET", f"/prometheus/api/v1/query?{query}")[1])["data"]["result"]
    assert found["values"] == [[now_ms / 1000 - 60, "1"], [now_ms / 1000, "1"]]


def test_acknowledged_samples_survive_a_kill_of_every_ingester_and_are_read_from_blocks(
    shared_cluster: Cluster,
) -> None:
    now = int(time.time())
    labels = {"__name__": "kept_total", "job": "shop"}

    def push(first: int, last: int) -> None:
        samples = [((now - 60 + second) * 1000, float(second)) for second in range(first, last)]
        body = snappy(series(labels, samples, exemplar(f"trace{first}", (now - 60 + first) * 1000, 0.5)))
        status, content, _ = shared_cluster.request("POST", "/api/v1/push", body)
        assert status == 200, content

    def increase() -> list[str]:
        query = urlencode({"query": "max_over_time(kept_total[5m]) + count_over_time(kept_total[5m])", "time": now})
        status, content, _ = shared_cluster.request("GET", f"/prometheus/api/v1/query?{query}")
        return [one["value"][1] for one in json.loads(content)["data"]["result"]] if status == 200 else []

    push(0, 30)
    push(20, 50)
    assert increase() == ["99"], "50 samples up to 49, those that came twice once"
    deletion = ("deletions", "create", "anonymous", "kept_total", "--from=now-1h", "--dry-run")
    assert shared_cluster.manage(*deletion).splitlines()[1] == "50 samples of metrics"
    shared_cluster.manage("flush")
    blocks = shared_cluster.data_dir / "bucket" / "anonymous" / "metrics"
    wait_for(lambda: len(list(blocks.glob("*/meta.json"))) >= 3, "the blocks are in the bucket")
    push(50, 60)
    for ingester in range(3):
        shared_cluster.kill(f"ingester-{ingester}")
    shared_cluster.wait_until_whole(3)
    wait_for(lambda: increase() == ["119"], "blocks and replayed WALs have all samples")
    query = urlencode({"query": "rate(kept_total[5m]) > 0", "start": now - 300, "end": now})
    _, content, _ = shared_cluster.request("GET", f"/prometheus/api/v1/query_exemplars?{query}")
    [found] = json.loads(content)["data"]
    assert found["seriesLabels"] == labels
    assert [(one["labels"], one["value"], one["timestamp"]) for one in found["exemplars"]] == [
        ({"trace_id": f"trace{first}"}, "0.5", now - 60 + first) for first in (0, 20, 50)
    ]


def test_cached_steps_are_reused_until_samples_arrive_late_or_are_deleted(
    shared_cluster: Cluster,
) -> None:
    now = int(time.time()) // 60 * 60
    query = urlencode({"query": "sum(refreshed)", "start": now - 240, "end": now, "step": 60})

    def push(pod: str, seconds_ago: int) -> None:
        body = snappy(series({"__name__": "refreshed", "pod": pod}, [((now - seconds_ago) * 1000, 1.0)]))
        assert shared_cluster.request("POST", "/api/v1/push", body)[0] == 200

    def panel(**headers: str) -> tuple[str, int]:
        _, content, told = shared_cluster.request("GET", f"/prometheus/api/v1/query_range?{query}", headers=headers)
        [line] = json.loads(content)["data"]["result"]
        return "".join(value for _, value in line["values"]), int(told["phlare-kept-steps"])

    def from_memory(values: str) -> None:
        wait_for(lambda: panel() == (values, 5), "all steps are cached")

    push("a", 250)
    from_memory("11111")
    assert panel(**{"Cache-Control": "no-store"}) == ("11111", 0)
    push("b", 90)
    assert panel()[0] == "11122"
    from_memory("11122")
    shared_cluster.manage("deletions", "create", "anonymous", 'refreshed{pod="b"}', "--from=now-1h")
    assert panel()[0] == "11111"
