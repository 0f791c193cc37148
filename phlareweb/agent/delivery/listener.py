"""Receives and authenticates the messages of profiled processes."""

from __future__ import annotations

import os
import selectors
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from phlareweb.agent.delivery.exit_watch import open_pidfd
from phlareweb.agent.delivery.protocol import (
    HEADER,
    ProcessMessage,
    decode_message,
    peer_pid,
    peer_uid,
    with_local_pids,
)

#: Each program that shares an uploader registers one secret. The least recently used are evicted.
_MAX_SECRETS = 10_000
_READ_BYTES = 1 << 20
_MAX_DESCRIPTORS = 4


class Envelope(NamedTuple):
    """A message as it was received. The caller closes the connection and the descriptors."""

    message: ProcessMessage | str
    connection: socket.socket
    descriptors: list[int]


class MessageListener:
    """Reads messages without blocking, so that a process that stops in the middle of a message does not
    delay others.
    """

    def __init__(self, listener: socket.socket, secret: bytes = b"") -> None:
        self._listener = listener
        self._secrets = dict.fromkeys([secret] if secret else [])
        self._buffers: dict[socket.socket, tuple[bytearray, list[int]]] = {}  #: bytes and descriptors so far
        self._exited: list[int] = []
        self._selector = selectors.DefaultSelector()
        listener.setblocking(False)
        self._selector.register(listener, selectors.EVENT_READ)

    def wake_at_exit_of(self, pid: int) -> None:
        """Make :meth:`receive` stop waiting as soon as the given process exits. Does nothing before Linux 5.3."""
        with suppress(OSError):
            self._selector.register(open_pidfd(pid), selectors.EVENT_READ, pid)

    def wake_when_readable(self, descriptor: int) -> None:
        """Make :meth:`receive` stop waiting while a descriptor is readable."""
        self._selector.register(descriptor, selectors.EVENT_READ)

    def drain_exits(self) -> list[int]:
        """Return the processes of :meth:`wake_at_exit_of` that have exited since the last call."""
        exited, self._exited = self._exited, []
        return exited

    def receive(self, timeout: float) -> Iterator[Envelope]:
        """Wait up to ``timeout`` seconds, then yield each message.

        Messages are yielded in connection order, so the messages of one process stay in the order in which they were
        sent.
        """
        for key, _ in self._selector.select(timeout):
            if key.data is not None:
                self._selector.unregister(key.fd)
                os.close(key.fd)
                self._exited.append(key.data)
        while True:
            # After each `accept`, earlier connections are read again first: their messages may have arrived meanwhile.
            connections = list(self._buffers)
            for connection in connections:
                yield from self._read(connection)
            self._accept()
            if self._buffers.keys() <= set(connections):  # `unread_senders` also accepts connections
                return

    def unread_senders(self) -> set[int]:
        """Return the processes that have sent something that :meth:`receive` has yet to read."""
        while self._accept():
            pass
        readable = {key.fileobj for key, _ in self._selector.select(0)}
        return {peer_pid(connection) for connection in self._buffers if connection in readable}

    def close_connections_of(self, pid: int) -> None:
        """Close the connections without a complete message that a process has opened, also if another holds them."""
        for connection in [connection for connection in self._buffers if peer_pid(connection) == pid]:
            self._selector.unregister(connection)
            _, descriptors = self._buffers.pop(connection)
            connection.close()
            for descriptor in descriptors:
                os.close(descriptor)

    def drain_and_close(self) -> Iterator[Envelope]:
        """Reject new connections, yield the messages that have arrived, and free the address for another uploader."""
        if self._listener.fileno() < 0:
            return
        with suppress(OSError):  # gVisor cannot shut a listening socket down
            self._listener.shutdown(socket.SHUT_RD)
        yield from self.receive(0)
        self._selector.unregister(self._listener)
        self._listener.close()

    def _accept(self) -> bool:
        """Accept one connection. Return False if there is none."""
        try:
            connection, _ = self._listener.accept()
        except OSError:
            return False
        connection.setblocking(False)
        self._buffers[connection] = bytearray(), []
        self._selector.register(connection, selectors.EVENT_READ)
        return True

    def _read(self, connection: socket.socket) -> Iterator[Envelope]:
        try:
            body = self._read_body(connection)
        except BlockingIOError:
            return
        except OSError:
            body = None
        self._selector.unregister(connection)
        _, descriptors = self._buffers.pop(connection)
        if body is None:
            connection.close()
            for descriptor in descriptors:
                os.close(descriptor)
        else:
            if not isinstance(message := decode_message(body), str):
                message = with_local_pids(message, connection)
            yield Envelope(message, connection, descriptors)

    def _read_body(self, connection: socket.socket) -> bytes | None:
        """Return the message body, or None if it is truncated or not authenticated.

        Raises BlockingIOError if the rest of the body has not arrived yet.
        """
        buffer, descriptors = self._buffers[connection]
        while (received := socket.recv_fds(connection, _READ_BYTES, _MAX_DESCRIPTORS))[0]:
            buffer += received[0]
            descriptors += received[1]
            if len(buffer) >= HEADER.size:
                secret, size = HEADER.unpack_from(buffer)
                if not self._authenticate(connection, secret):
                    return None
                if len(buffer) >= HEADER.size + size:
                    return bytes(buffer[HEADER.size :])
        return None

    def _authenticate(self, connection: socket.socket, secret: bytes) -> bool:
        if secret not in self._secrets and peer_uid(connection) not in (0, os.geteuid()):
            return False
        self._secrets.pop(secret, None)
        self._secrets[secret] = None
        if len(self._secrets) > _MAX_SECRETS:
            del self._secrets[next(iter(self._secrets))]
        return True
