"""A cluster in which two zones each have their own queue Redis, and the third zone uses the main Redis."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from ingest.adapters.redis.keys import acks_key, new_name, payload_key, write_queue
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.distributor.ports import Batch
from tests.support.cluster import launcher
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import QUICK
from tests.support.cluster.ingester_reads import client_of, held_by, push_numbered
from tests.support.cluster.launcher import clean_environment, manage
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.cluster.queue_redis import PASSWORD, QueueRedis
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture(scope="module")
def servers() -> Iterator[dict[str, QueueRedis]]:
    with ExitStack() as stack:
        yield {zone: stack.enter_context(QueueRedis()) for zone in ("zone-a", "zone-b")}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, servers: dict[str, QueueRedis]) -> Iterator[Cluster]:
    urls = ",".join(f"{zone}={server.url}" for zone, server in servers.items())
    made = Cluster(tmp_path_factory.mktemp("redises") / "data", environment={**QUICK, "PHLARE_QUEUE_REDIS_URLS": urls})
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


def query(cluster: Cluster, name: str) -> dict[str, Any]:
    return dict(json.loads(cluster.request("GET", f"/api/v1/{name}")[1]))


def wait_until_well(cluster: Cluster) -> None:
    wait_for(lambda: query(cluster, "health")["state"] == "ok", "the cluster is healthy")


def command(cluster: Cluster, *arguments: str, **more: str) -> tuple[int, str]:
    variables = {**clean_environment(), **cluster.environment, "PHLARE_DATA_DIR": str(cluster.data_dir), **more}
    done = manage(arguments, variables)
    return done.returncode, done.stdout + done.stderr


def test_killing_one_queue_redis_is_reported_and_affects_no_push(
    cluster: Cluster, servers: dict[str, QueueRedis]
) -> None:
    wait_until_well(cluster)
    assert "redis zone-a" in {one["name"] for one in query(cluster, "status")["components"]}
    book, started_ms = PushLedger(), time.time_ns() // 1_000_000 - 1000
    words = "Redis zone-a does not respond, so no pushes reach ingester-0."
    with Pushers(cluster, book, "counted", pushers=8) as pushers:
        pushers.wait_for_more(20)
        with servers["zone-a"].lost():
            pushers.wait_for_more(20)
            wait_for(lambda: words in " ".join(query(cluster, "health")["lines"]), "the outage is detected")
            wait_for(
                lambda: query(cluster, "ring")["instances"][0]["status"]["why_not_ready"],
                "the ingester reports the outage",
            )
            shown = {name: query(cluster, name) for name in ("health", "status", "ring")}
            settings = cluster.request("GET", "/api/v1/status/config")[1].decode()
            output = [
                command(cluster, *one) for one in (["ring", "ready"], ["ring", "ready", "ingester-0"], ["queues"])
            ]
            url = {"PHLARE_URL": f"http://127.0.0.1:{cluster.port}"}
            doctor = launcher.run(["-m", "phlareweb.cli", "doctor", "--json"], {**clean_environment(), **url}).stdout
        wait_until_well(cluster)
        pushers.wait_for_more(20)
    found = audit(cluster, book, started_ms)
    print(
        f"{len(book.acknowledged)} acknowledged, {book.rejected} refused, {found}",
        *(text for _, text in output),
        sep="\n",
    )
    assert (found.is_clean, book.rejected) == (True, 0)

    assert [shown["health"][key] for key in ("state", "pushes", "queries")] == ["degraded", "all", "all"]
    down = {one["name"] for one in shown["status"]["components"] if one["health"] == "down"}
    assert down >= {"redis zone-a", "ingester-0"}
    assert down.isdisjoint({"redis", "redis zone-b"})
    members = [(one["queue_redis"], one["queue_depth"] is None) for one in shown["ring"]["instances"]]
    assert members == [("zone-a", True), ("zone-b", False), ("main", False)]
    assert [code for code, _ in output] == [0, 1, 1]
    assert words in output[0][1]
    assert "The ingester's queue on Redis zone-a cannot be read" in output[1][1]
    assert "Redis zone-a is unavailable" in output[2][1]
    assert [line.split()[-1] for line in output[2][1].splitlines() if line.startswith("ingester-1")][-1] == "zone-b"
    assert "PHLARE_QUEUE_REDIS_URLS" in settings
    assert words in doctor
    assert "2 of 3 ingesters accept writes" in doctor
    with client_of(cluster) as client:
        ring = client.hgetall("phlare:ring:ingesters")
        assert PASSWORD not in f"{shown} {settings} {output} {doctor} {ring} {cluster.log()}"
        stored = push_numbered(cluster, "afterwards", range(3))
        wait_for(
            lambda: held_by(client, "ingester-0", "afterwards").keys() == stored,
            "the ingester receives pushes again",
        )


def test_pushes_continue_while_the_main_redis_hangs(cluster: Cluster) -> None:
    wait_until_well(cluster)
    with cluster.halted("redis"):
        wait_for(lambda: query(cluster, "health")["queries"] == "none", "the outage is detected")
        assert (query(cluster, "health")["pushes"], cluster.request("GET", "/ready")[0]) == ("all", 200)
        assert len(push_numbered(cluster, "meanwhile", range(5))) == 5


def test_messages_on_a_redis_other_than_the_one_in_the_ring_reach_the_ingester(
    cluster: Cluster, servers: dict[str, QueueRedis]
) -> None:
    """Messages can end up on the wrong Redis.

    A process that knows only the main Redis writes there. An ingester that moved leaves a queue on its former Redis.
    """
    wait_until_well(cluster)
    with client_of(cluster) as main, servers["zone-a"].client() as own, servers["zone-b"].client() as former:
        for client in (main, former):
            service = f"through-{'main' if client is main else 'former'}"
            # A real payload, removed from the Redis of ingester-0 before the ingester can read it.
            with cluster.halted("ingester-0"):
                before = set(own.keys(payload_key("*")))
                stored = push_numbered(cluster, service, [1])
                wait_for(lambda before=before: not before.issuperset(own.keys(payload_key("*"))), "the message is sent")
                [key] = set(own.keys(payload_key("*"))) - before
                payload = own.getdel(key)
            name = new_name()
            publisher = RedisPublisher(client, acks_key(name), 600, 1000, RedisMemory(client, 1 << 30, tuple))
            assert publisher.publish(Batch(name, {name: payload}, {"ingester-0": (name,)})) == {}

            wait_for(
                lambda client=client: not client.llen(write_queue("ingester-0")),
                "the message is consumed",
            )
            wait_for(lambda service=service: bool(held_by(main, "ingester-0", service)), "the profile is stored")
            assert held_by(main, "ingester-0", service).keys() == stored

    code, output = command(cluster, "ring", "ready", PHLARE_QUEUE_REDIS_URLS="")
    assert (code, "Redis zone-a is not configured in this process" in output) == (0, True)
