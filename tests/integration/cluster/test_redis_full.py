"""Redis at its memory limit, and messages that arrive too late. Clients are asked to retry, and nothing breaks."""

import json
import re
import time
import uuid
from collections.abc import Iterator

import msgspec
import pytest
import redis

from ingest.adapters.redis.keys import payload_key, write_queue
from ingest.adapters.write_path.redis_acks import WireAck
from ingest.profiles.record.acks import AckCode
from phlareweb.common.proto import push_pb2
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.tasks import task_message
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

#: Matches only the payloads of pushes, by the suffix of a batch id. The queries of periodic tasks have payloads too.
PUSH_PAYLOADS = payload_key("*~*")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("r") / "data", environment={"PHLARE_TICK_SECONDS": "2"})
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


@pytest.fixture
def client(cluster: Cluster) -> Iterator[redis.Redis]:
    made = redis.Redis(unix_socket_path=str(cluster.data_dir / "redis" / "redis.sock"), socket_timeout=30)
    yield made
    made.close()


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def found(cluster: Cluster, service: str) -> tuple[dict[str, int], bool]:
    return counted_marks(cluster, service, now_ms() - 600_000, now_ms())


def memory_share(cluster: Cluster) -> float:
    lines = cluster.request("GET", "/metrics")[1].decode().splitlines()
    [share] = [line for line in lines if line.startswith("phlare_redis_memory_share")]
    return float(share.rpartition(" ")[2])


def rejection(cluster: Cluster) -> str:
    """Push a profile to the plain endpoint. Returns the rejection reason, if any."""
    raw = marked_profile("mark-probe")
    status, body, _ = cluster.request("POST", "/api/v1/profiles?__name__=process_cpu&service_name=probe", raw)
    return "" if status == 200 else str(json.loads(body)["reason"])


def test_pushes_get_503_with_retry_after_until_memory_is_free(cluster: Cluster, client: redis.Redis) -> None:
    marks = {"mark-before": 1}
    assert push(cluster, marked_profile("mark-before"), {"service_name": "full"}) == 200
    # The worker starts once pushes are accepted, and is restarted if Redis is full at its start.
    wait_for(lambda: bool(re.search(r"worker@\S+ ready", cluster.log())), "the worker is ready")
    before = cluster.processes()
    enough = client.config_get("maxmemory")["maxmemory"]
    assert client.config_get("maxmemory-policy")["maxmemory-policy"] == "noeviction"
    client.config_set("maxmemory", 1)
    try:
        for number in range(3):
            raw = marked_profile(f"mark-{number}")
            status, body, headers = cluster.request(
                "POST", "/api/v1/profiles?__name__=process_cpu&service_name=full", raw
            )
            assert status == 503, body
            assert int({name.lower(): value for name, value in headers.items()}["retry-after"]) >= 1
            # Until the web process polls the memory again, the write itself fails.
            assert json.loads(body)["reason"] in ("ingester_unavailable", "redis_full")
            assert client.llen(write_queue("ingester-0")) == 0, "nothing waits that nobody can answer"
        wait_for(lambda: rejection(cluster) == "redis_full", "pushes are rejected at the endpoint")
        # Long enough for every ingester to miss a heartbeat, and for the periodic work to run.
        met = [*(f"ring heartbeat failed instance=ingester-{number}" for number in range(3)), "scheduled task tick"]
        wait_for(lambda: all(words in cluster.log() for words in met), "other processes hit the full Redis too")
    finally:
        client.config_set("maxmemory", enough)

    def is_taken() -> bool:
        return push(cluster, marked_profile("mark-after"), {"service_name": "full"}) == 200

    wait_for(is_taken, "pushes are accepted again")
    marks["mark-after"] = 1
    for number in range(3):
        assert push(cluster, marked_profile(f"mark-{number}"), {"service_name": "full"}) == 200
        marks[f"mark-{number}"] = 1
    cluster.wait_until_whole(3)
    total, complete = found(cluster, "full")
    assert complete
    # A profile that was stored without a quorum is a different profile, because each push here has its own timestamp.
    assert {mark: count for mark, count in total.items() if mark in marks}.keys() == marks.keys()
    assert cluster.processes() == before, "no process died of it"


