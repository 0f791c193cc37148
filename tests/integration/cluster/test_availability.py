"""Scaling, a rolling restart and failovers to a stale Redis, under load. Every query is compared with a ledger."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.support.cluster.manual_cluster import Auditor, ManualCluster
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.ring.servers import Replicated, replicated
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

FIRST, ADDED = ("a0", "b0", "c0"), ("a1", "b1", "c1")


@contextmanager
def under_load(cluster: ManualCluster, ledger: PushLedger, name: str, may_fail: bool = False) -> Iterator[None]:
    """Push and query before, during and after an operation. With ``-s``, pytest shows the figures."""
    rejected, acknowledged = ledger.rejected, len(ledger.acknowledged)
    with Pushers(cluster, ledger, name, pushers=8) as pushers, Auditor(cluster, ledger) as auditor:
        pushers.wait_for_more(8)
        began_seconds = time.monotonic()
        yield
        succeeded = auditor.succeeded
        pushers.wait_for_more(16)
        wait_for(lambda: auditor.succeeded >= succeeded + 4, "queries succeed")
    errors = ledger.rejected - rejected, len(auditor.failed_at_seconds)
    error_seconds = max(began_seconds, ledger.last_rejection_seconds, *auditor.failed_at_seconds) - began_seconds
    print(
        f"{name}: {len(ledger.acknowledged) - acknowledged} pushes and {auditor.succeeded} queries succeeded, "
        f"{errors} failed within {error_seconds:.1f} s; the slowest query took {auditor.slowest_seconds:.1f} s"
    )
    assert not auditor.wrong
    assert may_fail or errors == (0, 0)
    assert [role for role, process in cluster.running.items() if process.poll() is not None] == []


def fail_over(cluster: ManualCluster, servers: Replicated, members: tuple[str, ...]) -> None:
    def entries() -> set[str]:
        ring = cluster.get("ring")
        return {one["id"] + ("" if one["registered_at"] > failed_at else " (old)") for one in ring["instances"]}

    failed_at = time.time()
    servers.fail_over()
    wait_for(lambda: entries() == set(members), "exactly the running ingesters register again")


@pytest.mark.slow
@pytest.mark.release
def test_only_a_failover_causes_errors_and_nothing_is_lost_or_doubled(tmp_path: Path) -> None:
    ledger = PushLedger()
    settings = {"PHLARE_RING_ZONE_AWARENESS_ENABLED": "1", "PHLARE_PUSH_DEADLINE_SECONDS": "10"}
    with replicated() as servers, closing(ManualCluster(tmp_path, servers.url, **settings)) as cluster:
        cluster.open(*FIRST)
        servers.detach_replica()
        with under_load(cluster, ledger, "scale-up"):
            cluster.start(*ADDED)
            cluster.wait_for_state("ACTIVE", *ADDED)
        with under_load(cluster, ledger, "failover-to-three", may_fail=True):
            fail_over(cluster, servers, FIRST + ADDED)
        servers.detach_replica()
        with under_load(cluster, ledger, "scale-down"):
            assert cluster.stop(*ADDED) == [0, 0, 0]
        with under_load(cluster, ledger, "rolling-restart"):
            for name in FIRST:
                assert cluster.stop(name) == [0]
                cluster.wait_for_state(None, name)
                cluster.start(name)
                cluster.wait_for_state("ACTIVE", name)
        with under_load(cluster, ledger, "failover-to-six", may_fail=True):
            fail_over(cluster, servers, FIRST)
        assert audit(cluster, ledger, cluster.started_ms).is_clean


@pytest.mark.slow
def test_with_one_replica_an_orderly_stop_rejects_nothing(tmp_path: Path) -> None:
    settings = {"PHLARE_REPLICATION_FACTOR": "1", "PHLARE_PUSH_DEADLINE_SECONDS": "10"}
    with replicated() as servers, closing(ManualCluster(tmp_path, servers.url, **settings)) as cluster:
        cluster.open(*FIRST)
        with under_load(cluster, PushLedger(), "stop"):
            assert cluster.stop("a0") == [0]
            assert cluster.command("b0", "shutdown") == 200
