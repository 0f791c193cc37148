"""A dead ingester's queued pushes are rerouted and count once, whichever process dies meanwhile."""

import os
import re
import signal
import time
import uuid
from collections.abc import Iterator

import psutil
import pytest
import redis

from ingest.adapters.redis.keys import TICK_KEY, payload_key, read_queue, write_queue
from ingest.profiles.record.record import encode_record
from tests.support.cluster.cluster import Cluster, is_running, suspend
from tests.support.cluster.ingester_reads import client_of, held_by, push_numbered
from tests.support.cluster.launcher import clean_environment, launch, manage
from tests.support.cluster.marked_profiles import counted_marks
from tests.support.cluster.tasks import task_message
from tests.support.storage.pushes import CPU, Group, push, samples
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

GONE, LEFT = "ingester-3", ("ingester-0", "ingester-1", "ingester-2")
ENVIRONMENT = {
    "PHLARE_RING_HEARTBEAT_PERIOD_SECONDS": "1s",
    "PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS": "10s",
    "PHLARE_PUSH_DEADLINE_SECONDS": "20",
    "PHLARE_TICK_SECONDS": "1",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Four ingesters, one of which is permanently dead. The worker is suspended until a test resumes it."""
    made = Cluster(tmp_path_factory.mktemp("q") / "data", arguments=("--ingesters=4",), environment=ENVIRONMENT)
    made.start()
    try:
        made.wait_until_whole(4)
        # Both start after the cluster is ready, and a suspended supervisor starts nothing. A worker that is suspended
        # during start-up finds its connections closed and exits.
        workers, _ = made.pids("worker"), made.pids("beat")
        with client_of(made) as probe:
            wait_for(lambda: probe.exists(TICK_KEY), "the worker runs its periodic tasks")
        suspend(made.data_dir, made.supervisor_pid, *workers)
        (killed,) = map(psutil.Process, made.processes()[GONE])
        made.kill(GONE)
        # Until Redis sees the connection close, it would deliver one more message to the dead ingester.
        wait_for(lambda: not is_running(killed), "the ingester is dead")
        with client_of(made) as probe:
            probe.ping()
        yield made
    finally:
        made.kill_everything()


@pytest.fixture(scope="module")
def client(cluster: Cluster) -> Iterator[redis.Redis]:
    made = client_of(cluster)
    yield made
    made.close()


def variables(cluster: Cluster) -> dict[str, str]:
    return {**clean_environment(), **ENVIRONMENT, "PHLARE_DATA_DIR": str(cluster.data_dir)}


def run(cluster: Cluster, *arguments: str) -> tuple[int, str]:
    """Run ``phlareweb queues`` on the cluster; returns the exit code and all output."""
    done = manage(["queues", *arguments], variables(cluster))
    return done.returncode, done.stdout + done.stderr


def row(listing: str, ingester: str) -> list[str]:
    """The cells of one line of ``queues``."""
    [line] = [line for line in listing.splitlines() if line.startswith(f"{ingester} ")]
    return re.split(r"  +", line.strip())


def wait_until_all_hold(client: redis.Redis, service: str, identities: set[uuid.UUID]) -> None:
    """Wait until all three ingesters hold every profile. A message leaves the queue at quorum, and the third replica
    follows. An ingester that has uploaded its head meanwhile stores a second copy, which queries deduplicate.
    """
    for ingester in LEFT:
        wait_for(
            lambda one=ingester: held_by(client, one, service).keys() == identities,  # type: ignore[misc]
            f"{ingester} has every profile of {service}",
        )


@pytest.mark.release
def test_a_killed_reroute_is_finished_by_the_next_reroute(cluster: Cluster, client: redis.Redis) -> None:
    pushed = push_numbered(cluster, "forgotten", range(160), series=40)
    waiting = client.llen(write_queue(GONE))
    assert waiting > 25, "the dead one owns about half the series of its zone"
    code, listing = run(cluster)
    assert code == 0, listing
    assert row(listing, GONE)[1] == str(waiting)
    assert row(listing, GONE)[3].endswith(" s"), "the age of its oldest push"
    assert row(listing, GONE)[4] == "yes"

    code, said = run(cluster, "reroute", GONE)
    assert (code, "keeps its queue" in said) == (1, True), "while it is in the ring its queue is its own"
    assert client.llen(write_queue(GONE)) == waiting
    cluster.manage("ring", "forget", GONE, "--force", "--queue", "keep")
    assert row(run(cluster)[1], GONE)[4] == "gone"

    client.lpush(read_queue(GONE), b"a question nobody waits for any more")
    with open(os.devnull, "wb") as nowhere:
        process = launch(["manage.py", "queues", "reroute", GONE], variables(cluster), nowhere)
    try:
        deadline = time.monotonic() + 120
        while client.llen(write_queue(GONE)) == waiting and time.monotonic() < deadline:
            pass
    finally:
        process.kill()
        process.wait()
    left = client.llen(write_queue(GONE))
    assert 0 < left < waiting, "it was killed in the middle"

    code, said = run(cluster, "reroute", GONE)
    assert code == 0, said
    assert f"{GONE}: {left} messages removed" in said
    assert not client.exists(write_queue(GONE), read_queue(GONE))
    wait_until_all_hold(client, "forgotten", pushed)
    now_ms = time.time_ns() // 1_000_000
    marks, complete = counted_marks(cluster, "forgotten", now_ms - 600_000, now_ms)
    assert complete
    assert marks == {f"mark-{number}": 1 for number in range(160)}


def orphan(client: redis.Redis, instance: str, service: str, numbers: range) -> set[uuid.UUID]:
    """Queue one push per number for an ingester that does not exist, and return the profile ids."""
    identities = set()
    for number in numbers:
        labels = (("__name__", "process_cpu"), ("service_name", service))
        timestamp_ns = time.time_ns() + number
        group = Group(samples(main__work=(1,)), number, timestamp_ns, labels, sample_types=CPU[:1])
        made = push(group, tenant="anonymous")
        name = f"{uuid.uuid4().hex}.0"
        client.set(payload_key(name), encode_record(made.tenant, time.time_ns(), made.symbols, made.groups), ex=600)
        queue = write_queue(instance)
        client.lpush(queue, task_message("ingest.write", [f"batch-{number}", "phlare:acks:nobody", [name]], queue))
        identities.add(uuid.UUID(bytes=group.profile_id))
    return identities


def test_purging_drops_queued_messages_and_reports_the_count(cluster: Cluster, client: redis.Redis) -> None:
    orphan(client, "ingester-8", "purged", range(5))
    code, said = run(cluster, "purge", "ingester-8")
    assert (code, "5 messages removed" in said) == (0, True), said
    assert not client.exists(write_queue("ingester-8"))
    assert not held_by(client, LEFT[0], "purged")
    code, said = run(cluster, "purge", LEFT[0])
    assert (code, "keeps its queue" in said) == (1, True), said


def test_a_worker_reroutes_orphaned_queues_automatically(cluster: Cluster, client: redis.Redis) -> None:
    identities = orphan(client, "ingester-9", "orphaned", range(20))
    client.lpush(write_queue("ingester-9"), b"not a message at all")
    client.lpush("ingester.no good:name", b"somebody else's")
    for pid in cluster.pids("worker"):
        os.kill(pid, signal.SIGCONT)
    wait_for(lambda: not client.exists(write_queue("ingester-9")), "the queue is gone")
    wait_until_all_hold(client, "orphaned", identities)
    assert client.llen("ingester.no good:name") == 1, "what is no queue of an ingester is left alone"
    page = cluster.request("GET", "/metrics")[1].decode()
    counted = {
        line.rpartition(" ")[0]: float(line.rpartition(" ")[2])
        for line in page.splitlines()
        if "phlare_rerouted_total{" in line
    }
    assert counted['phlare_rerouted_total{outcome="records"}'] >= 20
    assert counted['phlare_rerouted_total{outcome="damaged"}'] >= 1
