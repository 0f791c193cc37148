"""What the kombu transport assumes of kombu. Run these tests after an upgrade of Celery or kombu."""

from __future__ import annotations

import gc
import sys

import kombu
import pytest

from tests.support.cluster.tasks import broker, task_message

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("settle", ["ack", "reject"])
@pytest.mark.parametrize("no_ack", [True, False])
def test_a_settled_message_leaves_nothing_in_memory(server, client, no_ack, settle) -> None:
    def consume(messages: int) -> int:
        client.lpush("q", *(task_message("ingest.write", [number], "q") for number in range(messages)))
        for _ in range(messages):
            connection.drain_events(timeout=30)
        gc.collect()
        return sys.getallocatedblocks()

    with broker(f"unix://{server.socket}") as connection:
        queue = kombu.Queue("q", routing_key="q", no_ack=no_ack)
        connection.Consumer([queue], on_message=lambda message: getattr(message, settle)()).consume()
        after_warm_up = consume(100)
        assert consume(1000) - after_warm_up < 300
