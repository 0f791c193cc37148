"""Celery's own tools see the ingesters and their writes, and broken connections stall no consumer."""

import json
import random
import socket
from contextlib import closing

import pytest
import redis
from celery import Celery
from django.conf import settings

from ingest.adapters.redis.keys import write_queue
from tests.support.cluster import launcher
from tests.support.cluster.manual_cluster import ManualCluster
from tests.support.cluster.marked_profiles import marked_profile, push
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.cluster.tasks import broker
from tests.support.ring.real_redis import server  # noqa: F401
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

INGESTERS = ("a0", "b0", "c0")


@pytest.fixture
def cluster(tmp_path, server):  # noqa: F811
    """A monitored cluster, in which c0 has its queue in another database of Redis."""
    url = f"unix://{server.socket}"
    variables = {"PHLARE_CELERY_MONITORING_ENABLED": "1", "PHLARE_QUEUE_REDIS_URLS": f"c={url}?db=1"}
    with closing(ManualCluster(tmp_path, url, **variables)) as made:
        made.open(*INGESTERS)
        yield made


def inspect(cluster, command):
    """Return the replies of the ingesters to ``celery inspect``."""
    nodes = ",".join(f"{name}@{socket.gethostname()}" for name in INGESTERS)
    arguments = [
        "-m",
        "celery",
        "-A",
        "phlareweb",
        "inspect",
        command,
        "--json",
        "--timeout=60",
        f"--destination={nodes}",
    ]
    done = launcher.run(arguments, cluster.environment)
    assert done.returncode == 0, done.stderr
    replies = {node.partition("@")[0]: reply for node, reply in json.loads(done.stdout).items()}
    return {name: replies[name] for name in INGESTERS}


@pytest.mark.release
def test_inspect_and_events_show_each_ingester_its_queues_and_its_writes(cluster):
    app = Celery(set_as_current=False, fixups=[])
    app.conf.event_exchange = settings.CELERY_EVENT_EXCHANGE
    state = app.events.State()

    def writers():
        tasks = [task for task in state.tasks.values() if (task.name, task.state) == ("ingest.write", "SUCCESS")]
        return sorted(task.worker.hostname.partition("@")[0] for task in tasks)

    with broker(cluster.environment["PHLARE_REDIS_URL"]) as connection:
        receiver = app.events.Receiver(connection, handlers={"*": state.event})
        events = receiver.itercapture(limit=1000, timeout=HANG_SECONDS, wakeup=False)
        assert any(len(state.workers) == 1 + len(INGESTERS) for _ in events), "all send heartbeats"
        assert push(cluster, marked_profile("one"), {"service_name": "shop"}) == 200
        assert any(writers() == list(INGESTERS) for _ in events)
        events.close()
    for name, queues in inspect(cluster, "active_queues").items():
        assert [queue["name"] for queue in queues] == [f"ingester.{name}", f"ingester.{name}.read"]
    assert [stats["total"]["ingest.write"] for stats in inspect(cluster, "stats").values()] == [1, 1, 1]
    for command in ("stats", "conf", "report"):
        assert cluster.environment["PHLARE_REDIS_URL"] not in str(inspect(cluster, command)), "it may have a password"


@pytest.mark.release
def test_every_ingester_still_consumes_after_200_broken_connections(cluster):
    ledger, generator, broken = PushLedger(), random.Random(1), []

    def break_a_consumer():
        if consumers := [one["id"] for one in client.client_list() if one["cmd"] in ("brpop", "psubscribe")]:
            broken.append(client.client_kill_filter(_id=generator.choice(consumers)))
        return sum(broken) >= 200

    def stored_profiles():
        return [member["status"]["stored_profiles"] for member in cluster.get("ring")["instances"]]

    with redis.Redis.from_url(cluster.environment["PHLARE_REDIS_URL"]) as client, Pushers(cluster, ledger, "load"):
        client.lpush(write_queue("a0"), b"no message", b"[]", b"{}")
        wait_for(break_a_consumer, "200 connections are broken")
        client.client_kill_filter(_type="normal")
        wait_for(lambda: cluster.get("health")["pushes"] == "all", "pushes succeed")
        before = stored_profiles()
        wait_for(lambda: all(new > old + 100 for old, new in zip(before, stored_profiles(), strict=True)), "all store")
    assert audit(cluster, ledger, cluster.started_ms).is_clean
    assert [cluster.command(name, "flush") for name in INGESTERS] == [202] * 3
    assert cluster.stop(*INGESTERS) == [0] * 3
