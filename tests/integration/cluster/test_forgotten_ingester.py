"""An ingester that is suspended until the ring forgets it rejoins as a new member when it resumes."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK, has_caught_up
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

GHOST = "ingester-1"


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = {**QUICK, "PHLARE_RING_AUTO_FORGET_SECONDS": "10", "PHLARE_PUSH_DEADLINE_SECONDS": "10"}
    made = Cluster(tmp_path_factory.mktemp("ghost") / "data", environment=settings)
    made.start()
    yield made
    made.kill_everything()


def row(cluster: Cluster) -> dict[str, Any] | None:
    """Return the suspended ingester's ring entry, or None while it is forgotten."""
    rows = json.loads(cluster.request("GET", "/api/v1/ring")[1])["instances"]
    return next((one for one in rows if one["id"] == GHOST), None)


def changes(cluster: Cluster) -> list[dict[str, Any]]:
    """Return the suspended ingester's ring history, newest first."""
    lines = json.loads(cluster.request("GET", "/api/v1/ring/history?limit=50")[1])["changes"]
    return [line for line in lines if line["instance_id"] == GHOST]


def test_a_forgotten_ingester_registers_again_and_nothing_is_lost_or_duplicated(cluster: Cluster) -> None:
    cluster.wait_until_whole(3)
    before = row(cluster)
    assert before is not None
    book = PushLedger(service="ghost")
    started_ms = time.time_ns() // 1_000_000 - 1000
    (pid,) = cluster.processes()[GHOST]
    with Pushers(cluster, book, "halted", pushers=4) as pushers:
        pushers.wait_for_more(30)
        with cluster.halted(pid):
            wait_for(lambda: row(cluster) is None, "the ingester is forgotten")
            pushers.wait_for_more(30)
            forgotten = changes(cluster)[0]
        wait_for(lambda: row(cluster) is not None, "the ingester registers again")
        pushers.wait_for_more(30)
    after = row(cluster)
    assert after is not None
    assert after["registered_at"] * 1000 >= forgotten["at_ms"] > before["registered_at"] * 1000
    assert (forgotten["after"], "no heartbeat for too long" in forgotten["reason"]) == ("", True)
    assert any("registered again" in line["reason"] for line in changes(cluster))
    assert cluster.processes()[GHOST] == [pid]
    cluster.wait_until_whole(3)
    wait_for(lambda: has_caught_up(cluster), "the ingester's queue is drained")
    found = audit(cluster, book, started_ms)
    assert found.is_clean, (found.lost[:5], found.doubled[:5])
