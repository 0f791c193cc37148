"""The consumers that run beside Celery's event loop."""

import queue

import pytest

from ingest.adapters.read_path.direct_reads import READ_TASK, ReadQueueConsumer
from ingest.adapters.redis.celery_internals import read_message
from ingest.adapters.redis.queue_consumer import QueueConsumer
from ingest.adapters.redis.redis_pipeline import PinnedConnection
from tests.support.cluster.tasks import broker, task_message
from tests.support.waiting import HANG_SECONDS

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("is_direct", [False, True])
def test_messages_are_handled_in_order_and_a_bad_message_blocks_no_other(server, client, is_direct) -> None:
    handled = queue.Queue()

    def on_message(message):
        [argument] = message.payload[0]
        handled.put(("celery", argument))

    if is_direct:
        consumer = ReadQueueConsumer(
            PinnedConnection(client), "q", lambda one: handled.put(("direct", one)), on_message
        )
    else:
        consumer = QueueConsumer(broker(f"unix://{server.socket}"), "q", on_message)
    bad = [b"no message", b"{}", task_message("fails", [], "q")]
    client.lpush("q", read_message(READ_TASK, [1], "q"), *bad, task_message("ingest.maintain", [2], "q"))
    consumer.start()
    try:
        assert [handled.get(timeout=HANG_SECONDS) for _ in range(2)] == [
            ("direct" if is_direct else "celery", 1),
            ("celery", 2),
        ]
    finally:
        consumer.close()
    client.lpush("q", task_message("ingest.maintain", [3], "q"))
    assert client.llen("q") == 1, "a closed consumer dequeues nothing more"
