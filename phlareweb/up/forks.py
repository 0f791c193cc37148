"""The supervisor's side of :mod:`phlareweb.up.fork_server`: processes that are forked instead of started anew."""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import IO, NamedTuple

from phlareweb.home import HOME
from phlareweb.up.launch import adopt_orphans, launcher

FORK_SERVER = (sys.executable, "-m", "phlareweb.up.fork_server")
#: What Python and malloc read once, when a program begins; a forked process has what its parent began with.
READ_AT_EXEC = {
    "PYTHONUNBUFFERED": "1",
    # Threads that each get an arena of malloc's own make idle processes larger for nothing.
    "MALLOC_ARENA_MAX": "2",
    # Columns of heads come and go in megabytes. From maps of their own they go back to the machine at once; left to
    # itself, malloc moves them to its heap after the first is freed, where the gaps stay.
    "MALLOC_MMAP_THRESHOLD_": str(512 * 1024),
    "MALLOC_TRIM_THRESHOLD_": str(4 * 1024 * 1024),
}
#: Two libraries would start threads, which no fork takes along: for linear algebra, and for an allocator not in use.
SINGLE_THREADED = {"OPENBLAS_NUM_THREADS": "1", "JE_ARROW_MALLOC_CONF": "background_thread:false"}
#: What a program reads once, while it is loaded. The library of metrics asks whether there is a folder for those of
#: several processes, and only later which one.
WHILE_LOADING = {**READ_AT_EXEC, **SINGLE_THREADED, "PROMETHEUS_MULTIPROC_DIR": os.devnull}
#: Says where compiled kernels are; whoever has loaded them looks nowhere else.
_KERNELS = "NUMBA_CACHE_DIR"
#: What the server says when it can fork.
LOADED = b"loaded"
#: A fork takes milliseconds, the first one after kernels were compiled some seconds. Beyond it processes are started
#: the long way.
PATIENCE_SECONDS = 60.0
#: Bytes of a request, most of them the variables that one role has of its own, and of an answer, a process id.
MAX_REQUEST_BYTES = 64 * 1024
_ANSWER_BYTES = 64


@dataclass(frozen=True, slots=True)
class ForkRequest:
    """Description of a process to fork."""

    module: str
    arguments: Sequence[str]
    variables: Mapping[str, str]
    parent: int  #: the supervisor's process id

    def encode(self) -> bytes:
        """Return the message; :meth:`decode` reads it."""
        return json.dumps(asdict(self)).encode()

    @classmethod
    def decode(cls, message: bytes) -> ForkRequest:
        """Return the request of a message."""
        return cls(**json.loads(message))


class ForkedProcess:
    """A forked process: what the supervisor needs of ``subprocess.Popen``."""

    def __init__(self, pid: int, stdout: IO[bytes]) -> None:
        self.pid = pid
        self.stdout = stdout
        self._code: int | None = None

    def poll(self) -> int | None:
        """Return the exit code, minus the signal's number for one that was killed, or None while it runs."""
        return self._wait(os.WNOHANG)

    def wait(self) -> int | None:
        """Wait for the end, and return the exit code."""
        return self._wait(0)

    def terminate(self) -> None:
        """Ask it to end."""
        if self._code is None:
            os.kill(self.pid, signal.SIGTERM)

    def _wait(self, options: int) -> int | None:
        if self._code is None:
            pid, status = os.waitpid(self.pid, options)
            self._code = os.waitstatus_to_exitcode(status) if pid else None
        return self._code


def execute(
    command: Sequence[str], environment: Mapping[str, str], work_dir: Path, inherited: socket.socket | None = None
) -> subprocess.Popen[bytes]:
    """Start a program that ends with this process, in a session of its own, so that a terminal's Ctrl-C does not reach
    it. The number of a socket that it inherits is its last argument.
    """
    return subprocess.Popen(
        [*launcher(), *command, *([str(inherited.fileno())] if inherited else [])],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        cwd=work_dir,
        env=dict(environment),
        pass_fds=[inherited.fileno()] if inherited else [],
        start_new_session=True,
    )


class _PrestartedServer(NamedTuple):
    """A fork server that nobody has asked for yet."""

    process: subprocess.Popen[bytes]
    requests: socket.socket
    environment: Mapping[str, str]


