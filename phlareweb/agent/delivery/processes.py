"""The uploader's table of profiled processes."""

from __future__ import annotations

import math
import os
import signal
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from phlareweb.agent.delivery.cgroups import MemoryCgroup, locate_cgroup
from phlareweb.agent.delivery.edits import CheckoutReleases
from phlareweb.agent.delivery.endings import Ending
from phlareweb.agent.delivery.event_log import EventLog
from phlareweb.agent.delivery.exit_watch import ExitWatch
from phlareweb.agent.delivery.lock_notes import with_lock_notes
from phlareweb.agent.delivery.process_slots import ProcessSlots
from phlareweb.agent.delivery.procfs import (
    ProcessState,
    handles_sigterm,
    listens_on_tcp,
    parent_pid,
    process_state,
    read_file,
    start_time,
)
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.delivery.protocol import ProcessMessage
from phlareweb.agent.delivery.resident_memory import (
    Gauges,
    ResidentMemory,
    memory_gauges,
    parse_resident_memory,
    read_resident_memory,
)
from phlareweb.agent.delivery.running_calls import RunningCall
from phlareweb.agent.delivery.runs import Run
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.agent.release import Checkout

RELEASE_LABELS = ("release", "version")
#: The longest duration of a snapshot. The server extends a snapshot until the next one.
_SNAPSHOT_NS = 10**9
#: Memory is measured between uploads if it has grown by this factor and size, so that a kill finds a recent figure.
_GROWTH_FACTOR, _GROWTH_BYTES = 1.1, 16 << 20
#: A measurement takes about 11 ms per GiB, so it is reused while less than this share of the memory has changed. The
#: share of pages in other processes changes unnoticed, so it is reused for a limited time.
_UNCHANGED_SHARE, _MAX_MEASUREMENT_AGE_NS = 0.01, 60 * 10**9
#: The search for a listening socket slows down to this interval, because servers listen early.
_MAX_PORT_SEARCH_NS = 30 * 10**9
#: The shells and launchers that may be between a process and its profiled ancestor.
_MAX_UNPROFILED_ANCESTORS = 8
#: A master that gives up first waits for its other workers, in gunicorn for up to 30 s.
_MASTER_EXIT_NS = 40 * 10**9
#: A process in which a call has long been waiting for a lock takes a dump about once per second.
_MAX_DUMP_AGE_NS = 4 * 10**9


