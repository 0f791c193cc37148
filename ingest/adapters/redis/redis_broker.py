"""A kombu transport that makes Celery use the same Redis URL parsing and connection classes as the rest of the code.

Kombu parses URLs differently: it does not understand ``?db=3``, and drops the password of a Unix socket. It also stays
connected to a server that has become a replica.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import kombu.transport.redis
import redis
import structlog
from kombu.utils.url import maybe_sanitize_url

from ingest.adapters.redis.redis_connections import pool_options

log = structlog.get_logger(__name__)

#: Retry interval while Redis is unavailable.
RECONNECT_SECONDS = 0.5
#: The connection options that are taken from kombu. All other options come from the URL.
_OPTIONS = (
    "max_connections",
    "socket_timeout",
    "socket_connect_timeout",
    "socket_keepalive",
    "socket_keepalive_options",
    "health_check_interval",
)


class Channel(kombu.transport.redis.Channel):
    """A channel that derives its connection parameters from the URL."""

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

    def _connparams(self, asynchronous: bool = False) -> dict[str, Any]:
        named = {name: getattr(self, name) for name in _OPTIONS if getattr(self, name) is not None}
        options = pool_options(self.connection.client.hostname, db=0, **named)
        options["connection_class"] = self._class_of(options["connection_class"], asynchronous)
        return options

    def _class_of(self, base: type[Any], is_polled: bool) -> type[Any]:
        """Return a connection class that does not reconnect on its own, and notifies kombu's poller when it
        disconnects.
        """
        channel = self

        class Connection(base):
            renews_idle = False

            def disconnect(self, *args: Any, **options: Any) -> None:
                super().disconnect(*args, **options)
                if is_polled and channel._registered:
                    channel._on_connection_disconnect(self)

        return Connection


class Transport(kombu.transport.redis.Transport):
    """A transport that passes the URL to its channels unparsed."""

    Channel = Channel
    can_parse_url = True

    def on_readable(self, fileno: int) -> None:
        """Deliver a message to Celery. A malformed one is dropped, because its error would end the worker."""
        try:
            super().on_readable(fileno)
        except (ValueError, TypeError):
            log.exception("push_message_unreadable")

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL for logs."""
        return uri if include_password else str(maybe_sanitize_url(uri, mask))
