"""Injects a fault into a cluster under load. Counts rejected, lost and duplicated pushes, and times the recovery."""

from __future__ import annotations

import http.client
import json
import os
import threading
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.health_audit import HealthAuditor, health
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.waiting import wait_for

#: Faults last longer under ``make chaos`` than in the test suite.
IS_LONG = os.environ.get("PHLARE_CHAOS_LONG") == "1"
#: The backlog allowed for an ingester that has caught up. Under load some messages are always in flight.
QUEUE_OF_ONE_THAT_KEEPS_UP = 20
_PUSHES_BEFORE = 50
_PUSHES_AFTER = 50

#: Settings that make a small cluster do an hour's background work in seconds.
QUICK = {
    "PHLARE_HEAD_MAX_AGE_SECONDS": "6",
    "PHLARE_TICK_SECONDS": "2",
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "2",
    "PHLARE_UPLOAD_RETRY_MAX_SECONDS": "4",
    "PHLARE_RING_HEARTBEAT_PERIOD_SECONDS": "1",
    "PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS": "5",
}
#: For tests in which no push may be rejected: a slow machine must not reach the deadline. A longer one would delay each
#: ingester that leaves the ring by as much.
PATIENT = {"PHLARE_PUSH_DEADLINE_SECONDS": "30"}


def fault_seconds(short_seconds: float, long_seconds: float) -> float:
    """Return how long a fault lasts in this run."""
    return long_seconds if IS_LONG else short_seconds


@dataclass(frozen=True, slots=True)
class FaultOutcome:
    """The counts of one run."""

    harm: str
    lasted_seconds: float
    acknowledged: int
    rejected: int
    lost: int
    doubled: int
    recovered_after_seconds: float


def run_fault(
    cluster: Cluster,
    harm: str,
    inject: Callable[[], object],
    heal: Callable[[], object],
    lasting_seconds: float,
    ingesters: int,
    during: Callable[[HealthAuditor], object] = lambda auditor: None,
) -> FaultOutcome:
    """Push, inject the fault for the given time, wait for recovery, and audit. Prints the outcome.

    The fault lasts until ``during`` has returned too.
    """
    book = PushLedger(service=harm)
    started_ms = time.time_ns() // 1_000_000 - 1000
    cluster.wait_until_whole(ingesters)
    with Pushers(cluster, book, "harmed", pushers=8) as pushers:
        pushers.wait_for_more(_PUSHES_BEFORE)
        harmed = time.monotonic()
        try:
            with HealthAuditor(cluster, book) as auditor:
                inject()
                threading.Event().wait(lasting_seconds)
                during(auditor)
        finally:
            heal()
        healed = time.monotonic()
        pushers.wait_for_more(_PUSHES_AFTER)
        cluster.wait_until_whole(ingesters)
        wait_for(lambda: has_caught_up(cluster), "every queue is drained")
        recovered = time.monotonic()
        wait_for(lambda: health(cluster)["state"] == "ok", "health is ok again")
    found = audit(cluster, book, started_ms)
    outcome = FaultOutcome(
        harm=harm,
        lasted_seconds=round(healed - harmed, 1),
        acknowledged=len(book.acknowledged),
        rejected=book.rejected,
        lost=len(found.lost),
        doubled=len(found.doubled),
        recovered_after_seconds=round(recovered - healed, 1),
    )
    print(json.dumps(asdict(outcome)), flush=True)
    assert not found.strange
    assert found.is_clean, f"{outcome}; lost {found.lost[:5]}, doubled {found.doubled[:5]}"
    return outcome


def has_caught_up(cluster: Cluster) -> bool:
    """Return whether every ingester's backlog is within the normal number of in-flight messages."""
    try:
        status, body, _ = cluster.request("GET", "/ring", headers={"Accept": "application/json"}, timeout_seconds=5)
    except (OSError, http.client.HTTPException):
        return False
    members = json.loads(body)["instances"] if status == 200 else []
    depths = [member["queue_depth"] for member in members]
    return bool(depths) and all(depth is not None and depth <= QUEUE_OF_ONE_THAT_KEEPS_UP for depth in depths)
