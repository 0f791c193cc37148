"""While Redis hangs or is down, pushes are rejected clearly and promptly and the last ring is retained. Then everything
recovers.
"""

import json
import os
import signal
import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

DEADLINE_SECONDS = 5
#: What a busy machine may add to the deadline.
MARGIN_SECONDS = 5


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = {
        "PHLARE_PUSH_DEADLINE_SECONDS": str(DEADLINE_SECONDS),
        "PHLARE_RING_HEARTBEAT_PERIOD_SECONDS": "1",
        "PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS": "5",
    }
    made = Cluster(tmp_path_factory.mktemp("r") / "data", environment=settings)
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


def ring(cluster: Cluster) -> dict[str, Any]:
    return dict(json.loads(cluster.request("GET", "/api/v1/ring")[1]))


def assert_rejected_clearly(cluster: Cluster) -> None:
    started = time.monotonic()
    status, body, headers = cluster.request(
        "POST", "/api/v1/profiles?__name__=process_cpu&service_name=away", marked_profile("mark-refused")
    )
    waited = time.monotonic() - started
    assert status == 503, body
    assert json.loads(body)["reason"] in ("deadline", "ingester_unavailable", "redis_full")
    assert json.loads(body)["message"]
    assert int({name.lower(): value for name, value in headers.items()}["retry-after"]) >= 1
    assert waited < DEADLINE_SECONDS + MARGIN_SECONDS


def test_pushes_are_rejected_promptly_the_ring_is_retained_and_the_cluster_recovers(cluster: Cluster) -> None:
    started_ms = time.time_ns() // 1_000_000 - 1000
    assert push(cluster, marked_profile("mark-before"), {"service_name": "away"}) == 200
    tokens = {one["id"]: one["tokens"] for one in ring(cluster)["instances"]}
    (redis,) = cluster.processes()["redis"]
    os.kill(redis, signal.SIGSTOP)
    assert_rejected_clearly(cluster)
    # Longer than the heartbeat timeout. No heartbeat can arrive, so no ingester may be marked unhealthy.
    wait_for(lambda: ring(cluster)["stale_seconds"] > 6, "the page shows how long Redis has been unavailable")
    shown = ring(cluster)
    assert shown["healthy_count"] == 3
    assert [cause["kind"] for cause in shown["verdict"]["causes"]] == ["redis"]
    assert_rejected_clearly(cluster)

    os.kill(redis, signal.SIGKILL)  # the replacement Redis is empty
    wait_for(
        lambda: push(cluster, marked_profile("mark-after"), {"service_name": "away"}) == 200, "pushes are accepted"
    )
    cluster.wait_until_whole(3)
    wait_for(lambda: ring(cluster)["stale_seconds"] == 0, "the ring is read again")
    assert {one["id"]: one["tokens"] for one in ring(cluster)["instances"]} == tokens

    def is_complete() -> bool:
        marks, complete = counted_marks(cluster, "away", started_ms, time.time_ns() // 1_000_000 + 60_000)
        return complete and {"mark-before", "mark-after"} <= marks.keys()

    wait_for(is_complete, "all acknowledged profiles are queryable")
