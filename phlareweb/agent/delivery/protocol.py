"""The protocol between profiled processes and their uploader: one message per connection to a Unix socket.

The socket has an abstract address, so it needs no writable folder and still works after ``chroot`` and ``setuid``. Any
user can connect to such an address. The uploader therefore decodes a message only if the sender is trusted. A sender is
trusted if it runs as root or as the uploader's user, or if it knows the secret of a trusted sender. The secret lets a
forked process send profiles after it has dropped its privileges.

The body of a message is a marshalled :class:`ProcessMessage`, or a string: a notice for the uploader to print.

With the C extension, a process sends no profiles. Its first message passes the descriptor of an event log instead.

This module uses ``_socket``, because gevent and test plugins do not patch that module and it has no imports.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _socket
import marshal
import os
import struct
import sys
from enum import IntEnum
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, ProfileSchema, Stack

#: Part of every address, so that processes of incompatible releases never share an uploader.
ADDRESS_PREFIX = "phlare-uploader-10-"
#: ``phlare run`` passes the address and the secret of its uploader in this variable, separated by a space.
UPLOADER_VARIABLE = "_PHLARE_UPLOADER"
#: ``phlare run`` passes the project's folder in this variable, so that all processes find the same git commit.
PROJECT_VARIABLE = "_PHLARE_PROJECT"
#: Without a configured URL, ``phlare run`` passes the one at which it looks for the user's own server.
LOCAL_URL_VARIABLE = "_PHLARE_LOCAL_URL"
#: How long ``agent.flush`` and ``agent.stop`` wait for the server.
FLUSH_WAIT_SECONDS = 10.0
#: The uploader sends this before it closes a connection, unless the request has failed.
ACK = b"+"
#: How long the last process of a program waits at exit for the server.
EXIT_WAIT_SECONDS = 2.0

#: The names under which a process passes the descriptors of its ``smaps_rollup`` and of its event log.
ROLLUP, EVENT_LOG = "rollup", "events"

#: Stands for an exit status that is in the body's trailer. The C extension sends that when the status is known.
STATUS_FOLLOWS = 256
#: The status, and the fields of an ``InterpreterExit``.
_TRAILER = struct.Struct("=5q")

SECRET_BYTES = 16
HEADER = struct.Struct(f"!{SECRET_BYTES}sI")  #: the secret and the size of the body
_BLOCKED_SIGNALS = (_signal.SIGINT, _signal.SIGTERM)
_PEER_CREDENTIALS = struct.Struct("iII")
#: All supported Python versions read and write this version of the format.
MARSHAL_VERSION = 4


class Request(IntEnum):
    """What the sender of a message wants, besides the delivery of its profiles."""

    NOTHING = 0
    FLUSH = 1  #: upload now, and acknowledge once the server has stored everything
    STOP = 2  #: as FLUSH; the process runs on without the profiler
    EXIT = 3  #: the process is exiting
    BEGIN_TABLE = 4  #: collect the profiles of the process and its forks from now on, for ``%%phlare``
    END_TABLE = 5  #: respond with their table of lines as UTF-8, in place of an acknowledgement


class Destination(NamedTuple):
    """The server that receives the profiles of a process."""

    url: str  #: may contain a user and a password
    token: str
    tenant: str
    upload_seconds: int
    is_discovered: bool = False  #: see ``AgentConfig.is_url_discovered``


class SamplingSettings(NamedTuple):
    """What the uploader needs to know to decode an event log."""

    cpu_period_ns: int = 0
    stall_ns: int = 0
    is_wall_clock: bool = False  #: the threads' wall time replaces their CPU time
    has_memory: bool = False
    has_budget: bool = False  #: the uploader may lower the rates
    has_free_text: bool = True


class RunStart(NamedTuple):
    """The start of a program that may be a run."""

    name: str
    start_ns: int  #: monotonic
    children_cpu_ns: int = 0  #: of the commands that a shell has run in this process before Python
    is_test_suite: bool = False


class InterpreterExit(NamedTuple):
    """The time from the last exit handler until the interpreter has freed its objects."""

    end_ns: int  #: monotonic
    wall_ns: int = 0
    cpu_ns: int = 0
    queued_ns: int = 0  #: the time in which its thread waited for a core


class ProcessMessage(NamedTuple):
    """What a profiled process sends to the uploader."""

    pid: int
    origin_pid: int  #: the process that created the channel; differs from ``pid`` in a fork
    destination: Destination
    service: str
    labels: LabelPairs
    profiles: list[ProcessProfile]
    request: Request
    #: The Unix time after which the process loaded its code, if source text is to be sent. Otherwise 0.
    source_loaded_ns: int = 0
    detected_release: str = ""  #: see ``AgentConfig``; the uploader fills it in for a ``checkout``
    is_injected: bool = False
    #: The names of the file descriptors that are passed with the message, in order.
    descriptors: tuple[str, ...] = ()
    sampling: SamplingSettings = SamplingSettings()
    packages: tuple[str, ...] = ()  #: see ``AgentConfig.packages``
    profiler: str = ""  #: see ``AgentConfig.description``
    python: str = ""  #: the interpreter's version
    run: RunStart | None = None  #: only in the program's first message
    #: The fields of each ``RunningCall``, from a process that has no event log.
    running_calls: tuple[tuple[LabelPairs, int, Stack], ...] | None = None
    #: With ``Request.EXIT``: see ``Ending``. The status may be ``STATUS_FOLLOWS``.
    exit_status: int | None = None
    exception: Stack = ()
    exit_call: tuple[int, Stack] = (
        0,
        (),
    )  #: the status and stack of the last failing ``sys.exit``, which may be caught
    #: With ``STATUS_FOLLOWS``: its ``smaps_rollup`` and ``status`` from before the interpreter frees its objects.
    last_memory: tuple[bytes, bytes] | None = None
    interpreter_exit: InterpreterExit | None = None  #: from the trailer
    is_server: bool = False  #: the process is meant to serve calls, although it may not have yet
    #: The name of the process's worker pool, and how many calls the process can run at once. None if that is unknown.
    pool: tuple[str, int] | None = None
    timed_out_pid: int = 0  #: a worker that the sender is about to end, because it has exceeded a time limit
    kill_target: int = 0  #: a process to which the sender is about to send SIGKILL, or a negated process group
    is_stopping: bool = False  #: a signal has asked the server to stop
    has_unjoined_threads: bool = False  #: with ``Request.EXIT``: Ctrl-C has ended Python's wait for its threads
    is_abandoned: bool = False  #: the uploader that read the sender's event log is gone
    may_be_run: bool = False  #: with ``is_abandoned``: that uploader would have counted the sender as a run
    checkout: tuple[str, str, int] | None = None  #: the fields of a ``Checkout``
    #: With ``Request.BEGIN_TABLE``: for each cell of the notebook, IPython's file name, its frames' path and its text.
    cells: tuple[tuple[str, str, str], ...] = ()


def encode_message(message: ProcessMessage | str, secret: bytes) -> bytes:
    """Return header and body. Raises ValueError if a profile contains anything but built-in types."""
    if isinstance(message, str):
        body = marshal.dumps(message, MARSHAL_VERSION)
    else:
        fields = message._asdict()
        fields["profiles"] = [(tuple(schema), *rest) for schema, *rest in message.profiles]
        fields["destination"], fields["request"] = tuple(message.destination), int(message.request)
        fields["sampling"], fields["run"] = tuple(message.sampling), message.run and tuple(message.run)
        body = marshal.dumps(fields, MARSHAL_VERSION)
    has_trailer = not isinstance(message, str) and message.exit_status == STATUS_FOLLOWS
    return HEADER.pack(secret, len(body) + has_trailer * _TRAILER.size) + body


def decode_message(body: bytes) -> ProcessMessage | str:
    """Decode the body of an authenticated message."""
    if isinstance(fields := marshal.loads(body), str):
        return fields
    fields["destination"], fields["request"] = Destination(*fields["destination"]), Request(fields["request"])
    fields["profiles"] = [ProcessProfile(ProfileSchema(*schema), *rest) for schema, *rest in fields["profiles"]]
    fields["sampling"] = SamplingSettings(*fields["sampling"])
    fields["run"] = fields["run"] and RunStart(*fields["run"])
    if fields["exit_status"] == STATUS_FOLLOWS:
        fields["exit_status"], *times = _TRAILER.unpack(body[-_TRAILER.size :])
        fields["interpreter_exit"] = InterpreterExit(*times)
    return ProcessMessage(**fields)


def file_id(file: int | str) -> str:
    """Return the part of an address that identifies a file. Every address ends with that of the uploader's stderr."""
    try:
        status = os.stat(file)
    except OSError:
        return "-none"
    return f"-{status.st_dev:x}-{status.st_ino:x}"


