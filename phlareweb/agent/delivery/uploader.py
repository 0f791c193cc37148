"""The uploader process, which merges the profiles of a program's processes and uploads them at intervals.

An uploader runs until all its *owner* processes have exited. Under ``phlare run``, the only owner is the profiled
command. Without ``phlare run``, every process that started a profiler is an owner. A process that outlives the
uploader, such as a daemon, starts a new uploader.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from phlareweb.agent.delivery.accumulator import ProfileAccumulator, aligned
from phlareweb.agent.delivery.listener import MessageListener
from phlareweb.agent.delivery.pprof import encode_push_request
from phlareweb.agent.delivery.process_slots import ProcessSlots, host_label
from phlareweb.agent.delivery.procfs import parent_pid, start_time
from phlareweb.agent.delivery.profiles import LabelPairs, ProfileSchema
from phlareweb.agent.delivery.protocol import (
    EXIT_WAIT_SECONDS,
    UPLOADER_VARIABLE,
    Destination,
    ProcessMessage,
    peer_ids,
)
from phlareweb.agent.delivery.push_client import TIMEOUT_SECONDS, PushClient
from phlareweb.agent.delivery.reporter import Reporter, RunOptions, RunReporter, say
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.agent.delivery.source_text import SourceReader
from phlareweb.agent.delivery.upload_queue import UploadQueue

#: Half of the server's default limit for one profile.
_MAX_SAMPLES = 50_000
#: The interval of the check for processes that ended without a last message.
_POLL_SECONDS = 0.5
#: An uploader that gets no first message within this time exits: the process that started it has died.
_FIRST_MESSAGE_SECONDS = 10.0


@dataclass(slots=True)
class _Stream:
    """The profiles that are waiting to be sent to one destination."""

    queue: UploadQueue
    due: float = 0.0  #: monotonic time of the next upload; the first profile is uploaded at once
    window: dict[tuple[LabelPairs, ProfileSchema], ProfileAccumulator] = field(default_factory=dict)
    #: For each series in the window, the source request of its oldest process. A series can have several processes,
    #: because a restarted process may continue it.
    source_requests: dict[LabelPairs, SourceRequest] = field(default_factory=dict)


@dataclass(slots=True)
class _Process:
    start_time: int | None
    slots: dict[str, int] = field(default_factory=dict)  #: by service


class Uploader:
    """The main loop. Only the threads of the upload queues touch the network."""

    def __init__(self, listener: MessageListener, reporter: Reporter, host: Mapping[str, str]) -> None:
        self._listener, self._reporter, self._host = listener, reporter, host
        self._run = reporter.options if isinstance(reporter, RunReporter) else None
        self._slots = ProcessSlots()
        self._sources = SourceReader()
        self._streams: dict[Destination, _Stream] = {}
        self._processes: dict[int, _Process] = {}
        self._owners: dict[int, int | None] = {}  #: start time by pid
        self._waiters: list[socket.socket] = []  #: of exiting processes, which continue when these are closed

    def run(self) -> None:
        """Serve until the last owner process has exited. Then upload the remaining profiles and report the result."""
        if self._run is not None:
            self._add_owner(self._run.pid)
        else:
            deadline = time.monotonic() + _FIRST_MESSAGE_SECONDS
            while not self._streams and time.monotonic() < deadline:
                self._receive(_POLL_SECONDS)
        while self._owners:
            if self._waiters:
                self._reporter.checkpoint()
                self._flush()
                self._release_waiters()
            self._upload(only_due=True)
            self._receive(_POLL_SECONDS)
        self._finish()

    def _receive(self, timeout: float) -> None:
        self._handle(self._listener.receive(timeout))
        self._owners = {pid: began for pid, began in self._owners.items() if start_time(pid) == began}

    def _handle(self, messages: Iterable[tuple[ProcessMessage, socket.socket]]) -> None:
        for message, connection in messages:
            self._record(message, SourceRequest(message.source_loaded_ns, *peer_ids(connection)))
            if self._run is None and not self._add_owner(message.origin_pid):
                self._add_owner(message.pid)
            if message.is_last and self._end_process(message):
                self._waiters.append(connection)
            else:
                connection.close()

    def _add_owner(self, pid: int) -> bool:
        """Register a process as an owner of this uploader. Return False if the process is no longer running."""
        if pid not in self._owners and (began := start_time(pid)) is not None:
            self._owners[pid] = began
            self._listener.wake_at_exit_of(pid)
        return pid in self._owners

    def _record(self, message: ProcessMessage, source: SourceRequest) -> None:
        slot = self._slot(message.pid, message.service)
        labels = {**self._host, **dict(message.labels), "service_name": message.service, "process": str(slot)}
        stream = self._stream(message.destination)
        self._reporter.record(labels, message.profiles)
        for profile in message.profiles:
            key = (tuple(labels.items()), profile.schema)
            if profile.samples or profile.schema.is_gauge or key in stream.window:
                stream.window.setdefault(key, ProfileAccumulator(profile.schema, _MAX_SAMPLES)).add(profile)
                stream.source_requests[key[0]] = min(source, stream.source_requests.get(key[0], source))

    def _slot(self, pid: int, service: str) -> int:
        if pid not in self._processes:
            self._forget_dead_processes()
            self._processes[pid] = _Process(start_time(pid))
        slots = self._processes[pid].slots
        if service not in slots:
            in_use = {other.slots[service] for other in self._processes.values() if service in other.slots}
            slots[service] = self._slots.acquire(service, in_use)
        return slots[service]

    def _forget_dead_processes(self) -> None:
        self._processes = {
            pid: process
            for pid, process in self._processes.items()
            if process.start_time is not None and start_time(pid) == process.start_time
        }

    def _stream(self, destination: Destination) -> _Stream:
        if destination not in self._streams:
            on_result = partial(self._reporter.upload_ended, destination.url)
            self._streams[destination] = _Stream(UploadQueue(PushClient(destination).push, on_result))
        return self._streams[destination]

    def _end_process(self, message: ProcessMessage) -> bool:
        """Unregister an exiting process. Return whether the process has to wait for the upload."""
        del self._processes[message.pid]
        self._owners.pop(message.pid, None)
        if self._run is None or not self._owners:
            return not self._owners
        if message.pid != message.origin_pid:
            return False
        # The command is not profiled itself, a shell script for instance, and may exit right after its last Python.
        self._forget_dead_processes()
        if self._processes:
            return False
        if self._run.is_wrapper and parent_pid(message.pid) == self._run.pid:
            self._owners.clear()
        return True

    def _upload(self, only_due: bool) -> None:
        now = time.monotonic()
        for destination, stream in self._streams.items():
            if stream.window and (now >= stream.due or not only_due):
                stream.queue.put(self._push_request(stream))
                stream.source_requests = {}
                on_schedule = stream.due <= now < stream.due + destination.upload_seconds
                stream.window, stream.due = {}, (stream.due if on_schedule else now) + destination.upload_seconds

    def _push_request(self, stream: _Stream) -> bytes:
        series = aligned([(labels, merged.profile) for (labels, _), merged in stream.window.items()])
        names = self._sources.system_names([(profile, stream.source_requests[labels]) for labels, profile in series])
        return encode_push_request(
            (dict(labels), profile, found) for (labels, profile), found in zip(series, names, strict=True)
        )

    def _flush(self) -> None:
        self._upload(only_due=False)
        for destination, stream in self._streams.items():
            if (error := stream.queue.flush(EXIT_WAIT_SECONDS)) is not None:
                self._reporter.upload_ended(destination.url, error)

    def _finish(self) -> None:
        self._handle(self._listener.drain_and_close())
        self._flush()
        self._reporter.finish(is_complete=all(stream.queue.is_complete for stream in self._streams.values()))
        self._slots.release_all()
        os.dup2(1, 2)  # /dev/null: a caller may be reading the program's stderr until its end
        self._release_waiters()
        for stream in self._streams.values():
            stream.queue.flush(TIMEOUT_SECONDS)  # a slow server still gets the rest

    def _release_waiters(self) -> None:
        while self._waiters:
            self._waiters.pop().close()


def serve(arguments: Sequence[str]) -> None:
    """Run an uploader. Standard input must be its listening socket."""
    # A service manager signals all processes of a unit at once, and the program's last profiles come after that.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    try:
        secret = os.fsencode(os.environ.get(UPLOADER_VARIABLE, "").partition(" ")[2])
        reporter = RunReporter(RunOptions(**json.loads(arguments[0]))) if arguments else Reporter()
        listener = MessageListener(socket.socket(fileno=0), secret)
        Uploader(listener, reporter, host_label(socket.gethostname(), os.environ)).run()
    except Exception as error:
        say(f"phlare: the uploader process failed: {type(error).__name__}: {error}")
