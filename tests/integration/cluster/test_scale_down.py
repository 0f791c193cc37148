"""An operator removes an ingester from a loaded cluster over REST. No push is rejected, lost or duplicated."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK, has_caught_up
from tests.support.cluster.launcher import clean_environment, manage
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

LEAVER = "ingester-3"


@pytest.fixture
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = {**QUICK, "PHLARE_PUSH_DEADLINE_SECONDS": "10"}
    made = Cluster(tmp_path_factory.mktemp("drain") / "data", arguments=("--ingesters=4",), environment=settings)
    made.start()
    made.wait_until_whole(4)
    yield made
    made.kill_everything()


def act(cluster: Cluster, method: str, path: str) -> tuple[int, dict[str, Any]]:
    token = (cluster.data_dir / "admin_token").read_text().strip()
    headers = {"Authorization": f"Bearer {token}"}
    status, body, _ = cluster.request(method, f"/api/v1/ring/{path}", headers=headers, timeout_seconds=100)
    return status, json.loads(body)


def members(cluster: Cluster) -> list[str]:
    return [one["id"] for one in json.loads(cluster.request("GET", "/api/v1/ring")[1])["instances"]]


def probe(cluster: Cluster, instance: str) -> tuple[int, str]:
    """Run the probe of a service manager; returns its exit code and its output."""
    done = manage(["ring", "ready", instance], {**clean_environment(), "PHLARE_DATA_DIR": str(cluster.data_dir)})
    return done.returncode, done.stdout


def test_a_removed_ingester_uploads_everything_leaves_the_ring_and_is_not_restarted(cluster: Cluster) -> None:
    book = PushLedger(service="drain")
    started_ms = time.time_ns() // 1_000_000 - 1000
    pids = cluster.processes()[LEAVER]
    wait_for(lambda: probe(cluster, LEAVER)[0] == 0, "the probe reports ready")
    with Pushers(cluster, book, "drained", pushers=4) as pushers:
        pushers.wait_for_more(30)
        assert act(cluster, "POST", f"instances/{LEAVER}/forget")[0] == 409, "it is still running"
        assert act(cluster, "POST", f"instances/{LEAVER}/read-only")[0] == 200
        status, body = act(cluster, "POST", f"instances/{LEAVER}/shutdown")
        assert (status, body["outcome"]) == (200, "done"), body
        wait_for(
            lambda: members(cluster) == ["ingester-0", "ingester-1", "ingester-2"],
            "the page no longer lists the ingester",
        )
        pushers.wait_for_more(30)
        assert act(cluster, "POST", f"instances/{LEAVER}/shutdown")[1]["outcome"] == "unchanged"
    wait_for(lambda: has_caught_up(cluster), "every queue is drained")
    assert book.rejected == 0, book.answers
    found = audit(cluster, book, started_ms)
    assert found.is_clean, (found.lost[:5], found.doubled[:5])
    assert cluster.processes()[LEAVER] == pids, "its process stays and was not started again"
    wait_for(lambda: probe(cluster, LEAVER)[0] == 1, "the probe reports not ready")
    assert "Left the ring" in probe(cluster, LEAVER)[1]
    lines = act(cluster, "GET", "audit")[1]["entries"]
    assert [(line["actor"], line["action"], line["outcome"]) for line in lines] == [
        ("admin token", "shutdown", "unchanged"),
        ("admin token", "shutdown", "done"),
        ("admin token", "set-read-only", "done"),
        ("admin token", "forget", "conflict"),
    ]