def peer_pid(connection: _socket.socket) -> int:
    """Return the id of the process that has connected, or 0 if it is outside this PID namespace."""
    return _credentials(connection)[0]


def peer_uid(connection: _socket.socket) -> int:
    """Return the effective user id of the process at the other end."""
    return peer_ids(connection)[0]


def peer_ids(connection: _socket.socket) -> tuple[int, int]:
    """Return the effective user id and group id of the process at the other end."""
    _, uid, gid = _credentials(connection)
    return uid, gid


def with_local_pids(message: ProcessMessage, connection: _socket.socket) -> ProcessMessage:
    """Translate the pid of a sender in a nested PID namespace, so that the uploader can tell whether it is running."""
    pid = peer_pid(connection) or message.pid
    return message._replace(pid=pid, origin_pid=pid if message.origin_pid == message.pid else message.origin_pid)


def _credentials(connection: _socket.socket) -> tuple[int, ...]:
    return _PEER_CREDENTIALS.unpack(
        connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, _PEER_CREDENTIALS.size)
    )


def spawn_uploader(address: str, *arguments: str, is_quiet: bool = False) -> int:
    """Start an uploader at ``address``. It inherits stderr, unless it ``is_quiet``.

    Return the pid of an intermediate child, which exits once the uploader is detached. The address accepts connections
    when this function returns. Raises OSError; the error is EADDRINUSE if another process has already started an
    uploader at that address.
    """
    if sys.platform != "linux":
        raise OSError("the profiler needs Linux")
    listener = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    try:
        listener.bind(f"\0{address}")
        listener.listen(_socket.SOMAXCONN)
        # Isolated mode: the program's modules and its sitecustomize must not be loaded.
        options = ["-I", "-S", *(["-B"] if sys.dont_write_bytecode else [])]
        script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "uploader_main.py")
        python = _interpreter()
        actions = [(os.POSIX_SPAWN_DUP2, listener.fileno(), 0), (os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]
        actions += [(os.POSIX_SPAWN_DUP2, 1, 2)] * is_quiet
        command = [python, *options, script, *arguments]
        # Until the uploader has its own session, it would also receive the program's Ctrl-C.
        return os.posix_spawn(python, command, os.environ, file_actions=actions, setsigmask=_BLOCKED_SIGNALS)
    finally:
        listener.close()


def _interpreter() -> str:
    """Return the path of the Python interpreter.

    ``sys.executable`` is not always usable, because in a program that embeds Python it points to that program.
    """
    if os.path.basename(sys.executable or "").startswith("python"):
        return sys.executable
    name = f"python{sys.version_info.major}.{sys.version_info.minor}{sys.abiflags}"
    return os.path.join(sys.base_exec_prefix, "bin", name)
