"""Six ingesters in three zones. Queries miss nothing while a tenant's shard shrinks and grows under load and a zone
dies.
"""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks
from tests.support.cluster.series_pusher import SERVICE, Pusher
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path / "data", arguments=("--ingesters=6", "--zones=3"))
    made.start()
    try:
        made.wait_until_whole(6)
        yield made
    finally:
        made.kill_everything()


def series_by_ingester(cluster: Cluster) -> dict[str, int]:
    _, body, _ = cluster.request("GET", "/ring", headers={"Accept": "application/json"})
    return {one["id"]: one["status"].get("head_series", -1) for one in json.loads(body)["instances"]}


def growing(cluster: Cluster) -> set[str]:
    """Return the ingesters that currently receive new series. Polls twice, more than one status interval apart."""
    before = series_by_ingester(cluster)
    time.sleep(5)
    after = series_by_ingester(cluster)
    return {name for name in before if after[name] > before[name]}


def check(cluster: Cluster, pusher: Pusher, started_ms: int) -> None:
    """Assert that the result has every push acknowledged before the query, and that nothing counts twice."""
    acknowledged = list(pusher.acknowledged)
    marks, complete = counted_marks(cluster, SERVICE, started_ms, time.time_ns() // 1_000_000 + 60_000)
    assert complete
    assert not set(acknowledged) - marks.keys()
    assert set(marks.values()) == {1}


def test_writes_follow_the_shard_size_and_queries_miss_no_acknowledged_push(cluster: Cluster) -> None:
    started_ms = time.time_ns() // 1_000_000 - 1000
    pusher = Pusher(cluster)
    try:
        wait_for(lambda: len(growing(cluster)) == 6, "all ingesters receive writes without a shard")
        check(cluster, pusher, started_ms)

        cluster.manage("tenant", "set", "anonymous", "shard-size", "3")
        check(cluster, pusher, started_ms)
        wait_for(lambda: len(growing(cluster)) == 3, "three ingesters receive the writes of a shard of three")
        check(cluster, pusher, started_ms)

        cluster.manage("tenant", "set", "anonymous", "shard-size", "0")
        wait_for(lambda: len(growing(cluster)) == 6, "all ingesters receive writes again")
        check(cluster, pusher, started_ms)

        for ingester in ("ingester-0", "ingester-3"):  # one zone of three
            cluster.kill(ingester)
        before = len(pusher.acknowledged)
        wait_for(lambda: len(pusher.acknowledged) > before, "pushes continue without one zone")
        check(cluster, pusher, started_ms)
    finally:
        pusher.stop()
    check(cluster, pusher, started_ms)
