"""The supervisor's client for :mod:`phlareweb.server.up.fork_server`."""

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

from phlareweb.host.home import HOME
from phlareweb.server.host.server_process import LIBRARY_SETTINGS, READ_AT_EXEC
from phlareweb.server.up.launch import adopt_orphans, launcher

FORK_SERVER = (sys.executable, "-m", "phlareweb.server.up.fork_server")
#: Variables that are read once during imports. At import, prometheus_client only checks whether
#: PROMETHEUS_MULTIPROC_DIR is set; it reads the value later.
WHILE_LOADING = {**READ_AT_EXEC, **LIBRARY_SETTINGS, "PROMETHEUS_MULTIPROC_DIR": os.devnull}
#: The location of compiled kernels. A process cannot change it after loading them.
_KERNELS = "NUMBA_CACHE_DIR"
#: The message that the fork server sends when it is ready.
LOADED = b"loaded"
#: The timeout for a fork request. After a timeout, the process is started with exec instead. A fork normally takes
#: milliseconds, but can take seconds if kernels have just been compiled.
PATIENCE_SECONDS = 60.0
#: The maximum sizes of a request (mostly the role's environment variables) and of a response (a pid).
MAX_REQUEST_BYTES = 64 * 1024
_RESPONSE_BYTES = 64


@dataclass(frozen=True, slots=True)
class ForkRequest:
    """A request to fork a process that runs a module."""

    module: str
    arguments: Sequence[str]
    variables: Mapping[str, str]
    parent: int  #: the supervisor's process id

    def encode(self) -> bytes:
        """Serialize the request for :meth:`decode`."""
        return json.dumps(asdict(self)).encode()

    @classmethod
    def decode(cls, message: bytes) -> ForkRequest:
        """Parse a serialized request."""
        return cls(**json.loads(message))


class ForkedProcess:
    """A handle for a forked process, with the subset of ``subprocess.Popen`` that the supervisor uses."""

    def __init__(self, pid: int, stdout: IO[bytes]) -> None:
        self.pid = pid
        self.stdout = stdout
        self._code: int | None = None

    def poll(self) -> int | None:
        """Return the exit code, or None if the process is still running.

        If a signal killed the process, the exit code is the negated signal number.
        """
        return self._wait(os.WNOHANG)

    def wait(self) -> int | None:
        """Wait for the process to exit, and return its exit code."""
        return self._wait(0)

    def terminate(self) -> None:
        """Send SIGTERM, unless the process has exited."""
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
    """Start a program that is killed when this process exits.

    The program runs in its own session, so it does not receive Ctrl-C. The file descriptor of ``inherited`` is passed
    as the last argument.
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
    """A fork server that was started early and is not in use yet."""

    process: subprocess.Popen[bytes] | ForkedProcess
    requests: socket.socket
    environment: Mapping[str, str]


_ahead: list[_PrestartedServer] = []


def start_ahead() -> None:
    """Start a fork server early, so that it imports its libraries while the supervisor reads the settings."""
    if sys.platform == "linux":
        requests, theirs = _connection()
        environment = {**os.environ, **WHILE_LOADING}
        with theirs:
            _ahead.append(_PrestartedServer(execute(FORK_SERVER, environment, HOME, theirs), requests, environment))


def end_ahead() -> None:
    """Kill the prestarted fork server if it is unused."""
    while _ahead:
        process, requests, _ = _ahead.pop()
        with requests, process.stdout or contextlib.nullcontext():
            os.kill(process.pid, signal.SIGKILL)
            process.wait()


class HandedOverServer(NamedTuple):
    """A prestarted fork server, in a form that survives an ``exec`` of its parent."""

    pid: int
    output: int  #: a file descriptor, like ``requests``
    requests: int
    unknown_variables: list[str]  #: those that were set or changed after its start


def hand_over_ahead() -> HandedOverServer | None:
    """Prepare the prestarted fork server, if any, for :func:`take_over_ahead` after an ``exec``."""
    if not _ahead or _ahead[0].process.stdout is None:
        return None
    process, requests, environment = _ahead[0]
    descriptors = _ahead[0].process.stdout.fileno(), requests.fileno()
    for descriptor in descriptors:
        os.set_inheritable(descriptor, True)
    return HandedOverServer(process.pid, *descriptors, list(_beyond(os.environ, environment)))


def take_over_ahead(server: HandedOverServer | None) -> None:
    """Continue with the fork server that this process started before its ``exec``."""
    if server is None:
        return
    for descriptor in (server.output, server.requests):
        os.set_inheritable(descriptor, False)
    requests = socket.socket(fileno=server.requests)
    requests.settimeout(PATIENCE_SECONDS)
    process = ForkedProcess(server.pid, open(server.output, "rb", buffering=0))  # noqa: SIM115  closed when it exits
    known = {name: value for name, value in os.environ.items() if name not in server.unknown_variables}
    _ahead.append(_PrestartedServer(process, requests, known))


def _connection() -> tuple[socket.socket, socket.socket]:
    """Return a socket pair: the supervisor's end and the fork server's end."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.settimeout(PATIENCE_SECONDS)
    return ours, theirs


