"""Sends profiles from the profiled program to the uploader process, without holding any thread, lock or open file."""

from __future__ import annotations

import _socket
import errno
import os
import sys
import time
from collections.abc import Iterable
from contextlib import suppress

from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.delivery import protocol
from phlareweb.agent.delivery.procfs import program_start_ns
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.protocol import Destination, ProcessMessage

#: A message that exceeds the socket's buffer waits at most this long for the uploader to read it.
_SEND_SECONDS = 1.0
#: Added to the exit wait, for the uploader to start and to write its report.
_REPORT_SECONDS = 1.0
#: Minimum interval between two attempts to start an uploader.
_RESPAWN_SECONDS = 5.0

_reported: set[str] = set()


def report_once(text: str) -> None:
    """Write a line to stderr, unless this process has already written it or its parent wrote it before the fork.

    Never raises.
    """
    if text not in _reported:
        _reported.add(text)
        with suppress(OSError):
            os.write(2, f"phlare: {text}\n".encode(errors="replace"))


class Channel:
    """Sends profiles to the uploader process, and starts an uploader if none is running.

    The methods never raise. They are safe in any thread, in signal handlers and after a fork.
    """

    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._origin_pid = os.getpid()
        self._trusted_uids = {0, os.geteuid()}
        self._next_spawn = 0.0
        self._source_loaded_ns = program_start_ns(self._origin_pid) if config.source else 0
        address, _, secret = os.environ.get(protocol.UPLOADER_VARIABLE, "").partition(" ")
        if not address.startswith(protocol.ADDRESS_PREFIX):
            address, secret = _shared_address(), ""
        self._address = address
        self._secret = os.fsencode(secret) or os.urandom(protocol.SECRET_BYTES)

    def open(self) -> None:
        """Register this process with the uploader, which then accepts profiles from the process and from its forks."""
        self._send([], is_last=False)

    def submit(self, profiles: Iterable[ProcessProfile]) -> None:
        """Send profiles to the uploader process, without waiting for the upload."""
        self._send(list(profiles), is_last=False)

    def close(self, profiles: Iterable[ProcessProfile] = ()) -> None:
        """Send the last profiles of an exiting process to the uploader.

        A forked process never waits for the upload. The last process of a program waits for up to
        ``EXIT_WAIT_SECONDS``, because a container stops when that process exits.
        """
        self._send(list(profiles), is_last=True)

    def _send(self, profiles: list[ProcessProfile], is_last: bool) -> None:
        config, pid = self._config, os.getpid()
        destination = Destination(config.url, config.token, config.tenant, config.upload_seconds)
        labels = (*config.labels, ("__clock__", "wall")) if config.clock is Clock.WALL else config.labels
        message = ProcessMessage(
            pid, self._origin_pid, destination, config.application, labels, profiles, is_last, self._source_loaded_ns
        )
        try:
            data = protocol.encode_message(message, self._secret)
            connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
            try:
                connection.settimeout(_SEND_SECONDS)
                if self._connect(connection, may_spawn=bool(profiles) or not is_last):
                    connection.sendall(data, _socket.MSG_NOSIGNAL)
                    if is_last and pid == self._origin_pid:
                        _wait_for_release(connection)
            finally:
                connection.close()
        except Exception as error:
            report_once(f"profiles are being dropped: cannot pass them to the uploader process: {error}")

    def _connect(self, connection: _socket.socket, may_spawn: bool) -> bool:
        """Return whether ``connection`` is connected to an uploader. Raises OSError."""
        if sys.platform != "linux":
            raise OSError("profiling needs Linux")
        try:
            connection.connect(f"\0{self._address}")
        except ConnectionRefusedError:
            if not may_spawn:
                return False
            self._spawn()
            connection.connect(f"\0{self._address}")
        # The message contains the token.
        if (uid := protocol.peer_uid(connection)) not in self._trusted_uids and uid != os.geteuid():
            raise PermissionError(f"the uploader's socket address is in use by user {uid}")
        return True

    def _spawn(self) -> None:
        if time.monotonic() < self._next_spawn:
            return
        self._next_spawn = time.monotonic() + _RESPAWN_SECONDS
        try:
            child = protocol.spawn_uploader(self._address)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            time.sleep(0.01)  # the process that won is between bind() and listen()
            return
        with suppress(ChildProcessError):  # the program may reap all children, or ignore SIGCHLD
            os.waitpid(child, 0)


def _wait_for_release(connection: _socket.socket) -> None:
    """Wait until the uploader closes the connection. Ctrl-C ends the wait without a traceback."""
    connection.settimeout(protocol.EXIT_WAIT_SECONDS + _REPORT_SECONDS)
    with suppress(OSError, KeyboardInterrupt):
        connection.recv(1)


def _shared_address() -> str:
    """Return the uploader's socket address for a program that was not started by ``phlare run``.

    Processes share an uploader if they have the same user, PID namespace and stderr, like the workers of one server.
    The uploader therefore writes its messages to the same stderr as the processes.
    """
    parts = [os.geteuid()]
    for path in ("/proc/self/ns/pid", 2):
        with suppress(OSError):
            status = os.stat(path)
            parts += [status.st_dev, status.st_ino]
    return protocol.ADDRESS_PREFIX + "-".join(f"{part:x}" for part in parts)
