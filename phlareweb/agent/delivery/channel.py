"""Sends profiles from the profiled program to the uploader process, without holding any thread, lock or open file."""

from __future__ import annotations

import _socket
import errno
import os
import struct
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import cache
from types import FrameType
from typing import Any

from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.delivery import protocol
from phlareweb.agent.delivery.procfs import children_cpu_ns, program_start_ns
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, Samples, Stack
from phlareweb.agent.delivery.program_name import is_server, is_test_run, run_name
from phlareweb.agent.delivery.protocol import Destination, ProcessMessage, Request, RunStart, SamplingSettings
from phlareweb.agent.errors import is_own_error, is_own_frame, suppress_own
from phlareweb.agent.release import checkout_of_fork
from phlareweb.agent.schemas import CELLS, TEST_TIMES
from phlareweb.agent.stacks import stack_of

#: A message that exceeds the socket's buffer waits at most this long for the uploader to read it.
_SEND_SECONDS = 1.0
#: Added to each wait for a response, for the uploader to start and to write its report.
_REPORT_SECONDS = 1.0
#: Minimum interval between two starts of an uploader.
_RESPAWN_SECONDS = 5.0
_PYTHON = sys.version.partition(" ")[0] + sys.abiflags
_TIMEOUT_REPORT_SECONDS = 0.1
#: How long a notebook waits for the uploader, which may first have to start and to load the code of the tables.
_TABLE_SECONDS = 20.0

# Bound early, so that the program's mocks are not called.
_open, _read, _close, _getpid = os.open, os.read, os.close, os.getpid
_geteuid = getattr(os, "geteuid", int)  # on Windows, the module must still report that Linux is needed

_reported: set[str] = set()


def report_once(text: str) -> None:
    """Have the uploader print a notice, which it does once for all processes.

    If there is no uploader, the notice is printed directly, unless stderr is not that of ``phlare run``: a parent may
    be parsing this process's output.
    """
    if text in _reported:
        return
    _reported.add(text)
    uploader = _uploader()
    try:
        with closing(uploader.connect()) as connection:
            connection.sendall(protocol.encode_message(text, uploader.secret), _socket.MSG_NOSIGNAL)
    except Exception as error:
        if not is_own_error(error):
            raise
        if not uploader.is_launched or uploader.address.endswith(protocol.file_id(2)):
            with suppress_own(OSError):
                os.write(2, f"phlare: {text}\n".encode(errors="replace"))


class _UploaderAddress:
    """Where the uploader of this program listens.

    Without ``phlare run``, processes share an uploader if they have the same user, PID namespace and stderr, like the
    workers of one server. The uploader therefore writes its messages to the same stderr as the processes.
    """

    def __init__(self) -> None:
        address, _, secret = os.environ.get(protocol.UPLOADER_VARIABLE, "").partition(" ")
        self.is_launched = address.startswith(protocol.ADDRESS_PREFIX)
        if not self.is_launched:
            files = protocol.file_id("/proc/self/ns/pid") + protocol.file_id(2)
            address, secret = f"{protocol.ADDRESS_PREFIX}{_geteuid():x}{files}", ""
        self.address, self.secret = address, os.fsencode(secret) or os.urandom(protocol.SECRET_BYTES)
        self._first_uid = _geteuid()

    def connect(self) -> _socket.socket:
        """Raises ConnectionRefusedError if no uploader is running, and OSError for other failures."""
        connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
        try:
            connection.settimeout(_SEND_SECONDS)
            connection.connect(f"\0{self.address}")
            # Messages contain the token.
            if (uid := protocol.peer_uid(connection)) not in (0, self._first_uid, _geteuid()):
                raise PermissionError(f"the uploader's socket address is in use by user {uid}")
        except BaseException:
            connection.close()
            raise
        return connection


_uploader = cache(_UploaderAddress)


