"""A kombu transport that makes Celery use the same Redis URL parsing and connection classes as the rest of the code.

Kombu parses URLs differently: it does not understand ``?db=3``, and drops the password of a Unix socket. It also stays
connected to a server that has become a replica.
"""

from __future__ import annotations

from typing import Any

import kombu.transport.redis
from kombu.utils.url import maybe_sanitize_url

from ingest.adapters.redis.redis_connections import pool_options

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
                    channel._on_connection_disconnect(self)  # type: ignore[no-untyped-call]

        return Connection


class Transport(kombu.transport.redis.Transport):
    """A transport that passes the URL to its channels unparsed."""

    Channel = Channel
    can_parse_url = True

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL for logs."""
        return uri if include_password else str(maybe_sanitize_url(uri, mask))
