"""Faults that leave every ingester alive and sending heartbeats. Health must follow the outcomes."""

import json
import math
import threading
import time
from functools import partial

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import run_fault
from tests.support.cluster.health_audit import health
from tests.support.cluster.marked_profiles import marked_profile, push
from tests.support.cluster.slow_ingesters import SlowIngesters
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600), pytest.mark.release]

VICTIM = "ingester-1"
INGESTERS = ("ingester-0", VICTIM, "ingester-2")


@pytest.fixture(scope="module")
def slow(tmp_path_factory):
    return SlowIngesters(tmp_path_factory.mktemp("slow") / "python")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow):
    # With so few threads, the eight pushers overload the web process as soon as the disks are slow.
    made = Cluster(
        tmp_path_factory.mktemp("stalls") / "data", environment={**slow.environment, "PHLARE_WEB_THREADS": "2"}
    )
    made.start()
    yield made
    made.kill_everything()


def ring(cluster):
    return json.loads(cluster.request("GET", "/api/v1/ring")[1])


def test_the_write_latency_is_between_the_disks_delay_and_the_clients_wait(cluster, slow):
    def latencies():
        return [max(filter(None, member["write_latency_seconds"]), default=0) for member in ring(cluster)["instances"]]

    assert not any(latencies()), "this is the cluster's first push"
    slow.delay("disk", 0.3, *INGESTERS)
    started = time.monotonic()
    status = push(cluster, marked_profile("mark-latency", time.time_ns()), {"service_name": "latency"})
    waited_seconds = time.monotonic() - started
    slow.heal()

    assert status == 200
    wait_for(lambda: all(latencies()), "the ring has all three acks")
    first_ack, quorum_ack, _ = sorted(latencies())
    assert 0.3 <= first_ack <= quorum_ack <= waited_seconds


@pytest.mark.parametrize(("part", "seconds"), [("disk", math.inf), ("disk", 4), ("consumer", math.inf)])
def test_an_ingester_that_stores_nothing_in_time_is_no_replica(cluster, slow, part, seconds):
    def is_named():
        causes = health(cluster)["causes"]
        return any(cause["kind"] in ("stalled", "slow") and cause["ingesters"] == [VICTIM] for cause in causes)

    def stop_what_is_allowed(auditor):
        wait_for(is_named, "health names the ingester")
        members = {member["id"]: member for member in ring(cluster)["instances"]}
        assert [name for name, member in members.items() if not member["stop_risk"]] == [VICTIM]
        if seconds == math.inf:
            assert members[VICTIM]["queue_depth"] > 5, "the backlog stays in Redis"
            assert "2 of 3 instances healthy" in cluster.manage("ring", "status")
        components = json.loads(cluster.request("GET", "/api/v1/status")[1])["components"]
        assert "reads:" not in next(one["detail"] for one in components if one["name"] == VICTIM), "it serves reads"
        assert all(has_succeeded for _, has_succeeded in auditor.queries)
        cluster.kill(VICTIM)

    # The fault outlasts the lease on the ingester's name, which reads need.
    inject = partial(slow.delay, part, seconds, VICTIM)
    outcome = run_fault(cluster, f"a {part} takes {seconds} s", inject, slow.heal, 12, 3, stop_what_is_allowed)
    assert outcome.rejected == 0, outcome


def test_an_overload_is_named_and_leaves_the_web_process_ready(cluster, slow):
    def check(auditor):
        wait_for(lambda: bool(auditor.while_failing), "pushes fail for 30 s")
        assert "overload" in {cause["kind"] for cause in auditor.while_failing[0]["causes"]}
        assert cluster.request("GET", "/ready")[0] == 200

    def failed_pushes():
        return sum(interval["failed"] or 0 for interval in ring(cluster)["pushes"])

    outcome = run_fault(cluster, "an overload", partial(slow.delay, "disk", 1.5, *INGESTERS), slow.heal, 0, 3, check)
    assert failed_pushes() == outcome.rejected


def test_ingesters_that_get_too_little_cpu_are_named(cluster):
    is_healed = threading.Event()

    def throttle():
        while not is_healed.wait(0.3):
            with cluster.halted(*INGESTERS):
                is_healed.wait(7)

    def heal():
        is_healed.set()
        throttler.join()

    def check(auditor):
        wait_for(lambda: len(auditor.while_failing) >= 2, "pushes fail for 30 s")
        assert {name for status in auditor.while_failing for cause in status["causes"] for name in cause["ingesters"]}

    throttler = threading.Thread(target=throttle)
    run_fault(cluster, "too little CPU", throttler.start, heal, 0, 3, check)
