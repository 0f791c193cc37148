"""A push from a version that predates ring names is stored and acked, whatever the ring's name."""

from __future__ import annotations

import msgspec
import pytest
import redis

from ingest.adapters.write_path.redis_acks import WireAck
from ingest.profiles.record.acks import AckCode
from tests.support.cluster.cluster import wait_for
from tests.support.cluster.ingester_workers import Machine
from tests.support.cluster.tasks import task_message

pytestmark = pytest.mark.integration

QUEUE, ACKS = "ingester.ingester-0", "phlare:acks:0a1b2c"


def test_queued_and_new_legacy_pushes_are_acked(machine: Machine) -> None:
    client = machine.redis.client()
    machine.settings["PHLARE_RING_NAME"] = "prod"
    push(client, "waited")
    worker = machine.start("-P", "solo")
    assert snapshot(client) == {"waited.0": bytes([AckCode.DAMAGED])}
    wait_for(worker.serves, 60, "the ingester serves")
    push(client, "comes")
    assert snapshot(client) == {"comes.0": bytes([AckCode.DAMAGED])}
    assert [key for key in client.scan_iter() if b"prod" not in key and not key.startswith(b"phlare:payload:")] == []


def push(client: redis.Redis, name: str) -> None:
    """Queue a message as version 0.5 does."""
    client.set(f"phlare:payload:{name}.0", b"no record", ex=60)
    client.lpush(QUEUE, task_message("ingest.write", [name, ACKS, [f"{name}.0"]], QUEUE))


def snapshot(client: redis.Redis) -> dict[str, bytes]:
    found: list[object] = []

    def came() -> bool:
        found.append(client.lpop(ACKS))
        return found[-1] is not None

    wait_for(came, 100, "the ack arrives")
    return dict(msgspec.msgpack.decode(found[-1], type=WireAck).codes)  # type: ignore[arg-type]