class Forks:
    """Requests new processes from the fork server, which is supervised like any other process. Linux only."""

    def __init__(self) -> None:
        adopt_orphans()
        self._environment: Mapping[str, str] = {}
        self._requests: socket.socket | None = None
        self._is_loaded = False

    def pass_socket(self, command: Sequence[str], environment: Mapping[str, str]) -> socket.socket | None:
        """Return the socket for a new fork server to inherit, or None if ``command`` is not the fork server."""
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
        """Fork a process that runs a ``python -m MODULE ...`` command.

        Returns None if the command cannot be forked, in which case the caller must execute it. If ``command`` is the
        fork server's own command, returns the prestarted fork server, provided that it is usable.
        """
        if tuple(command) == FORK_SERVER:
            return self._claim_prestarted(environment)
        python, option, *rest = command
        if (python, option) != (sys.executable, "-m") or self._requests is None or not self._is_loaded:
            return None
        request = ForkRequest(rest[0], rest[1:], _beyond(environment, self._environment), os.getpid())
        reader, writer = os.pipe()
        try:
            socket.send_fds(self._requests, [request.encode()], [writer])
            pid = int(self._receive())
        except OSError, ValueError:  # the fork server has exited and will be restarted
            os.close(reader)
            self._is_loaded = False
            return None
        finally:
            os.close(writer)
        return ForkedProcess(pid, open(reader, "rb", buffering=0))

    def _claim_prestarted(self, environment: Mapping[str, str]) -> ForkedProcess | subprocess.Popen[bytes] | None:
        """Return the prestarted fork server, or None if no server was prestarted or the server uses a different kernel
        cache.
        """
        if not _ahead or _ahead[0].environment.get(_KERNELS) != environment.get(_KERNELS):
            end_ahead()
            return None
        process, self._requests, begun_with = _ahead.pop()
        self._begin(environment, _beyond(environment, begun_with))
        return process

    def _begin(self, environment: Mapping[str, str], more: Mapping[str, str]) -> None:
        """Send the shared environment variables to a new fork server, omitting the variables that the server already
        has.
        """
        self._environment, self._is_loaded = environment, False
        if self._requests is not None:
            with contextlib.suppress(ConnectionError):  # the fork server has exited and will be restarted
                self._requests.sendall(json.dumps(more).encode())

    def _receive(self) -> bytes:
        """Receive a response from the fork server. The response is empty if the fork server has exited."""
        try:
            return self._requests.recv(_RESPONSE_BYTES) if self._requests else b""
        except OSError:
            return b""


def _beyond(environment: Mapping[str, str], known: Mapping[str, str]) -> dict[str, str]:
    """Return the variables in ``environment`` that are missing from ``known`` or have a different value."""
    return {name: value for name, value in environment.items() if known.get(name) != value}


def bury_strangers(known: Collection[int]) -> None:
    """Reap exited orphans. As a subreaper, the supervisor adopts every process that its children leave behind."""
    while (ended := _next_ended()) is not None and ended not in known:
        os.waitpid(ended, os.WNOHANG)


def _next_ended() -> int | None:
    try:
        found = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return None
    return found.si_pid if found else None
