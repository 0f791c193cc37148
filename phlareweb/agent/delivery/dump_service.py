"""Responds to ``phlare dump``. Runs in the uploader."""

from __future__ import annotations

import os
import selectors
import socket
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

from phlareweb.agent.delivery.dumps import DumpEntry, EntryKind, EntryState, ProcessDump, dump_address, encode_dump
from phlareweb.agent.delivery.event_log import DumpProgress
from phlareweb.agent.delivery.processes import ProfiledProcess
from phlareweb.agent.delivery.procfs import is_stopped, start_time
from phlareweb.agent.delivery.protocol import peer_uid

#: How long a process may take, by what it has logged so far. A sampler that could not be woken may doze for 3 s.
_WAIT_SECONDS = {DumpProgress.NOTHING: 3.5, DumpProgress.NEEDS_HELD_GIL: 0.1, DumpProgress.NEEDS_TASKS: 3.5}
_POLL_SECONDS = 0.002
#: After this time, new requests wait until the uploader has done its other work.
_MAX_BATCH_SECONDS = 0.3
_SEND_SECONDS = 10.0
_NO_EXTENSION = "The profiler runs without its C extension, so it knows neither the threads nor the holders of locks."


@dataclass(slots=True)
class _DumpRequest:
    process: ProfiledProcess
    number: int
    connections: list[socket.socket]
    progress: DumpProgress
    progress_at: float


class DumpService:
    """Listens at the address of each profiled process. Only root and the process's user get a response."""

    def __init__(self) -> None:
        self._selector = selectors.EpollSelector()
        self._listeners: dict[ProfiledProcess, socket.socket] = {}
        self._numbers = count(1)

    def fileno(self) -> int:
        """Return a descriptor that is readable while a request waits."""
        return self._selector.fileno()

    def add(self, process: ProfiledProcess) -> None:
        """Listen for a process, until it is removed from its table. Does nothing if the address is taken."""
        self._close_removed()
        with suppress(OSError), socket.socket(socket.AF_UNIX) as listener:
            listener.bind(dump_address(process.message.pid))
            listener.listen(socket.SOMAXCONN)
            listener.setblocking(False)
            self._listeners[process] = listener.dup()
            self._selector.register(self._listeners[process], selectors.EVENT_READ, process)

    def serve(self) -> None:
        """Respond to the requests that are waiting. The processes take their dumps at the same time."""
        self._close_removed()
        pending: dict[ProfiledProcess, _DumpRequest] = {}
        self._accept(pending)
        began = time.monotonic()
        while pending:
            time.sleep(_POLL_SECONDS)
            for request in list(pending.values()):
                if (dump := _result(request)) is not None:
                    message = pending.pop(request.process).process.message
                    response = encode_dump(
                        dump._replace(pid=message.pid, service=message.service, packages=message.packages)
                    )
                    for connection in request.connections:  # a slow reader must not hold up the uploader
                        threading.Thread(target=_send, args=(connection, response), daemon=True).start()
            if pending and time.monotonic() - began < _MAX_BATCH_SECONDS:
                self._accept(pending)

    def close(self) -> None:
        """Stop listening for all processes."""
        for process in list(self._listeners):
            self._close(process)

    def _accept(self, pending: dict[ProfiledProcess, _DumpRequest]) -> None:
        for key, _ in self._selector.select(0):
            process: ProfiledProcess = key.data
            try:
                connection, _ = self._listeners[process].accept()
            except OSError:
                continue
            if peer_uid(connection) not in (0, os.geteuid(), process.source.uid):
                connection.close()
            elif process in pending:
                pending[process].connections.append(connection)
            else:
                number = next(self._numbers)
                pending[process] = _DumpRequest(process, number, [connection], DumpProgress.NOTHING, time.monotonic())
                if process.log is not None:
                    process.log.request_dump(number)

    def _close_removed(self) -> None:
        for process in [process for process in self._listeners if process.is_removed]:
            self._close(process)

    def _close(self, process: ProfiledProcess) -> None:
        with self._listeners.pop(process) as listener:
            self._selector.unregister(listener)


def _result(request: _DumpRequest) -> ProcessDump | None:
    """Return the response, or None if it is worth waiting longer."""
    process, pid = request.process, request.process.message.pid
    if process.log is None:
        return _calls_only(process, _NO_EXTENSION)
    if (progress := process.log.dump_progress(request.number)) is not request.progress:
        request.progress, request.progress_at = progress, time.monotonic()
    if progress is DumpProgress.NOTHING and start_time(pid) != process.start_time:
        return ProcessDump(0, "", time.monotonic_ns(), (), notes=["The process has ended."])
    if progress is DumpProgress.NOTHING and is_stopped(pid):
        return _calls_only(process, "The process is stopped, by a signal or a debugger.")
    if progress is not DumpProgress.COMPLETE and time.monotonic() - request.progress_at < _WAIT_SECONDS[progress]:
        return None
    dump = process.log.requested_dump(request.number)
    return _calls_only(process, "The profiler in the process does not respond.") if dump is None else dump


def _calls_only(process: ProfiledProcess, note: str) -> ProcessDump:
    now_ns = time.monotonic_ns()
    entries = [
        DumpEntry(EntryKind.CALL, "", stack, EntryState.UNKNOWN, call=labels, call_age_ns=now_ns - start_ns)
        for labels, start_ns, stack, *_ in process.running_calls()
    ]
    return ProcessDump(0, "", now_ns, entries, notes=[note], has_threads=False)


def _send(connection: socket.socket, response: bytes) -> None:
    with connection, suppress(OSError):
        connection.settimeout(_SEND_SECONDS)
        connection.sendall(response)
