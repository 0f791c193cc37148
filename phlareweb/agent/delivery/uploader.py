"""The uploader process, which merges the profiles of a program's processes and uploads them at intervals.

An uploader runs until all its *owner* processes have exited. Under ``phlare run``, the only owner is the profiled
command. Without ``phlare run``, every process that started a profiler is an owner. A process that outlives the owners,
such as a daemon, becomes an owner after the report if the uploader reads its event log. Otherwise it starts a new
uploader.
"""

from __future__ import annotations

import gc
import os
import resource
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from itertools import filterfalse

from phlareweb.agent.decoding.symbols import is_profiler_frame
from phlareweb.agent.delivery import protocol
from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.cell_tables import CellTable, ReportFactory
from phlareweb.agent.delivery.dump_service import DumpService
from phlareweb.agent.delivery.endings import Ending
from phlareweb.agent.delivery.escapes import find_escapes
from phlareweb.agent.delivery.listener import Envelope, MessageListener
from phlareweb.agent.delivery.outbox import Outbox
from phlareweb.agent.delivery.process_slots import ProcessSlots, host_label
from phlareweb.agent.delivery.processes import ProcessTable
from phlareweb.agent.delivery.procfs import parent_pid, program_start_ns, start_time
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples, Stack
from phlareweb.agent.delivery.protocol import Destination, ProcessMessage, Request
from phlareweb.agent.delivery.push_client import TIMEOUT_SECONDS, ServerStartingError
from phlareweb.agent.delivery.reporter import Reporter, say
from phlareweb.agent.delivery.running_calls import RunningCall
from phlareweb.agent.delivery.source_files import SourceRequest

#: The interval of the check for processes that ended without a last message.
_POLL_SECONDS = 0.5
#: An uploader that gets no first message within this time exits: the process that started it has died.
_FIRST_MESSAGE_SECONDS = 10.0
#: How long an uploader outlives its program for a server that is starting. A first start compiles for minutes.
_SERVER_START_SECONDS = 30 * 60.0
#: How long it does so to empty the spool. A service manager may be waiting, and systemd gives up after 90 s.
_SPOOL_SECONDS = 30.0
#: The search for unprofiled processes slows down to this interval, because launchers act early.
_MAX_ESCAPE_SEARCH_SECONDS = 30.0
#: For the youngest generation. Decoded events live for a second or two, so most are freed before a collection.
_GC_THRESHOLD = 20_000
#: gVisor reports this as the version of its kernel.
_GVISOR_VERSION = "#1 SMP Sun Jan 10 15:06:54 PST 2016"
_GVISOR_NOTICE = (
    "this program runs under gVisor, whose CPU clocks advance in steps of 10 ms and pause while the sandbox is idle: "
    "the CPU time of shorter bursts of work may be shown on the wrong function"
)


