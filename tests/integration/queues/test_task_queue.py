"""Celery messages consumed directly from their queue, without Celery."""

from __future__ import annotations

import queue
from collections.abc import Callable

import pytest
import redis

from ingest.adapters.read_path.task_queue import TaskQueue
from ingest.adapters.redis.celery_messages import task_message
from ingest.adapters.redis.redis_pipeline import PinnedConnection

pytestmark = pytest.mark.integration


def test_messages_are_handled_in_order_and_a_bad_message_blocks_no_other(client: redis.Redis) -> None:
    followed: queue.Queue[object] = queue.Queue()

    def fail(_argument: object) -> None:
        raise RuntimeError("this task always fails")

    tasks: dict[str, Callable[..., object]] = {"read": followed.put, "fail": fail}
    client.lpush("reads", task_message("read", [1], "reads"), b"no message", task_message("unknown", [], "reads"))
    client.lpush("reads", task_message("fail", [2], "reads"), task_message("read", [3], "reads"))
    taking = TaskQueue(PinnedConnection(client), "reads", tasks)
    taking.start()
    try:
        assert [followed.get(timeout=30) for _ in range(2)] == [1, 3]
    finally:
        taking.close()
    client.lpush("reads", task_message("read", [4], "reads"))
    assert client.llen("reads") == 1, "one that is closed takes nothing more"
