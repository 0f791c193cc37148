"""Two clusters with different ring names share one Redis, which has a password, a replica and several databases. The
clusters stay isolated under every fault, and both follow a failover.
"""

import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK, has_caught_up
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.ring.servers import PASSWORD, Replicated, replicated
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.release]

RING = "second"
#: The pattern of a Redis key that contains its ring's name.
OF_THE_RING = re.compile(
    rf"{RING}/.+|phlare:ring:{RING}(:history|:commits|:lease:.+)?|phlare:(payload|acks|reply):{RING}/.+"
)
DATABASE = 3


@pytest.fixture(scope="module")
def pair() -> Iterator[Replicated]:
    with replicated() as made:
        yield made


def started(folder: Path, url: str, ingesters: int, **variables: str) -> Iterator[Cluster]:
    cluster = Cluster(
        folder, arguments=(f"--ingesters={ingesters}",), environment={**QUICK, "PHLARE_REDIS_URL": url, **variables}
    )
    cluster.start()
    try:
        cluster.wait_until_whole(ingesters)
        yield cluster
    finally:
        cluster.kill_everything()


@pytest.fixture(scope="module")
def second(pair: Replicated, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    url = f"{pair.url}?db={DATABASE}&protocol=2"
    yield from started(tmp_path_factory.mktemp("second"), url, 3, PHLARE_RING_NAME=RING)


@pytest.fixture(scope="module")
def first(pair: Replicated, second: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The cluster with the default name. Its only ingester has the same id as an ingester of the other cluster."""
    yield from started(tmp_path_factory.mktemp("first"), f"{pair.url}?db={DATABASE}", 1)


def test_every_key_and_queue_contains_the_ring_name(pair: Replicated, second: Cluster) -> None:
    with Pushers(second, PushLedger(service="alone"), "alone", pushers=4) as pushers:
        pushers.wait_for_more(20)
        client = redis.Redis(unix_socket_path=pair.url.partition("@")[2], password=PASSWORD, db=DATABASE)
        wait_for(lambda: bool(client.exists(f"{RING}/phlare:tick")), "the worker has run its periodic tasks")
        names = [key.decode() for key in client.scan_iter()]
        client.close()
    assert [name for name in names if not OF_THE_RING.fullmatch(name)] == []


def test_kills_and_rerouted_queues_affect_only_their_own_cluster(first: Cluster, second: Cluster) -> None:
    book_of_first, book_of_second = PushLedger(service="first"), PushLedger(service="second")
    started_ms = time.time_ns() // 1_000_000 - 1000
    with Pushers(first, book_of_first, "one", 4) as one, Pushers(second, book_of_second, "two", 4) as two:
        for cluster in (first, second):
            cluster.kill("ingester-0")
        one.wait_for_more(20)
        two.wait_for_more(20)
    with second.halted("ingester-2"):
        with Pushers(second, book_of_second, "three", 4) as three:
            three.wait_for_more(20)
        # its queued pushes are rerouted to the other ingesters
        second.manage("ring", "forget", "ingester-2", "--force")
    assert_isolated(first, second, book_of_first, book_of_second, started_ms)


def test_pushes_resume_within_seconds_when_primary_and_replica_swap_roles(
    pair: Replicated, first: Cluster, second: Cluster
) -> None:
    book_of_first, book_of_second = PushLedger(service="before"), PushLedger(service="after")
    started_ms = time.time_ns() // 1_000_000 - 1000
    with Pushers(first, book_of_first, "one", 4) as one, Pushers(second, book_of_second, "two", 4) as two:
        for _ in range(2):  # fail over and back, so that the old primary is the primary again
            one.wait_for_more(20)
            two.wait_for_more(20)
            pair.switch_over()
            two.wait_for_more(20)
            one.wait_for_more(20)
    assert_isolated(first, second, book_of_first, book_of_second, started_ms)


def assert_isolated(
    first: Cluster, second: Cluster, of_first: PushLedger, of_second: PushLedger, started_ms: int
) -> None:
    """Assert that each cluster has its acknowledged pushes exactly once, and none of the other cluster's."""
    wait_for(lambda: has_caught_up(first) and has_caught_up(second), "every queue is drained")
    stored = [audit(first, of_first, started_ms), audit(second, of_second, started_ms)]
    seen = [
        audit(first, PushLedger(service=of_second.service), started_ms),
        audit(second, PushLedger(service=of_first.service), started_ms),
    ]
    assert [found for found in stored + seen if not found.is_clean] == []
