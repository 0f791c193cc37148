"""Hinted hand-off: pushes for an unavailable ingester wait in its queue. Its replica ends up complete, and redelivered
messages are deduplicated.
"""

import json
import random
import time
from collections import Counter
from collections.abc import Iterator

import pytest
import redis

from ingest.adapters.redis.keys import payload_key, write_queue
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.ingester_reads import client_of, held_by, push_numbered, shown_states, wait_until_drained
from tests.support.cluster.marked_profiles import counted_marks
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

INGESTERS = ("ingester-0", "ingester-1", "ingester-2")
#: Matches only the payloads of pushes, by the suffix of a batch id. The queries of periodic tasks have payloads too.
PUSH_PAYLOADS = payload_key("*~*")
ENVIRONMENT = {
    "PHLARE_RING_HEARTBEAT_PERIOD_SECONDS": "1s",
    "PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS": "4s",
    # The machine may be busy. A delay only makes the test wait longer.
    "PHLARE_PUSH_DEADLINE_SECONDS": "20",
    "PHLARE_TICK_SECONDS": "2",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("h") / "data", environment=ENVIRONMENT)
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


@pytest.fixture(scope="module")
def client(cluster: Cluster) -> Iterator[redis.Redis]:
    made = client_of(cluster)
    yield made
    made.close()


def wait_until_unhealthy(cluster: Cluster, ingester: str) -> None:
    wait_for(lambda: shown_states(cluster)[ingester] == "UNHEALTHY", f"{ingester} is unhealthy")


def shown_health(cluster: Cluster) -> tuple[str, int]:
    """Return the status of ingester-1, and the number of healthy ring members."""
    status, ring = (json.loads(cluster.request("GET", f"/api/v1/{path}")[1]) for path in ("status", "ring"))
    return next(one["health"] for one in status["components"] if one["name"] == "ingester-1"), ring["healthy_count"]


def open_heads(cluster: Cluster) -> dict[str, int | None]:
    members = json.loads(cluster.request("GET", "/api/v1/ring")[1])["instances"]
    return {member["id"]: member["status"].get("heads") for member in members}


