"""Several commands to Redis in one round trip, over a connection that is kept.

Pushes send few commands and send them all the time. For each the library's client takes a connection from its pool,
looks whether it still is one, and counts it, which costs more than sending and reading together.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

import redis
from redis.connection import PythonRespSerializer

#: Seconds one blocking read waits: bounds how long closing takes, not how fast messages arrive.
POLL_SECONDS = 1

#: Size from which a command's last argument is sent as it is. The library's way for short ones copies everything once
#: more, which for megabytes takes longer than sending them.
_LARGE_BYTES = 1 << 18

#: A command and its arguments.
Command = tuple[str | bytes | int | float, ...]


class PinnedConnection:
    """One connection to the server of a client. Threads take turns at it."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client
        self._connection: Any = None
        self._lock = threading.Lock()

    def ask(self, *commands: Command, meanwhile: Callable[[], object] | None = None) -> list[Any]:
        """Return the answers. Raises :class:`redis.RedisError`, also when the server refuses any of the commands."""
        answers = self.execute_each(*commands, meanwhile=meanwhile)
        for answer in answers:
            if isinstance(answer, redis.RedisError):
                raise answer
        return answers

    def execute_each(self, *commands: Command, meanwhile: Callable[[], object] | None = None) -> list[Any]:
        """Return the answers, the server's refusals among them. Raises :class:`redis.RedisError` when it is away.

        Asks once more on a new connection, for one that the server had closed. ``meanwhile`` is called each time
        that the commands are on their way.
        """
        with self._lock:
            try:
                return self._exchange(commands, meanwhile)
            except (redis.ConnectionError, redis.TimeoutError):
                return self._exchange(commands, meanwhile)

    def release(self) -> None:
        """Give the connection back to the client; whoever asks again gets another."""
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
            return [_answer(connection) for _ in commands]
        except BaseException:
            connection.disconnect()  # answers that were not read must not be taken for those to what is asked next
            raise


def _packed(connection: Any, commands: tuple[Command, ...]) -> list[bytes]:
    if any(isinstance(command[-1], bytes) and len(command[-1]) >= _LARGE_BYTES for command in commands):
        packer: Any = PythonRespSerializer(_LARGE_BYTES, connection.encoder.encode)
        return [part for command in commands for part in packer.pack(*command)]
    packed: list[bytes] = connection.pack_commands(commands)
    # The library sends a payload apart from what follows it, and the server would wake for each piece.
    return [b"".join(packed)] if sum(map(len, packed)) < _LARGE_BYTES else packed


def _answer(connection: Any) -> Any:
    try:
        return connection.read_response()
    except redis.ResponseError as error:
        return error
