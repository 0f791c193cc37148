"""A kombu transport that makes Celery use the same Redis URL parsing and connection classes as the rest of the code.

Kombu parses URLs differently: it does not understand ``?db=3``, and drops the password of a Unix socket. It also stays
connected to a server that has become a replica.

Kombu stores no copies of unacknowledged messages, or a full Redis could not be drained. A full Redis gives 503; 429
would blame the tenant.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import kombu.transport.redis
import redis
import structlog
from kombu.utils.url import maybe_sanitize_url

from ingest.adapters.redis.celery_internals import UrlChannel

log = structlog.get_logger(__name__)

#: Retry interval while Redis is unavailable.
RECONNECT_SECONDS = 0.5


class Channel(UrlChannel):
    """A channel that works while Redis is full, and retains nothing per message."""

    def queue_bind(self, *args: Any, **options: Any) -> None:
        """Bind a queue, unless Redis is full: a worker must still start then, to drain it.

        Tasks and broadcasts are delivered without the stored binding.
        """
        with suppress(redis.exceptions.OutOfMemoryError):
            super().queue_bind(*args, **options)

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        if self._awaits_ack(delivery_tag):
            super().basic_ack(delivery_tag, multiple)

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        if self._awaits_ack(delivery_tag):
            super().basic_reject(delivery_tag, requeue)

    def _awaits_ack(self, delivery_tag: str) -> bool:
        """Celery also acknowledges the messages of a ``no_ack`` queue, and kombu would retain their tags for ever."""
        try:
            self.qos.get(delivery_tag)
        except KeyError:
            return False
        return True


class Transport(kombu.transport.redis.Transport):
    """A transport that passes the URL to its channels unparsed."""

    Channel = Channel
    can_parse_url = True
    _leave_event_loop: Callable[[], None] | None = None

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        earlier_callbacks, earlier_timers = set(loop.on_tick), _timers_of(loop)
        super().register_with_event_loop(connection, loop)
        callbacks, timers = loop.on_tick - earlier_callbacks, _timers_of(loop) - earlier_timers

        def leave() -> None:
            loop.on_tick.difference_update(callbacks)
            for timer in timers:
                timer.cancel()

        self._leave_event_loop = leave

    def close_connection(self, connection: Any) -> None:
        """Close the connection, and remove this transport from the event loop.

        Each reconnect creates a new transport, and the loop would otherwise call the old ones for ever.
        """
        if self._leave_event_loop is not None:
            self._leave_event_loop()
        super().close_connection(connection)

    def on_readable(self, fileno: int) -> None:
        """Deliver a message to Celery. A malformed one is dropped, because its error would end the worker."""
        try:
            super().on_readable(fileno)
        except ValueError, TypeError:
            log.exception("push_message_unreadable")

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL for logs."""
        return uri if include_password else str(maybe_sanitize_url(uri, mask))


def _timers_of(loop: Any) -> set[Any]:
    return {scheduled.entry for scheduled in loop.timer.queue}