def each_outage_is_logged_once(cluster: Cluster, ingester: str) -> bool:
    """Return whether every recorded outage has ended. A busy machine may have caused an extra outage."""
    found = outages(cluster, ingester)
    return bool(found) and found == ["UNHEALTHY", "ACTIVE"] * (len(found) // 2)


def outages(cluster: Cluster, ingester: str) -> list[str]:
    """Return an ingester's state after each loss or return of its heartbeat, oldest first."""
    changes = json.loads(cluster.request("GET", "/api/v1/ring/history")[1])["changes"]
    return [
        one["after"]
        for one in reversed(changes)
        if one["instance_id"] == ingester and "UNHEALTHY" in (one["before"], one["after"])
    ]


def assert_each_once(cluster: Cluster, service: str, count: int) -> None:
    now_ms = time.time_ns() // 1_000_000
    marks, complete = counted_marks(cluster, service, now_ms - 600_000, now_ms)
    assert complete
    assert marks == {f"mark-{number}": 1 for number in range(count)}


def test_a_hung_ingester_has_every_profile_after_it_resumes(cluster: Cluster, client: redis.Redis) -> None:
    pushed = push_numbered(cluster, "hung", range(10))
    (pid,) = cluster.processes()["ingester-1"]
    with cluster.halted(pid):
        wait_until_unhealthy(cluster, "ingester-1")
        assert shown_health(cluster) == ("down", 2)
        pushed |= push_numbered(cluster, "hung", range(10, 60))
        assert client.llen(write_queue("ingester-1")) > 0, "hints wait for it"
        payloads = client.keys(PUSH_PAYLOADS)
        assert len(payloads) >= 50
        wait_for(lambda: outages(cluster, "ingester-1")[-1:] == ["UNHEALTHY"], "the ring detects the outage")
    cluster.wait_until_whole(3)
    wait_until_drained(client, *INGESTERS)
    for ingester in INGESTERS:
        wait_for(lambda: held_by(client, ingester, "hung") == Counter(pushed), f"{ingester} has all")  # noqa: B023
    wait_for(lambda: each_outage_is_logged_once(cluster, "ingester-1"), "the outage is in the ring's history")
    assert_each_once(cluster, "hung", 60)
    # The late acks release the payloads long before they expire.
    wait_for(lambda: not client.exists(*payloads), "no payload is left")
    page = cluster.request("GET", "/metrics")[1].decode()
    [sent] = [line for line in page.splitlines() if line.startswith('phlare_hints_sent_total{ingester="ingester-1"}')]
    assert float(sent.rpartition(" ")[2]) > 0


def test_a_killed_ingester_processes_its_queue_after_a_restart(cluster: Cluster, client: redis.Redis) -> None:
    pushed = push_numbered(cluster, "killed", range(10))
    wait_until_drained(client, *INGESTERS)
    with cluster.halted(cluster.supervisor_pid):
        cluster.kill("ingester-2")
        wait_until_unhealthy(cluster, "ingester-2")
        pushed |= push_numbered(cluster, "killed", range(10, 60))
        assert client.llen(write_queue("ingester-2")) > 0
    cluster.wait_until_whole(3)
    wait_until_drained(client, *INGESTERS)
    for ingester in INGESTERS:
        wait_for(lambda: held_by(client, ingester, "killed") == Counter(pushed), f"{ingester} has all")  # noqa: B023
    assert_each_once(cluster, "killed", 60)


def test_after_the_window_the_queue_is_drained_and_nothing_is_lost_or_duplicated(
    cluster: Cluster, client: redis.Redis
) -> None:
    before = push_numbered(cluster, "late", range(10))
    wait_until_drained(client, *INGESTERS)
    (pid,) = cluster.processes()["ingester-0"]
    with cluster.halted(pid):
        wait_until_unhealthy(cluster, "ingester-0")
        missed = push_numbered(cluster, "late", range(10, 40))
        # The window is ten minutes, and only the payloads' expiry marks its end.
        names = client.keys(PUSH_PAYLOADS)
        assert len(names) >= 30
        for name in names:
            client.pexpire(name, 1)
        wait_for(lambda: not client.keys(PUSH_PAYLOADS), "the payloads have expired")
        waiting = client.llen(write_queue("ingester-0"))
    assert waiting >= 30
    cluster.wait_until_whole(3)
    wait_until_drained(client, *INGESTERS)
    after = push_numbered(cluster, "late", range(40, 50))
    everything = Counter(before | missed | after)
    for ingester in ("ingester-1", "ingester-2"):
        wait_for(lambda: held_by(client, ingester, "late") == everything, f"{ingester} has all")  # noqa: B023
    wait_for(
        lambda: held_by(client, "ingester-0", "late") == Counter(before | after),
        "the ingester has the profiles from while it was up",
    )
    assert_each_once(cluster, "late", 50)


def test_duplicated_and_reordered_messages_are_deduplicated(cluster: Cluster, client: redis.Redis) -> None:
    """Delivery may repeat and reorder messages: real messages are taken from a queue, copied, shuffled and put back."""
    shuffle = random.Random(7)
    (pid,) = cluster.processes()["ingester-1"]
    push_numbered(cluster, "earlier", [0])
    wait_for(lambda: all(open_heads(cluster).values()), "every ingester has a head")
    with cluster.halted(pid):
        # An ingester recognises repeats only within a head, so this upload must not come later.
        uploaded = {"ingester-0": 0, "ingester-2": 0}
        wait_for(lambda: open_heads(cluster).items() >= uploaded.items(), "the others upload their heads")
        pushed = push_numbered(cluster, "twice", range(60))
        queue = write_queue("ingester-1")
        messages = client.lrange(queue, 0, -1)
        assert len(messages) > 30
        payloads = client.keys(PUSH_PAYLOADS)
        for name in payloads:
            client.copy(name, name + b"-kept")
        # The suspended ingester gets each message three times, in random order.
        again = messages * 3
        shuffle.shuffle(again)
        client.delete(queue)
        client.lpush(queue, *again)
        # The ingesters that stored the messages long ago get them once more.
        for other in ("ingester-0", "ingester-2"):
            client.lpush(write_queue(other), *shuffle.sample(messages, len(messages)))
    wait_until_drained(client, *INGESTERS)
    # Deliver everything again, long after all ingesters have acked. Payloads that were dropped meanwhile are restored.
    for name in payloads:
        client.rename(name + b"-kept", name)
    for ingester in INGESTERS:
        client.lpush(write_queue(ingester), *shuffle.sample(messages, len(messages)))
    wait_until_drained(client, *INGESTERS)
    for ingester in INGESTERS:
        wait_for(lambda: held_by(client, ingester, "twice") == Counter(pushed), f"{ingester} has all once")  # noqa: B023
    assert_each_once(cluster, "twice", 60)
    page = cluster.request("GET", "/metrics")[1].decode()
    repeats = {
        line.rpartition(" ")[0]: float(line.rpartition(" ")[2])
        for line in page.splitlines()
        if line.startswith("phlare_ingester_records_total{") and 'answer="duplicate"' in line
    }
    assert len(repeats) == 3
    assert all(count >= len(messages) for count in repeats.values()), "the repeats did arrive"