class Channel:
    """Sends profiles to the uploader process, and starts an uploader if none is running.

    Only :meth:`open` raises. The methods are safe in any thread, in signal handlers and after a fork.
    """

    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._origin_pid = os.getpid()
        self._uploader = _uploader()
        self._next_spawn = 0.0
        self._followed_pid = 0  #: the process whose event log an uploader reads. That uploader outlives it.
        self.has_unjoined_threads = False  #: see ``ProcessMessage``
        self._exit_call: tuple[int, Stack] = 0, ()
        self._checkout, self._checkout_pid = config.checkout, self._origin_pid
        self.is_test_suite = is_test_run(sys.orig_argv)
        self._has_budget = config.has_budget and not self.is_test_suite
        self._source_loaded_ns = program_start_ns(self._origin_pid) if config.source else 0
        name = run_name(sys.orig_argv, has_terminal=os.isatty(0))
        start = RunStart(name, time.monotonic_ns(), children_cpu_ns(self._origin_pid), self.is_test_suite)
        self._run = start if name else None  #: until it has been sent
        self._has_run_name = bool(name)
        #: The forks of a server are servers only once they load the application or join a pool.
        self.server_pid = self._origin_pid if is_server(sys.orig_argv) else 0
        self._pools: dict[int, tuple[str, int]] = {}  #: by pid, for the same reason

    @property
    def may_be_run(self) -> bool:
        """Whether this is the first process of a program that is not known to be a server."""
        return self._has_run_name and _getpid() == self._origin_pid

    def open(self, descriptors: Mapping[str, int] | None = None) -> None:
        """Register this process with the uploader, and pass it ``descriptors``. Raises OSError.

        The uploader then accepts profiles from the process and from its forks. A program that starts the profiler
        itself waits until the uploader has responded, so that it learns whether profiling works.
        """
        if self._checkout is not None and self._checkout_pid != _getpid():
            self._checkout, self._checkout_pid = checkout_of_fork(self._checkout), _getpid()
        run, self._run = self._run if _getpid() == self._origin_pid else None, None
        with closing(self._send(self._message(Request.NOTHING, run=run), descriptors or {})) as connection:
            self._followed_pid = _getpid() if protocol.EVENT_LOG in (descriptors or {}) else 0
            if not self._config.is_injected and _getpid() == self._origin_pid:
                with suppress_own(TimeoutError):  # the uploader is slow, but it runs
                    if not _is_acknowledged(connection, protocol.EXIT_WAIT_SECONDS):
                        raise OSError("the uploader process has exited")

    def submit(self, profiles: Iterable[ProcessProfile], running: Iterable[tuple[LabelPairs, int, Stack]]) -> None:
        """Send profiles and the running calls to the uploader process, without waiting for the upload."""
        self._request(self._message(Request.NOTHING, profiles=list(profiles), running_calls=tuple(running)), 0)

    def flush(self, is_stopped: bool = False) -> bool:
        """Upload what the uploader has, and return whether the server stored it within ``FLUSH_WAIT_SECONDS``.

        ``is_stopped`` says that this process is no longer profiled.
        """
        return self._request(self._message(Request.STOP if is_stopped else Request.FLUSH), protocol.FLUSH_WAIT_SECONDS)

    def report_pool(self, name: str, workers: int) -> None:
        """Notify the uploader that this process belongs to a pool, and runs at most ``workers`` calls at once."""
        self.server_pid, self._pools = _getpid(), {_getpid(): (name, workers)}
        self._request(self._message(Request.NOTHING), 0)

    def report_cell(self, path: str, text: str) -> None:
        """Pass the source text of a notebook's cell to the uploader, which sends it on only with ``--source``."""
        cell = ProcessProfile(CELLS, 0, 0, {(((text, path, 0),), ()): [1]})
        self._request(self._message(Request.NOTHING, profiles=[cell]), 0)

    def report_tests(self, times: Samples) -> None:
        """Pass samples of ``TEST_TIMES`` to the report of ``phlare run``."""
        self._request(self._message(Request.NOTHING, profiles=[ProcessProfile(TEST_TIMES, 0, 0, times)]), 0)

    def begin_table(self, cells: Sequence[tuple[str, str, str]]) -> None:
        """Have the uploader collect a table of lines from now on. ``cells`` is ``ProcessMessage.cells``."""
        self._request(self._message(Request.BEGIN_TABLE, cells=tuple(cells)), _TABLE_SECONDS)

    def end_table(self) -> str:
        """Return the table since :meth:`begin_table`, or an empty string if the uploader does not send it."""
        with suppress_own(OSError), closing(self._send(self._message(Request.END_TABLE), {})) as connection:
            connection.settimeout(_TABLE_SECONDS)
            return b"".join(iter(lambda: connection.recv(1 << 16), b"")).decode()
        return ""

    def report_stopping(self, waits: bool) -> None:
        """Have the uploader report an orderly stop now, because a kill may end it. Forks have no heartbeats.

        With ``waits``, the process will run no exit handlers, so it waits for the upload as :meth:`close` does.
        """
        if _getpid() == self._origin_pid:
            self._request(self._message(Request.FLUSH, is_stopping=True), protocol.EXIT_WAIT_SECONDS * waits)

    def report_timeout(self, pid: int) -> None:
        """Notify the uploader that a worker is about to be ended, and wait until it has read the worker's calls."""
        self._request(self._message(Request.NOTHING, timed_out_pid=pid), _TIMEOUT_REPORT_SECONDS)

    def report_kill(self, target: int) -> None:
        """Notify the uploader that this process is about to kill another one, or the process group ``-target``.

        A pool also kills a worker that has just died, which must not hide that death.
        """
        if target < 0 or (target != _getpid() and _has_memory(target)):
            self._request(self._message(Request.NOTHING, kill_target=target), 0)

    def note_exit_call(self, argument: Any) -> None:
        """Note the line that calls ``sys.exit`` or ``os._exit`` in a run. At the end, its frames are gone."""
        # Python prints any other object, and exits with 1.
        status = int.__and__(argument, 0xFF) if issubclass(type(argument), int) else int(argument is not None)
        if status and self.may_be_run:
            frame: FrameType | None = sys._getframe()
            while frame is not None and is_own_frame(frame):
                frame = frame.f_back
            self._exit_call = status, tuple([(str(name), str(file), line) for name, file, line in stack_of(frame)])

    def close(self, status: int | None = None, exception: Stack = ()) -> None:
        """Notify the uploader that this process is exiting. ``Ending`` describes the arguments.

        A forked process never waits for the upload. The last process of a program waits for up to
        ``EXIT_WAIT_SECONDS``, because a container stops when that process exits. Ctrl-C ends the wait.
        """
        seconds = protocol.EXIT_WAIT_SECONDS if _getpid() == self._origin_pid else 0
        with suppress(KeyboardInterrupt):
            self._request(self._message(Request.EXIT, exit_status=status, exception=exception), seconds)

    def close_later(self, send_exit_status: Callable[[int, int], None], exception: Stack) -> None:
        """Like :meth:`close`, but ``_native.send_exit_status`` completes the message and waits for the upload."""
        with suppress(Exception):
            memory = _read_proc_file("self/smaps_rollup"), _read_proc_file("self/status")
            message = self._message(
                Request.EXIT, exit_status=protocol.STATUS_FOLLOWS, exception=exception, last_memory=memory
            )
            connection = self._send(message, {})
            seconds = protocol.EXIT_WAIT_SECONDS + _REPORT_SECONDS if _getpid() == self._origin_pid else 0
            send_exit_status(connection.detach(), int(1000 * seconds))

    def _request(self, message: ProcessMessage, wait_seconds: float) -> bool:
        """Send a message, and return whether the uploader acknowledged it within ``wait_seconds``."""
        try:
            with closing(self._send(message, {})) as connection, suppress_own(OSError):
                return wait_seconds > 0 and _is_acknowledged(connection, wait_seconds)
        except Exception as error:
            if not is_own_error(error):
                raise
            if message.request is not Request.EXIT:
                report_once(f"profiles are being dropped: cannot pass them to the uploader process: {error}")
        return False

    def _send(self, message: ProcessMessage, descriptors: Mapping[str, int]) -> _socket.socket:
        """Send a message and return its connection. Raises OSError."""
        try:
            connection = self._uploader.connect()
        except ConnectionRefusedError:
            if self._followed_pid == _getpid():
                message = message._replace(is_abandoned=True, may_be_run=self.may_be_run and not message.is_server)
            # At exit, a new uploader has nothing to do but to report the loss.
            if message.request is not Request.EXIT or (message.is_abandoned and _getpid() == self._origin_pid):
                self._spawn()
            connection = self._uploader.connect()
        if message.request in (Request.STOP, Request.EXIT):
            self._followed_pid = 0
        with ExitStack() as on_error, ExitStack() as afterwards:
            on_error.callback(connection.close)
            with suppress_own(OSError):
                descriptors = {**descriptors, protocol.ROLLUP: _open("/proc/self/smaps_rollup", os.O_RDONLY)}
                afterwards.callback(_close, descriptors[protocol.ROLLUP])
            data = protocol.encode_message(message._replace(descriptors=tuple(descriptors)), self._uploader.secret)
            rights = (
                _socket.SOL_SOCKET,
                _socket.SCM_RIGHTS,
                struct.pack(f"{len(descriptors)}i", *descriptors.values()),
            )
            if rest := data[connection.sendmsg([data], [rights], _socket.MSG_NOSIGNAL) :]:
                connection.sendall(rest, _socket.MSG_NOSIGNAL)
            on_error.pop_all()
        return connection

    def _message(self, request: Request, **fields: Any) -> ProcessMessage:
        config = self._config
        return ProcessMessage(
            _getpid(),
            self._origin_pid,
            Destination(config.url, config.token, config.tenant, config.upload_seconds, config.is_url_discovered),
            config.application,
            (*config.labels, ("__clock__", "wall")) if config.clock is Clock.WALL else config.labels,
            [],
            request,
            self._source_loaded_ns,
            config.detected_release,
            config.is_injected,
            (),
            SamplingSettings(
                10**9 // config.sample_rate_hz,
                config.stall_ms * 10**6,
                config.clock is Clock.WALL,
                config.memory,
                self._has_budget,
                config.free_text,
            ),
            config.packages,
            is_server=self.server_pid == _getpid(),
            pool=self._pools.get(_getpid()),
            profiler=config.description,
            python=_PYTHON,
            exit_call=self._exit_call if request is Request.EXIT else (0, ()),
            has_unjoined_threads=request is Request.EXIT and self.has_unjoined_threads,
            checkout=None if self._checkout is None else self._checkout[:],
        )._replace(**fields)

    def _spawn(self) -> None:
        if time.monotonic() < self._next_spawn:
            return
        try:
            # A daemon's first fork can outlive `phlare run`, whose caller may be reading stderr until its end.
            is_quiet = self._uploader.is_launched and _getpid() != self._origin_pid
            child = protocol.spawn_uploader(self._uploader.address, is_quiet=is_quiet)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            time.sleep(0.01)  # the process that won is between bind() and listen()
            return
        self._next_spawn = time.monotonic() + _RESPAWN_SECONDS
        with suppress(ChildProcessError):  # the program may reap all children, or ignore SIGCHLD
            os.waitpid(child, 0)


def _has_memory(pid: int) -> bool:
    """Return whether a process exists and is not exiting. It releases its memory before its parent can notice."""
    return _read_proc_file(f"{pid}/statm").partition(b" ")[0] not in (b"", b"0")


def _read_proc_file(name: str) -> bytes:
    """Return a short file below ``/proc``, or nothing if it cannot be read."""
    with suppress_own(OSError), ExitStack() as stack:
        stack.callback(_close, file := _open(f"/proc/{name}", os.O_RDONLY))
        return _read(file, 1 << 16)
    return b""


def _is_acknowledged(connection: _socket.socket, seconds: float) -> bool:
    """Wait for the uploader's response. Raises OSError, which includes TimeoutError."""
    connection.settimeout(seconds + _REPORT_SECONDS)
    return connection.recv(1) == protocol.ACK
