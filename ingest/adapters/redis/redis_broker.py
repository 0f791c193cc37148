"""Celery's way to Redis: kombu's transport over the same connections, from the same URL, as everybody else's.

Kombu reads URLs by rules of its own (``?db=3`` is not understood, the password of a socket file is lost) and keeps a
connection whose server became a replica.
"""

from __future__ import annotations

from typing import Any

import kombu.transport.redis
from kombu.utils.url import maybe_sanitize_url

from ingest.adapters.redis.redis_connections import pool_options

#: Kombu's own names of what its connections are made with, all but what the URL says.
_OPTIONS = (
    "max_connections",
    "socket_timeout",
    "socket_connect_timeout",
    "socket_keepalive",
    "socket_keepalive_options",
    "health_check_interval",
)


class Channel(kombu.transport.redis.Channel):
    """Makes its connections from the URL."""

    def _connparams(self, asynchronous: bool = False) -> dict[str, Any]:
        named = {name: getattr(self, name) for name in _OPTIONS if getattr(self, name) is not None}
        options = pool_options(self.connection.client.hostname, db=0, **named)
        options["connection_class"] = self._class_of(options["connection_class"], asynchronous)
        return options

    def _class_of(self, base: type[Any], is_polled: bool) -> type[Any]:
        """Return a class whose connections stay as they are until the poller has heard of it."""
        channel = self

        class Connection(base):
            renews_idle = False

            def disconnect(self, *args: Any, **options: Any) -> None:
                super().disconnect(*args, **options)
                if is_polled and channel._registered:
                    channel._on_connection_disconnect(self)  # type: ignore[no-untyped-call]

        return Connection


class Transport(kombu.transport.redis.Transport):
    """Takes the URL as it is."""

    Channel = Channel
    can_parse_url = True

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL for logs."""
        return uri if include_password else str(maybe_sanitize_url(uri, mask))
