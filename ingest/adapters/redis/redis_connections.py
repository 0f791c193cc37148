"""The Redis connection classes that all processes use, including Celery (:mod:`ingest.adapters.redis.redis_broker`).

The classes add two checks to redis-py. The first check detects a failover. A primary that is demoted to a replica still
responds, so redis-py would never drop its connections. When a response shows that the server is a replica, the
connection is closed, and the next attempt resolves the host name again.

The second check runs on each new connection, and fails with a clear message if the server's version is too old.

Socket options make the operating system close an unresponsive connection after 20 s, because client timeouts do not
cover blocking reads.
"""

import re
import sys
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.connection import parse_url
from redis.retry import Retry

#: The oldest Redis version that has all required commands. It introduced GETDEL.
MIN_VERSION = (6, 2)
#: Effectively unlimited: a client opens one connection per concurrent thread, and threads are already bounded.
MAX_CONNECTIONS = 1 << 20
#: Timeout of the version check at startup.
_START_SECONDS = 1.0
#: Prefix of the error with which a demoted server interrupts blocking reads.
_DEMOTED = "UNBLOCKED"


class UnusableServerError(redis.ConnectionError):
    """The server is a replica or is too old."""


class OutdatedServerError(UnusableServerError):
    """The server is older than :data:`MIN_VERSION`."""

    def __init__(self, version: str) -> None:
        needed = ".".join(map(str, MIN_VERSION))
        super().__init__(
            f"Redis is too old: Redis {needed} or later, or Valkey, is required; the server's version is {version}"
        )


class _Demotions:
    """Counts how often this process has seen a Redis primary become a replica.

    A replica does not reject reads, so a connection that only reads would never notice the change and would return
    stale data. Connections therefore reconnect whenever this counter changes.
    """

    count = 0


class _ServerCheckMixin:
    """Adds the version and demotion checks. List this mixin before the redis-py base class."""

    renews_idle = True  #: whether to reconnect on the next use after a demotion
    _demotions_before = 0
    _signs_in = False

    def on_connect_check_health(self, check_health: bool = True) -> None:
        """Authenticate, then check the server's version."""
        self._demotions_before = _Demotions.count
        self._signs_in = True
        try:
            version = self._signed_in(check_health)
        finally:
            self._signs_in = False
        if version and version_numbers(version) < MIN_VERSION:
            raise OutdatedServerError(version)

    def _signed_in(self, check_health: bool) -> str:
        """Authenticate and return the server's version. Return "" if the Redis user may not query the version."""
        connection: Any = self
        connection.handshake_metadata = None
        super().on_connect_check_health(check_health)  # type: ignore[misc]
        return version_of(connection.handshake_metadata) or self._query_version()

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        """Send a command, reconnecting first if a demotion was seen since this connection was opened."""
        if self.renews_idle and not self._signs_in and self._demotions_before != _Demotions.count:
            self.disconnect()  # type: ignore[attr-defined]
        super().send_packed_command(command, check_health)  # type: ignore[misc]

    def read_response(self, *args: Any, **options: Any) -> Any:
        """Read a response.

        If the response shows that the server is a replica, disconnect and raise UnusableServerError.
        """
        try:
            return super().read_response(*args, **options)  # type: ignore[misc]
        except redis.ResponseError as error:
            if not isinstance(error, redis.ReadOnlyError) and not str(error).startswith(_DEMOTED):
                raise
            if self._demotions_before == _Demotions.count:
                _Demotions.count += 1
            self.disconnect()  # type: ignore[attr-defined]
            raise UnusableServerError(f"Redis became a replica: {error}") from error

    def _query_version(self) -> str:
        """Query the version with INFO, because a RESP2 handshake does not include it. Return "" if INFO is
        forbidden.
        """
        connection: Any = self
        connection.send_command("INFO", "server", check_health=False)
        try:
            info = connection.read_response()
        except redis.ResponseError:
            return ""
        found = re.search(rb"redis_version:(\S+)", info if isinstance(info, bytes) else str(info).encode())
        return found[1].decode() if found else ""


class Connection(_ServerCheckMixin, redis.Connection):
    """A TCP connection."""


class TLSConnection(_ServerCheckMixin, redis.SSLConnection):
    """A TLS connection."""


class SocketConnection(_ServerCheckMixin, redis.UnixDomainSocketConnection):
    """A Unix socket connection."""


_CLASSES: dict[type | None, type] = {
    None: Connection,
    redis.SSLConnection: TLSConnection,
    redis.UnixDomainSocketConnection: SocketConnection,
}


def version_of(handshake: Any) -> str:
    """Return the version in a HELLO response, or "" if there is none."""
    if not isinstance(handshake, dict):
        return ""
    version = handshake.get(b"version", handshake.get("version", b""))
    return version.decode() if isinstance(version, bytes) else str(version)


def version_numbers(version: str) -> tuple[int, ...]:
    """Return the major and minor version numbers."""
    return tuple(int(number) for number in re.findall(r"\d+", version)[:2])


def pool_options(url: str, **options: Any) -> dict[str, Any]:
    """Return the connection pool arguments for a URL. Options in the URL override `options`."""
    found: dict[str, Any] = parse_url(url)  # type: ignore[no-untyped-call]
    found["connection_class"] = _CLASSES[found.get("connection_class")]
    return {"max_connections": MAX_CONNECTIONS, **options, **found}


def redis_client(url: str, timeout_seconds: float, connect_seconds: float, **options: Any) -> redis.Redis:
    """Return a client for the Redis at ``url``. ``options`` are passed to its connections.

    A failed command is retried once on a new connection, in case the server had closed the previous connection. Further
    retries are up to the caller.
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
    """Raise :class:`SystemExit` if the server at ``url`` is too old. Called at startup.

    An unreachable server is not an error, because it may come up later.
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