_ahead: list[_PrestartedServer] = []


def start_ahead() -> None:
    """Start a fork server before the supervisor reads its settings, so that one loads while the other does."""
    if sys.platform == "linux":
        requests, theirs = _connection()
        environment = {**os.environ, **WHILE_LOADING}
        with theirs:
            _ahead.append(_PrestartedServer(execute(FORK_SERVER, environment, HOME, theirs), requests, environment))


def end_ahead() -> None:
    """End the fork server that was started ahead, if nobody has taken it."""
    while _ahead:
        process, requests, _ = _ahead.pop()
        with requests, process:  # which waits for the end
            process.kill()


def _connection() -> tuple[socket.socket, socket.socket]:
    """Return the supervisor's end and that of a fork server."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.settimeout(PATIENCE_SECONDS)
    return ours, theirs


class Forks:
    """Asks the fork server, which the supervisor starts like any other process, for processes. Linux only."""

    def __init__(self) -> None:
        adopt_orphans()
        self._environment: Mapping[str, str] = {}
        self._requests: socket.socket | None = None
        self._is_loaded = False

    def pass_socket(self, command: Sequence[str], environment: Mapping[str, str]) -> socket.socket | None:
        """Return the socket that a new fork server has to inherit; None when the command is another."""
        if tuple(command) != FORK_SERVER:
            return None
        if self._requests is not None:
            self._requests.close()
        self._requests, theirs = _connection()
        self._begin(environment, {})
        return theirs

    def is_loaded(self) -> bool:
        """Return whether the fork server is ready to fork."""
        if self._requests is not None and not self._is_loaded:
            self._is_loaded = bool(select.select([self._requests], [], [], 0)[0]) and self._receive() == LOADED
        return self._is_loaded

    def start(
        self, command: Sequence[str], environment: Mapping[str, str]
    ) -> ForkedProcess | subprocess.Popen[bytes] | None:
        """Fork a process that runs ``python -m MODULE ...``; None for another command, or when no server can.

        The server itself may have been started ahead.
        """
        if tuple(command) == FORK_SERVER:
            return self._take_ahead(environment)
        python, option, *rest = command
        if (python, option) != (sys.executable, "-m") or self._requests is None or not self._is_loaded:
            return None
        request = ForkRequest(rest[0], rest[1:], _beyond(environment, self._environment), os.getpid())
        reader, writer = os.pipe()
        try:
            socket.send_fds(self._requests, [request.encode()], [writer])
            pid = int(self._receive())
        except (OSError, ValueError):  # it has ended, and is started again
            os.close(reader)
            self._is_loaded = False
            return None
        finally:
            os.close(writer)
        return ForkedProcess(pid, open(reader, "rb", buffering=0))

    def _take_ahead(self, environment: Mapping[str, str]) -> subprocess.Popen[bytes] | None:
        """Return the server that was started ahead, unless it looks for compiled kernels elsewhere."""
        if not _ahead or _ahead[0].environment.get(_KERNELS) != environment.get(_KERNELS):
            end_ahead()
            return None
        process, self._requests, begun_with = _ahead.pop()
        self._begin(environment, _beyond(environment, begun_with))
        return process

    def _begin(self, environment: Mapping[str, str], more: Mapping[str, str]) -> None:
        """Give a new server the variables that its own lack of those that all processes share."""
        self._environment, self._is_loaded = environment, False
        if self._requests is not None:
            with contextlib.suppress(ConnectionError):  # it has ended, and is started again
                self._requests.sendall(json.dumps(more).encode())

    def _receive(self) -> bytes:
        """Return an answer; nothing when the server has ended."""
        try:
            return self._requests.recv(_ANSWER_BYTES) if self._requests else b""
        except OSError:
            return b""


def _beyond(environment: Mapping[str, str], known: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that are not among the known ones, or have another value."""
    return {name: value for name, value in environment.items() if known.get(name) != value}


def bury_strangers(known: Collection[int]) -> None:
    """Take leave of orphans that ended: the supervisor adopts all that its processes leave behind."""
    while (ended := _next_ended()) is not None and ended not in known:
        os.waitpid(ended, os.WNOHANG)


def _next_ended() -> int | None:
    try:
        found = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return None
    return found.si_pid if found else None