@dataclass(slots=True, eq=False)
class ProfiledProcess:
    """What the uploader knows about one process."""

    message: ProcessMessage  #: the latest one, without its profiles
    source: SourceRequest
    start_time: int | None
    first_seen_ns: int
    exit_watch: ExitWatch
    cgroup: MemoryCgroup | None
    run: Run | None = None  #: its own, or that of an ancestor
    ancestor: ProfiledProcess | None = None  #: the outermost that is profiled
    has_served_calls: bool = False
    #: For a process without an ancestor: the frame of its next heartbeat. Empty until it is known to be a server.
    activity: str = ""
    is_stopping: bool = False  #: its last heartbeat has reported a stop
    worker_death_ns: int | None = None  #: when one of its descendants last died
    timed_out_calls: list[RunningCall] | None = None  #: its calls when its master timed it out
    is_killed_by_program: bool = False  #: another process of its program has sent it SIGKILL, as a pool does
    has_called_exec: bool = False
    is_removed: bool = False
    stack_address: int = 0  #: see ``ProcessState``
    group: int = 0  #: its process group when it was last seen running
    state: ProcessState | None = None  #: as of the table's last check
    measured: tuple[int, ProcessState] | None = None  #: the time and the state of the last measurement
    next_port_search_ns: int = 0
    reported_calls: list[RunningCall] = field(default_factory=list)  #: as of its last message, if it has no log
    labels: LabelPairs = ()  #: of its series
    slots: dict[str, int] = field(default_factory=dict)  #: by service
    log: EventLog | None = None
    rollup: int | None = None  #: a descriptor of its ``smaps_rollup``
    memory: ResidentMemory = ResidentMemory({}, 0, 0)  # noqa: RUF009
    heap: Gauges = field(default_factory=dict)  #: the latest snapshots of its sampled heap
    snapshot_ns: int = 0  #: the end of its latest gauges

    @property
    def root(self) -> ProfiledProcess:
        """The first process of its program, such as a server's master."""
        return self if self.ancestor is None or self.ancestor.is_removed else self.ancestor

    @property
    def is_run(self) -> bool:
        """Whether it is the first process of a run, and will be counted as that when it ends."""
        return self.run is not None and self.run.is_counted and self.run.pid == self.message.pid

    @property
    def own_run(self) -> Run | None:
        """The open run of which it is the first process. Unless :attr:`is_run`, only the report will show that."""
        return self.run if self.run is not None and self.run.is_open and self.run.pid == self.message.pid else None

    def fails_as_death(self, ending: Ending, now_ns: int) -> bool:
        """Return whether a failing exit status is a death, so that a crash is either a death or a failed run.

        A master that gives up after a worker's death adds none. A child's exit status alone is a result for its parent.
        """
        if self.has_served_calls:
            return True
        follows_worker = self.worker_death_ns is not None and now_ns - self.worker_death_ns < _MASTER_EXIT_NS
        if self.message.is_server:
            return not follows_worker
        if ending.exception:
            return not self.is_run
        run = self.run
        if run is None or run.pid != self.message.pid or follows_worker:
            return False
        return run.has_ended_as_server or run.waits_for_connections

    def running_calls(self) -> list[RunningCall]:
        """Return the calls that are running, with their latest stacks."""
        return self.reported_calls if self.log is None else list(self.log.running_calls().values())

    def running_calls_with_holders(self) -> list[RunningCall]:
        """Like :meth:`running_calls`, with notes on the locks for which they have long been waiting."""
        if self.log is None:
            return self.reported_calls
        calls = self.log.running_calls()
        if calls and (dump := self.log.recent_threads(time.monotonic_ns() - _MAX_DUMP_AGE_NS)) is not None:
            calls = with_lock_notes(calls, dump, self.message.packages)
        return list(calls.values())

    def set_rollup(self, descriptor: int | None) -> None:
        """Take ownership of ``descriptor``, and close the previous one."""
        if self.rollup is not None:
            os.close(self.rollup)
        self.rollup = descriptor

    def measure(self) -> None:
        """Update :attr:`memory`, unless the process has exited."""
        self.measured = None if self.state is None else (time.monotonic_ns(), self.state)
        try:
            last = self.message.last_memory
            memory = parse_resident_memory(*last) if last else read_resident_memory(self.message.pid, self.rollup)
            self.memory = memory or self.memory
        except ProcessLookupError:
            state = process_state(self.message.pid)
            self.has_called_exec |= (
                state is not None and state.start_time == self.start_time and state.resident_bytes > 0
            )
        if self.run is not None:
            self.run.peak_bytes = max(self.run.peak_bytes, self.memory.peak)

    def measure_if_changed(self) -> None:
        """Like :meth:`measure`, but does nothing while the last measurement is still accurate."""
        if self.measured is not None and (state := self.state) is not None:
            measured_ns, before = self.measured
            changed = abs(state.resident_bytes - before.resident_bytes) + state.faulted_bytes - before.faulted_bytes
            is_recent = time.monotonic_ns() - measured_ns < _MAX_MEASUREMENT_AGE_NS
            if is_recent and changed < _UNCHANGED_SHARE * state.resident_bytes:
                return
        self.measure()

    def note_calls(self) -> None:
        """Note that the process serves calls, so that its program is not counted as a run."""
        self.has_served_calls, self.root.activity = True, "serving"
        if self.run is not None:
            self.run.note_serving()

    def ending(self) -> Ending:
        """Return how the process has ended, if it did so without a last message."""
        crash = 0 if self.log is None else self.log.fatal_signal  # uWSGI turns it into the exit status 1
        status = -crash or self.exit_watch.status()
        if status not in (None, -signal.SIGKILL):
            return Ending(status)
        if self.is_killed_by_program:
            return Ending(-signal.SIGKILL, is_cleanup=not (self.serves_calls() or self.message.is_server))
        return Ending(status, self.cgroup is not None and self.cgroup.claim_kill(time.monotonic()))

    def serves_calls(self) -> bool:
        """Return whether it has served a call, or is in its first."""
        return self.has_served_calls or bool(self.running_calls())