class Uploader:
    """The main loop, which never waits for the network while a profiled process runs."""

    def __init__(
        self, listener: MessageListener, reporter: Reporter, host: Mapping[str, str], create_report: ReportFactory
    ) -> None:
        self._listener, self._reporter, self._create_report = listener, reporter, create_report
        self._run = reporter.run_options
        self._slots = ProcessSlots()
        self._processes = ProcessTable(host, self._slots, listener.unread_senders, reporter.has_report)
        self._outbox = Outbox(self._processes, reporter, self._run is not None and self._run.ends_container)
        self._dumps = DumpService()
        listener.wake_when_readable(self._dumps.fileno())
        self._owners: dict[int, int | None] = {}  #: start time by pid
        self._waiters: list[Callable[[], None]] = []  #: each lets an exiting process continue
        #: When this process ends, the kernel kills all others, including the uploader.
        self._last_pid = self._run.pid if self._run is not None and self._run.ends_container else 1
        self._is_container_ending = False
        self._started = self._next_escape_search = time.monotonic()

    def run(self) -> None:
        """Serve until the last owner process has exited. Then upload the remaining profiles and report the result."""
        if os.uname().version == _GVISOR_VERSION:
            self._reporter.notice(_GVISOR_NOTICE)
        if self._run is not None:
            self._add_owner(self._run.pid)
        else:
            while not self._outbox.queues and time.monotonic() < self._started + _FIRST_MESSAGE_SECONDS:
                self._receive(_POLL_SECONDS)
        self._serve_owners()
        while daemons := self._finish():
            self._run, self._reporter = None, Reporter()
            for pid in daemons:
                self._add_owner(pid)
            self._serve_owners()
        self._dumps.close()
        self._wait_for_server()

    def _daemons(self) -> list[int]:
        return [process.message.pid for process in self._processes.running() if process.log is not None]

    def _serve_owners(self) -> None:
        while self._owners:
            if self._waiters:
                self._reporter.checkpoint()
                self._flush()
                self._release_waiters()
            self._outbox.read_logs()
            self._outbox.upload(only_due=True)
            self._receive(min(self._outbox.pause_seconds(_POLL_SECONDS), self._processes.sample_subprocesses()))
            self._end_crashed_processes()
            self._report_escapes()

    def _receive(self, timeout: float) -> None:
        self._handle(self._listener.receive(timeout))
        if any(map(self._processes.get, self._listener.drain_exits())):
            self._processes.running()  # at once, while the exit status is known and the calls' ages are right
        for pid in [pid for pid, began in self._owners.items() if start_time(pid) != began]:
            self._remove_owner(pid)
        self._dumps.serve()

    def _end_crashed_processes(self) -> None:
        """End the processes that are in their handler of a fatal signal. A process 1 waits there for the upload."""
        for process in list(self._processes):
            if process.log is not None and (number := process.log.fatal_signal):
                self._waiters.append(process.log.acknowledge_crash)
                self._outbox.end_process(process, Ending(-number))
                self._remove_owner(process.message.pid)

    def _handle(self, envelopes: Iterable[Envelope]) -> None:
        for message, connection, descriptors in envelopes:
            if isinstance(message, str):
                self._reporter.notice(message)
                connection.close()
            else:
                self._record(message, connection, dict(zip(message.descriptors, descriptors, strict=False)))
                self._respond(message, connection)

    def _record(self, message: ProcessMessage, connection: socket.socket, descriptors: Mapping[str, int]) -> None:
        source = SourceRequest(message.source_loaded_ns, *protocol.peer_ids(connection), message.packages)
        known = self._processes.get(message.pid)
        if known and protocol.EVENT_LOG in descriptors:  # before its labels change: the process may have called exec
            self._outbox.close_log(known)
        process = self._processes.update(message, source)
        if not known:
            self._listener.wake_at_exit_of(message.pid)
            self._dumps.add(process)
        if protocol.EVENT_LOG in descriptors:
            self._outbox.open_log(process, descriptors[protocol.EVENT_LOG])
        if message.running_calls is not None:
            process.reported_calls = [
                RunningCall(labels, start_ns, _without_hook_frames(stack))
                for labels, start_ns, stack in message.running_calls
            ]
        process.set_rollup(descriptors.get(protocol.ROLLUP))
        self._outbox.add(process, list(map(_without_hooks, message.profiles)))
        if message.is_abandoned:
            self._outbox.custody.note_abandoned(process)
        if message.is_stopping and not process.is_stopping:
            self._outbox.add_stop(process)
        if message.request is Request.EXIT and not known:  # it was stopped or never sampled, so it has no gauges
            self._processes.remove(process)
        elif message.request is Request.EXIT:
            self._outbox.end_process(
                process, Ending(message.exit_status, False, True, _without_hook_frames(message.exception))
            )
        elif message.request is Request.STOP:
            self._outbox.end_process(process, None)
        if self._run is None and not self._add_owner(message.origin_pid):
            self._add_owner(message.pid)

    def _respond(self, message: ProcessMessage, connection: socket.socket) -> None:
        if message.request in (Request.FLUSH, Request.STOP):
            self._flush_for(message.destination, connection)
        elif message.request is Request.EXIT and self._end_owner(message):
            self._waiters.append(connection.close)
        elif message.request is Request.BEGIN_TABLE:
            self._begin_table(message, connection)
        elif message.request is Request.END_TABLE:
            self._end_table(message, connection)
        else:
            _close(connection, is_acknowledged=True)

    def _begin_table(self, message: ProcessMessage, connection: socket.socket) -> None:
        self._reporter.shows_tables = True
        self._outbox.drain_logs(message.origin_pid)
        report = self._create_report(program_start_ns(message.pid))
        self._outbox.tables[message.origin_pid] = CellTable(report, message.cells)
        _close(connection, is_acknowledged=True)

    def _end_table(self, message: ProcessMessage, connection: socket.socket) -> None:
        self._outbox.drain_logs(message.origin_pid)
        with connection, suppress(OSError):  # the kernel may have been interrupted
            if table := self._outbox.tables.pop(message.origin_pid, None):  # it is far smaller than the socket's buffer
                connection.sendall(table.text().encode(errors="replace"))

    def _add_owner(self, pid: int) -> bool:
        """Register a process as an owner of this uploader. Return False if the process is no longer running."""
        if pid not in self._owners and (began := start_time(pid)) is not None:
            self._owners[pid] = began
            self._listener.wake_at_exit_of(pid)
        return pid in self._owners

    def _remove_owner(self, pid: int) -> None:
        self._owners.pop(pid, None)
        if pid == self._last_pid:
            self._is_container_ending = True
            self._owners.clear()

    def _end_owner(self, message: ProcessMessage) -> bool:
        """Unregister an exiting process. Return whether the process has to wait for the upload."""
        self._remove_owner(message.pid)
        if self._run is None or not self._owners:
            return not self._owners
        # The command is not profiled itself, a shell script for instance, and may exit right after its last Python.
        if message.pid != message.origin_pid or self._processes.running():
            return False
        if self._run.is_wrapper and parent_pid(message.pid) == self._run.pid:
            self._remove_owner(self._run.pid)
        return True

    def _report_escapes(self) -> None:
        if self._run is not None and self._owners and (now := time.monotonic()) >= self._next_escape_search:
            self._next_escape_search = now + min((now - self._started) / 10, _MAX_ESCAPE_SEARCH_SECONDS)
            self_started = {
                process.message.pid for process in self._processes.running() if not process.message.is_injected
            }
            for notice in find_escapes(self._run.pid, self_started):
                self._reporter.notice(notice)

    def _flush_for(self, destination: Destination, connection: socket.socket) -> None:
        """Upload now, and acknowledge from another thread if the server stores everything that is pending."""
        queue = self._outbox.queues[destination]
        dropped = queue.dropped
        self._outbox.upload(only_due=False)
        self._reporter.checkpoint()

        def respond() -> None:
            _close(connection, queue.flush(protocol.FLUSH_WAIT_SECONDS) is None and queue.dropped == dropped)

        threading.Thread(target=respond, daemon=True).start()

    def _flush(self) -> None:
        self._outbox.upload(only_due=False)
        for destination, queue in self._outbox.queues.items():
            if (error := queue.flush(protocol.EXIT_WAIT_SECONDS)) is not None:
                self._reporter.upload_ended(destination.url, error)

    def _finish(self) -> list[int]:
        """Upload and report. Return the processes whose event logs must still be read."""
        if self._is_container_ending:
            self._handle(self._listener.drain_and_close())
            for process in reversed(self._processes.running()):
                self._outbox.end_process(process, Ending(is_announced=True))
        if not (daemons := self._daemons()):
            self._handle(self._listener.drain_and_close())
            daemons = self._daemons()
        self._flush()
        if not daemons:
            self._outbox.release_processes()
        self._outbox.custody.print_losses()
        queues = self._outbox.queues.values()
        self._reporter.finish(
            is_complete=all(queue.is_complete for queue in queues),
            is_spooled=any(queue.has_spooled_requests for queue in queues),
        )
        if not daemons:
            self._slots.release_all()
        os.dup2(1, 2)  # /dev/null: a caller may be reading the program's stderr until its end
        self._release_waiters()
        if self._run is not None and self._run.awaits_files:
            self._listener.close_connections_of(self._run.pid)
        return daemons

    def _wait_for_server(self) -> None:
        """Give a slow or starting server the rest, and then the requests that earlier uploaders have left."""
        deadline = time.monotonic() + _SERVER_START_SECONDS
        for queue in self._outbox.queues.values():
            while isinstance(queue.flush(TIMEOUT_SECONDS), ServerStartingError) and time.monotonic() < deadline:
                time.sleep(2 * _POLL_SECONDS)
            queue.spool_sender.wait(_SPOOL_SECONDS)
            if self._outbox.custody.is_replacement:  # it may have had no upload of its own
                queue.spool_sender.report_losses()

    def _release_waiters(self) -> None:
        while self._waiters:
            self._waiters.pop()()


