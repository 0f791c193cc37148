"""Connections to Redis as every process makes them, Celery's among them (:mod:`ingest.adapters.redis.redis_broker`).

They differ from the library's in two ways. A server that was made a replica goes on answering, so a connection to it
would be kept for ever: one that says so is closed, and the next attempt asks the URL's name anew. And a server that is
too old is refused with a sentence, whenever a connection is made.
"""

from __future__ import annotations

import re
import sys
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.connection import parse_url
from redis.retry import Retry

#: The oldest version with every command that is used: GETDEL came with it.
MIN_VERSION = (6, 2)
#: Connections of one client. It makes as many as threads use it at once, which needs no second bound.
MAX_CONNECTIONS = 1 << 20
#: How long a process that starts waits for a server to say what it is.
_START_SECONDS = 1.0
#: How a server ends the blocking reads of its clients when it is made a replica.
_DEMOTED = "UNBLOCKED"


class UnusableServerError(redis.ConnectionError):
    """The server cannot be used as it is now: it is a replica, or too old."""


class OutdatedServerError(UnusableServerError):
    """The server is older than :data:`MIN_VERSION`."""

    def __init__(self, version: str) -> None:
        needed = ".".join(map(str, MIN_VERSION))
        super().__init__(f"Redis is too old: {needed} or later is needed, or Valkey; this one is {version}")


class _Demotions:
    """Counts how often this process met a primary that had become a replica.

    Those who only read never hear of it, and would go on reading what may not change any more.
    """

    count = 0


class _ServerCheckMixin:
    """Common part of the connections below; goes before one of the library's classes."""

    renews_idle = True  #: whether a connection from before the last demotion is made again when it is used next
    _demotions_before = 0
    _signs_in = False

    def on_connect_check_health(self, check_health: bool = True) -> None:
        """Sign in, then look at the version."""
        self._demotions_before = _Demotions.count
        self._signs_in = True
        try:
            version = self._signed_in(check_health)
        finally:
            self._signs_in = False
        if version and version_numbers(version) < MIN_VERSION:
            raise OutdatedServerError(version)

    def _signed_in(self, check_health: bool) -> str:
        """Sign in; returns the server's version, empty where nobody may ask."""
        connection: Any = self
        connection.handshake_metadata = None
        try:
            super().on_connect_check_health(check_health)  # type: ignore[misc]
        except redis.ResponseError as error:
            if "unknown command" in str(error).lower() and "HELLO" in str(error).upper():
                raise OutdatedServerError("5 or older, or a proxy that needs ?protocol=2 in the URL") from error
            raise
        return version_of(connection.handshake_metadata) or self._asked_version()

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send a command, over a new connection if the server may have become a replica meanwhile."""
        if self.renews_idle and not self._signs_in and self._demotions_before != _Demotions.count:
            self.disconnect()  # type: ignore[attr-defined]
        super().send_packed_command(command, check_health)  # type: ignore[misc]

    def read_response(self, *args: Any, **options: Any) -> Any:
        """Read an answer; one that only a replica gives ends the connection."""
        try:
            return super().read_response(*args, **options)  # type: ignore[misc]
        except redis.ResponseError as error:
            if not isinstance(error, redis.ReadOnlyError) and not str(error).startswith(_DEMOTED):
                raise
            if self._demotions_before == _Demotions.count:
                _Demotions.count += 1
            self.disconnect()  # type: ignore[attr-defined]
            raise UnusableServerError(f"Redis became a replica: {error}") from error

    def _asked_version(self) -> str:
        """Ask Redis for its version, which RESP2 does not send on its own; empty if that is forbidden."""
        connection: Any = self
        connection.send_command("INFO", "server", check_health=False)
        try:
            info = connection.read_response()
        except redis.ResponseError:
            return ""
        found = re.search(rb"redis_version:(\S+)", info if isinstance(info, bytes) else str(info).encode())
        return found[1].decode() if found else ""


class Connection(_ServerCheckMixin, redis.Connection):
    """Over TCP."""


class TLSConnection(_ServerCheckMixin, redis.SSLConnection):
    """Over TCP with TLS."""


class SocketConnection(_ServerCheckMixin, redis.UnixDomainSocketConnection):
    """Over a socket file."""


_CLASSES: dict[type | None, type] = {
    None: Connection,
    redis.SSLConnection: TLSConnection,
    redis.UnixDomainSocketConnection: SocketConnection,
}


def version_of(handshake: Any) -> str:
    """Return the version out of the answer to HELLO; empty without one."""
    if not isinstance(handshake, dict):
        return ""
    version = handshake.get(b"version", handshake.get("version", b""))
    return version.decode() if isinstance(version, bytes) else str(version)


def version_numbers(version: str) -> tuple[int, ...]:
    """Return the first two numbers of a version."""
    return tuple(int(number) for number in re.findall(r"\d+", version)[:2])


def pool_options(url: str, **options: Any) -> dict[str, Any]:
    """Return the arguments of a connection pool for a URL, whose own options win."""
    found: dict[str, Any] = parse_url(url)  # type: ignore[no-untyped-call]
    found["connection_class"] = _CLASSES[found.get("connection_class")]
    return {"max_connections": MAX_CONNECTIONS, **options, **found}


def redis_client(url: str, timeout_seconds: float, connect_seconds: float, **options: Any) -> redis.Redis:
    """Return a client of the Redis at ``url``; ``options`` are more arguments of its connections.

    It tries once more on a new connection, for one that the server had closed; everybody has a retry of its own kind.
    """
    pool = redis.ConnectionPool(
        **pool_options(
            url,
            socket_timeout=timeout_seconds,
            socket_connect_timeout=connect_seconds,
            retry=Retry(NoBackoff(), 1),
            **options,
        )
    )
    return redis.Redis.from_pool(pool)


def reject_old_server(url: str) -> None:
    """End a process that is about to serve if the server at ``url`` is too old. One that is away may still come.

    Raises :class:`SystemExit`.
    """
    client = redis_client(url, _START_SECONDS, _START_SECONDS)
    try:
        client.ping()
    except OutdatedServerError as error:
        sys.exit(str(error))
    except redis.RedisError:
        return
    finally:
        client.close()