class ProcessTable:
    """The processes that are being profiled."""

    def __init__(
        self,
        host: Mapping[str, str],
        slots: ProcessSlots,
        unread_senders: Callable[[], set[int]],
        has_report: Callable[[], bool],
    ) -> None:
        """``has_report`` returns whether ``phlare run`` will show the program's tables."""
        self._host, self._slots, self._has_report = host, slots, has_report
        self._unread_senders = unread_senders
        self._by_pid: dict[int, ProfiledProcess] = {}
        self._releases = CheckoutReleases()
        self._cgroups: dict[str, MemoryCgroup | None] = {}  #: by the content of ``/proc/<pid>/cgroup``
        #: Must remove a process that has ended without a last message, or has called exec. It then has no ending.
        self.on_gone: Callable[[ProfiledProcess, Ending | None], None] = lambda process, _ending: self.remove(process)

    def __iter__(self) -> Iterator[ProfiledProcess]:
        """Iterate over all processes, without checking whether they are still running."""
        return iter(self._by_pid.values())

    def get(self, pid: int) -> ProfiledProcess | None:
        """Return the process with this pid, if it is in the table."""
        return self._by_pid.get(pid)

    def update(self, message: ProcessMessage, source: SourceRequest) -> ProfiledProcess:
        """Return the sender of ``message``. An unknown sender is added, and gets a process number."""
        service = message.service
        process = self._by_pid.get(message.pid) or self._add(message, source)
        if message.checkout is not None:
            release = self._releases.release_of(Checkout(*message.checkout), message.pid != message.origin_pid)
            message = message._replace(detected_release=release)
        state = process_state(message.pid)
        process.stack_address, process.has_called_exec = state.stack_address if state else 0, False
        process.group = state.group if state else process.group
        if message.run is not None and process.ancestor is None:
            process.run = Run(message.run, message.pid, self._has_report)
        if message.is_server:
            process.root.activity = process.root.activity or "idle"
        if (worker := self._by_pid.get(message.timed_out_pid)) is not None and worker.root is process.root:
            worker.timed_out_calls = worker.running_calls()
        if message.kill_target:
            self._note_kill(process, message.kill_target)
        if service not in process.slots:
            in_use = {other.slots[service] for other in self._by_pid.values() if service in other.slots}
            process.slots[service] = self._slots.acquire(service, in_use)
        labels = {**self._host, **dict(message.labels), "service_name": service, "process": str(process.slots[service])}
        if message.detected_release:
            labels |= dict.fromkeys(RELEASE_LABELS, message.detected_release)
        process.message, process.source, process.labels = (
            message._replace(profiles=[], running_calls=None),
            source,
            tuple(labels.items()),
        )
        return process

    def remove(self, process: ProfiledProcess) -> None:
        """Remove a process, which frees its number."""
        self._by_pid.pop(process.message.pid).set_rollup(None)
        process.exit_watch.close()
        process.is_removed = True
        self._expire_measurements()

    def running(self) -> list[ProfiledProcess]:
        """Remove the processes that ended without a last message, and return those that are running."""
        ended: set[int] = set()
        for pid, process in reversed(list(self._by_pid.items())):  # a run includes its children, so it ends last
            state = process.state = process_state(pid)
            process.group = state.group if state else process.group
            if state is None or state.start_time != process.start_time:
                ended.add(pid)
                if not self._may_be_explained_by_message(process):
                    self.on_gone(process, None if process.has_called_exec else process.ending())
            elif process.has_called_exec or (
                process.stack_address and state.stack_address not in (0, process.stack_address)
            ):
                process.has_called_exec = True
                self.on_gone(process, None)
            elif state.resident_bytes > _GROWTH_FACTOR * process.memory.resident + _GROWTH_BYTES:
                process.measure()
        return [process for pid, process in self._by_pid.items() if pid not in ended]

    def poll(self) -> None:
        """Notice ended processes, OOM kills and programs that turn out to be servers. Call it about once per second."""
        now_ns, running = time.monotonic_ns(), self.running()
        for cgroup in {process.cgroup for process in running}:
            if cgroup is not None:
                cgroup.poll(now_ns / 1e9)
        resident: Counter[Run] = Counter()
        for process in running:
            run = process.run
            if process.log is not None:
                process.log.set_server(run is None or run.waits_for_connections or not run.is_open)
            if run is None or not run.is_open:
                continue
            resident[run] += sum(process.memory.parts.values())
            run.peak_bytes = max(run.peak_bytes, resident[run])
            if now_ns >= process.next_port_search_ns:
                process.next_port_search_ns = now_ns + min((now_ns - process.first_seen_ns) // 10, _MAX_PORT_SEARCH_NS)
                run.has_port = run.has_port or listens_on_tcp(process.message.pid)
                if run.has_port and process.is_run:
                    run.handles_sigterm = bool(handles_sigterm(process.message.pid))
                if not run.is_counted or (run.waits_for_connections and run.handles_sigterm):
                    run.note_serving()

    def sample_subprocesses(self) -> float:
        """Sample the subprocesses of the open runs if that is due. Return the seconds until it may be due again."""
        runs = [run for process in self if (run := process.own_run) is not None]
        for run in runs:
            run.sample_subprocesses(self._by_pid, time.monotonic_ns())
        return min((run.subprocess_pause_ns / 1e9 for run in runs), default=math.inf)

    def snapshots(self, wanted: list[ProfiledProcess]) -> Iterator[tuple[ProfiledProcess, list[ProcessProfile]]]:
        """Yield the memory gauges of each wanted process, from the latest measurements."""
        families: defaultdict[int, list[ProfiledProcess]] = defaultdict(list)
        for process in self._by_pid.values():
            families[process.message.origin_pid].append(process)
        now_ns = time.monotonic_ns()
        for family in (families[origin] for origin in {process.message.origin_pid for process in wanted}):
            for process, gauges in zip(
                family, memory_gauges([(member.memory, member.heap) for member in family]), strict=True
            ):
                if process in wanted:
                    # The server would take overlapping snapshots for those of two processes.
                    start_ns = max(now_ns - _SNAPSHOT_NS, process.first_seen_ns, process.snapshot_ns)
                    process.snapshot_ns = now_ns
                    yield (
                        process,
                        [
                            ProcessProfile(kind, start_ns, now_ns, samples)
                            for kind, samples in gauges.items()
                            if samples
                        ],
                    )

    def _add(self, message: ProcessMessage, source: SourceRequest) -> ProfiledProcess:
        ancestor = self._profiled_ancestor(message)
        self.running()  # frees the numbers of killed processes
        pid, began = message.pid, start_time(message.pid)
        process = ProfiledProcess(
            message, source, began, time.monotonic_ns(), ExitWatch(pid, began), self._cgroup_of(pid)
        )
        if ancestor is not None:
            process.run, process.ancestor = ancestor.run, ancestor.root
            if process.run and pid == message.origin_pid and message.run is None:  # the ancestor has started a server
                process.run.note_serving()
        self._expire_measurements()
        return self._by_pid.setdefault(pid, process)

    def _note_kill(self, killer: ProfiledProcess, target: int) -> None:
        """Mark the processes of the same program that ``target`` selects, as in kill(2)."""
        is_master = killer.message.is_server and not killer.serves_calls()
        if is_master:  # it kills a worker only if that has failed to start, to respond or to stop
            return
        for pid, process in self._by_pid.items():
            is_relative = process.root is killer.root and process not in (killer, killer.root)
            if is_relative and target == (pid if target > 0 else -process.group):
                process.is_killed_by_program = True

    def _may_be_explained_by_message(self, ended: ProfiledProcess) -> bool:
        """Return whether an unread message may say how a process has ended: its own, or that of its killer."""
        senders = self._unread_senders()
        if ended.root is ended:
            return ended.message.pid in senders
        return any(self._by_pid[pid].root is ended.root for pid in senders & self._by_pid.keys())

    def _expire_measurements(self) -> None:
        """A process that starts or ends changes the others' shares of their common pages."""
        for process in self._by_pid.values():
            process.measured = None

    def _profiled_ancestor(self, message: ProcessMessage) -> ProfiledProcess | None:
        pid = message.pid
        for _ in range(_MAX_UNPROFILED_ANCESTORS):
            if pid and (pid := parent_pid(pid) or 0) in self._by_pid:
                return self._by_pid[pid]
        return self._by_pid.get(message.origin_pid)

    def _cgroup_of(self, pid: int) -> MemoryCgroup | None:
        if (membership := os.fsdecode(read_file(pid, "cgroup"))) not in self._cgroups:
            location = locate_cgroup(membership, os.fsdecode(read_file(os.getpid(), "mountinfo")))
            self._cgroups[membership] = None if location is None else MemoryCgroup(location)
        return self._cgroups[membership]