def _without_hooks(profile: ProcessProfile) -> ProcessProfile:
    samples: Samples = {}
    for (stack, labels), values in profile.samples.items():
        add_samples(samples, {(_without_hook_frames(stack), labels): values})
    return profile._replace(samples=samples)


def _without_hook_frames(stack: Stack) -> Stack:
    """Remove the profiler's own frames from a stack of the fallback, except as its leaf."""
    return (*stack[:1], *filterfalse(is_profiler_frame, stack[1:]))


def _close(connection: socket.socket, is_acknowledged: bool) -> None:
    with connection, suppress(OSError):  # most senders do not wait
        if is_acknowledged:
            connection.send(protocol.ACK)


def serve(create_reporter: Callable[[], Reporter], create_report: ReportFactory) -> None:
    """Run an uploader. Standard input must be its listening socket."""
    # A service manager signals all processes of a unit at once, and the program's last profiles come after that.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    with suppress(OSError, ValueError):  # each profiled process takes several descriptors
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    gc.freeze()
    gc.set_threshold(_GC_THRESHOLD)
    try:
        secret = os.fsencode(os.environ.get(protocol.UPLOADER_VARIABLE, "").partition(" ")[2])
        listener = MessageListener(socket.socket(fileno=0), secret)
        Uploader(listener, create_reporter(), host_label(socket.gethostname(), os.environ), create_report).run()
    except Exception as error:
        say(f"phlare: the uploader process failed: {type(error).__name__}: {error}")
