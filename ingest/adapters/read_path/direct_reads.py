"""The direct path of reads, which bypasses Celery's code because that would add a third to a small query.

A read still has Celery's message format, since it shares its queue with other tasks, and general workers run it through
Celery.
"""

from collections.abc import Callable

import kombu
import msgspec

from ingest.adapters.redis.celery_internals import parse_task_message
from ingest.adapters.redis.queue_consumer import ConsumerThread
from ingest.adapters.redis.redis_pipeline import POLL_SECONDS, PinnedConnection

READ_TASK = "ingest.read"


class ReadQueueConsumer(ConsumerThread):
    """Consumes an ingester's read queue. Calls ``read`` for a read, and ``on_message`` for any other task."""

    def __init__(
        self,
        connection: PinnedConnection,
        queue: str,
        read: Callable[..., None],
        on_message: Callable[[kombu.Message], None],
    ) -> None:
        super().__init__(queue)
        self._connection = connection
        self._read = read
        self._on_message = on_message
        self._decoder = kombu.Connection("memory://").channel()  # all virtual transports have the same envelope

    def consume(self) -> None:
        [popped] = self._connection.execute(("BRPOP", self.queue, POLL_SECONDS))
        self.last_error = ""
        if popped is not None:
            self.handle(self._dispatch, popped[1])

    def _dispatch(self, raw: bytes) -> None:
        task, arguments = parse_task_message(raw) or ("", [])
        if task == READ_TASK:
            self._read(*arguments)
        else:
            message = self._decoder.message_to_python(msgspec.json.decode(raw))
            message.accept = {"application/json"}
            self._on_message(message)
