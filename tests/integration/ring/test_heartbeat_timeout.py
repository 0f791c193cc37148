"""With the default settings, the ring, the status and the history agree about an ingester 32 s after it hung."""

import re
import time

import pytest
from django.test import Client

from ingest.adapters.cluster.ring_view import RingView
from ingest.operations.health import HealthChecks
from ring.client import RingClient
from ring.config import RingConfig
from ring.core.desc import Instance
from ring.core.states import InstanceState
from ring.redis_store import RedisRingStore
from tests.support.ring.real_redis import Server
from tests.support.singletons import override
from tests.support.site.health import FixedHealth
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration


def test_ring_api_status_api_and_history_agree_on_a_heartbeat_timeout(server: Server, client: Client) -> None:
    store = RedisRingStore(server.client(), RingConfig().name)
    for number, name in enumerate("abc"):
        store.publish(Instance(name, name, "", InstanceState.ACTIVE, (number,)), None, "started")
    seconds, _ = store.client.time()  # type: ignore[misc]
    store.client.hset(store.key, "heartbeat:c", (seconds - 32) * 1000)
    reader = RingClient(server.client(), RingConfig(), poll_seconds=0.5)
    reader.start()
    try:
        reader.wait_until_ready(HANG_SECONDS)
        checks, view = HealthChecks([], time.monotonic), RingView(reader, store.client, 60)
        health = FixedHealth(reader.snapshot, reader.now_ms())
        parts = {"ring_view": view, "health_watch": health, "started_seconds": time.monotonic() - 3600}
        with override(health_checks=checks, source_probe=lambda source: "", **parts):
            ring, status = (client.get(f"/api/v1/{path}").json() for path in ("ring", "status"))
        assert ring["healthy_count"] == 2
        assert {one["id"]: one["shown_state"] for one in ring["instances"]}["c"] == "UNHEALTHY"
        assert [cause["ingesters"] for cause in status["verdict"]["causes"]] == [["c"]]
        assert {one["name"]: one["health"] for one in status["components"] if one["kind"] == "ingester"} == {
            "a": "ok", "b": "ok", "c": "down"
        }  # fmt: skip
        wait_for(lambda: store.history()[0].after == "UNHEALTHY", "the history has it")
        store.heartbeat("c")
        wait_for(lambda: store.history()[0].before == "UNHEALTHY", "and its end")
        assert re.fullmatch(r"heartbeats again after \d\d s", store.history()[0].reason)
    finally:
        reader.close()
        reader.store.client.close()
        store.client.close()
