"""Pipelines Redis commands over a dedicated connection.

The push path sends a few commands at a very high rate. For each call, redis-py's client checks a connection out of its
pool, tests it and updates counters, which costs more than the I/O itself.
"""

import threading
from collections.abc import Callable
from typing import Any

import hiredis
import redis
from redis.connection import PythonRespSerializer

#: Timeout of one blocking read. It bounds the shutdown time and does not affect message latency.
POLL_SECONDS = 1

#: A command's last argument is sent without copying if it has at least this size. redis-py's default packer makes an
#: extra copy, and copying several megabytes takes longer than sending them.
_LARGE_BYTES = 1 << 18

#: A command and its arguments. A subcommand is a separate item.
Command = tuple[str | bytes | int | float, ...]

#: Typed as Any because the library's stub accepts only commands without arguments.
_pack_command: Any = hiredis.pack_command


class PinnedConnection:
    """A single connection borrowed from a client's pool. Thread-safe: calls are serialized."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client
        self._connection: Any = None
        self._lock = threading.Lock()

    def execute(self, *commands: Command, meanwhile: Callable[[], object] | None = None) -> list[Any]:
        """Run the commands and return their replies. Raises :class:`redis.RedisError` if any command fails."""
        replies = self.execute_each(*commands, meanwhile=meanwhile)
        for reply in replies:
            if isinstance(reply, redis.RedisError):
                raise reply
        return replies

    def execute_each(self, *commands: Command, meanwhile: Callable[[], object] | None = None) -> list[Any]:
        """Run the commands and return their replies. The reply of a failed command is an exception object.

        If the connection fails, the commands are retried once on a new connection. A second failure raises
        :class:`redis.RedisError`. On each attempt, ``meanwhile`` is called after the commands are sent and before the
        replies are read.
        """
        with self._lock:
            try:
                return self._exchange(commands, meanwhile)
            except redis.ConnectionError, redis.TimeoutError:
                return self._exchange(commands, meanwhile)

    def release(self) -> None:
        """Return the connection to the pool. The next call borrows a connection again."""
        if self._connection is not None:
            self._client.connection_pool.release(self._connection)
            self._connection = None

    def _exchange(self, commands: tuple[Command, ...], meanwhile: Callable[[], object] | None) -> list[Any]:
        if self._connection is None:
            self._connection = self._client.connection_pool.get_connection()
        connection = self._connection
        try:
            connection.send_packed_command(_packed(connection, commands))
            if meanwhile is not None:
                meanwhile()
            return [_read_reply(connection) for _ in commands]
        except BaseException:
            connection.disconnect()  # unread replies would be mistaken for those of the next call
            raise


def _packed(connection: Any, commands: tuple[Command, ...]) -> list[bytes]:
    for command in commands:
        if isinstance(command[-1], bytes) and len(command[-1]) >= _LARGE_BYTES:
            packer: Any = PythonRespSerializer(_LARGE_BYTES, connection.encoder.encode)
            return [part for command in commands for part in packer.pack(*command)]
    packed = list(map(_pack_command, commands))
    # Send one buffer, because the server would wake up for each write.
    return [b"".join(packed)] if sum(map(len, packed)) < _LARGE_BYTES else packed


def _read_reply(connection: Any) -> Any:
    try:
        return connection.read_response()
    except redis.ResponseError as error:
        return error