def test_a_full_redis_is_drained_by_ingesters_that_have_messages_waiting(cluster: Cluster, client: redis.Redis) -> None:
    """Taking a message must need no Redis memory, or a full Redis could never be drained."""
    (slow,) = cluster.processes()["ingester-1"]
    with cluster.halted(slow):
        marks = {f"mark-{number}": 1 for number in range(5)}
        for mark in marks:
            assert push(cluster, marked_profile(mark), {"service_name": "waiting"}) == 200
        assert client.llen(write_queue("ingester-1")) > 0
        enough = client.config_get("maxmemory")["maxmemory"]
        client.config_set("maxmemory", 1)
    try:
        wait_for(lambda: client.llen(write_queue("ingester-1")) == 0, "the slow ingester drains its queue")
        wait_for(lambda: '"acks_not_sent"' in cluster.log(), "the ingester's acks do not fit into Redis")
    finally:
        client.config_set("maxmemory", enough)
    cluster.wait_until_whole(3)
    assert cluster.processes()["ingester-1"] == [slow], "it did not end over it"
    assert found(cluster, "waiting") == (marks, True)
    wait_for(
        lambda: push(cluster, marked_profile("mark-later"), {"service_name": "waiting"}) == 200,
        "Redis has free memory again",
    )


def test_at_ninety_percent_both_endpoints_reject_pushes_that_would_still_fit(
    cluster: Cluster, client: redis.Redis
) -> None:
    enough = client.config_get("maxmemory")["maxmemory"]
    # Client buffers vary by a tenth of an empty Redis' memory, which would drop usage below the threshold.
    client.setrange("ballast", 32 << 20, b"x")
    client.config_set("maxmemory", int(client.info("memory")["used_memory"] / 0.95))
    try:
        wait_for(lambda: rejection(cluster) == "redis_full", "the plain endpoint rejects pushes")
        payloads = set(client.keys(PUSH_PAYLOADS))
        message = push_pb2.PushRequest()
        message.series.add().samples.add(raw_profile=marked_profile("mark-refused"))
        status, body, headers = cluster.request(
            "POST",
            "/push.v1.PusherService/Push",
            message.SerializeToString(),
            {"Content-Type": "application/proto"},
        )
        lowered = {name.lower(): value for name, value in headers.items()}
        assert (status, json.loads(body)["code"], lowered["phlare-reason"]) == (503, "unavailable", "redis_full")
        assert int(lowered["retry-after"]) >= 1
        assert set(client.keys(PUSH_PAYLOADS)) <= payloads, "nothing of it reached Redis"
        page = cluster.request("GET", "/metrics")[1].decode()
        assert 'pyroscope_discarded_samples_total{reason="redis_full"' in page
        wait_for(lambda: memory_share(cluster) > 0.8, "the metric reports the memory usage")
        assert 'phlare_ingester_queue_messages{ingester="ingester-0"} 0.0' in page
    finally:
        client.config_set("maxmemory", enough)
        client.delete("ballast")
    wait_for(lambda: rejection(cluster) == "", "pushes are accepted again")


def test_a_message_with_an_expired_payload_is_acked_and_does_no_harm(cluster: Cluster, client: redis.Redis) -> None:
    reply_key = f"phlare:acks:{uuid.uuid4().hex}"
    queue = write_queue("ingester-0")
    for number in range(5):
        message = task_message("ingest.write", [f"batch-{number}", reply_key, ["gone.0", "gone.1"]], queue)
        client.lpush(queue, message)
    decoder = msgspec.msgpack.Decoder(WireAck)
    acks: dict[str, WireAck] = {}
    while len(acks) < 5:
        popped = client.blpop([reply_key], timeout=HANG_SECONDS)
        assert popped is not None, f"only {sorted(acks)} were answered"
        ack = decoder.decode(popped[1])
        acks[ack.batch_id] = ack
    gone = bytes([AckCode.PAYLOAD_GONE])
    assert {name: ack.codes for name, ack in acks.items()} == {
        f"batch-{number}": {"gone.0": gone, "gone.1": gone} for number in range(5)
    }
    assert {ack.instance for ack in acks.values()} == {"ingester-0"}
    assert push(cluster, marked_profile("mark-fresh"), {"service_name": "stale"}) == 200
    assert found(cluster, "stale") == ({"mark-fresh": 1}, True)
