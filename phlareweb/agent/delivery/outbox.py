"""Merges the profiles of each upload interval, and queues them for their server. Runs in the uploader."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from phlareweb.agent import schemas
from phlareweb.agent.delivery.accumulator import ProfileAccumulator, aligned, split_by_labels
from phlareweb.agent.delivery.cell_tables import CellTable
from phlareweb.agent.delivery.cell_texts import CellTexts
from phlareweb.agent.delivery.cgroups import MemoryCgroup
from phlareweb.agent.delivery.custody import Custody
from phlareweb.agent.delivery.distributions import PackageInventories
from phlareweb.agent.delivery.endings import Ending, LastStacks, death_samples, likely_cause
from phlareweb.agent.delivery.event_log import EventLog
from phlareweb.agent.delivery.platforms import may_fall_silent
from phlareweb.agent.delivery.pprof import encode_pprof, encode_push_request
from phlareweb.agent.delivery.processes import RELEASE_LABELS, ProcessTable, ProfiledProcess
from phlareweb.agent.delivery.procfs import children_cpu_ns
from phlareweb.agent.delivery.profiles import (
    MAX_LABEL_SETS_PER_PROFILE,
    LabelPairs,
    ProcessProfile,
    ProfileSchema,
    Stack,
    unix_offset_ns,
)
from phlareweb.agent.delivery.protocol import Destination, InterpreterExit
from phlareweb.agent.delivery.reporter import EndedProcess, Reporter
from phlareweb.agent.delivery.running_calls import RunningCall, cut_off_calls, running_samples
from phlareweb.agent.delivery.source_text import SourceReader, SystemNames
from phlareweb.agent.delivery.upload_queue import UploadQueue
from phlareweb.agent.delivery.worker_groups import WorkerGroup, group_key
from phlareweb.agent.delivery.worker_time import worker_profile
from phlareweb.agent.schemas import SamplesBySchema

#: Half of the server's default limit for one profile.
_MAX_SAMPLES = 50_000
#: The minimum time between two reads of the event logs.
_READ_SECONDS = 0.9
#: The time between two reads once all services are steady. Each wake-up finds the processor's caches cold.
_STEADY_READ_SECONDS = 2.0
#: Below the default body limit of nginx, and small enough for the server's deadline. That is about 20 web workers.
_MAX_REQUEST_BYTES = 1_000_000
_MIN_CUT_OFF_AGE_NS = 2 * 10**9
_ONLY_FOR_REPORT = (schemas.TEST_TIMES, schemas.EXPRESSIONS)


@dataclass(slots=True)
class _Window:
    """The profiles that are waiting for the next upload to one destination."""

    due: float = 0.0  #: monotonic time of the upload; 0 before the first upload, which follows the first profile
    profiles: dict[tuple[LabelPairs, ProfileSchema], ProfileAccumulator] = field(default_factory=dict)
    #: Snapshots and events, which are not merged and retain their own timestamps.
    stamped: list[tuple[LabelPairs, ProcessProfile]] = field(default_factory=list)
    #: The largest of the last gauges of the processes that have ended. A worker may fork for each job.
    last_gauges: dict[LabelPairs, list[ProcessProfile]] = field(default_factory=dict)
    #: The oldest process of each series. A series can have several, because a restarted process may continue it.
    senders: dict[LabelPairs, ProfiledProcess] = field(default_factory=dict)
    opened_ns: int = field(default_factory=time.monotonic_ns)


class Outbox:
    """Everything between a decoded profile and the network. Only the threads of :attr:`queues` send."""

    def __init__(self, processes: ProcessTable, reporter: Reporter, has_own_init: bool = False) -> None:
        self._has_own_init = has_own_init
        self._processes, self._reporter = processes, reporter
        self._cells = CellTexts()
        self._sources, self._packages = SourceReader(self._cells.read_source), PackageInventories()
        self._windows: dict[Destination, _Window] = {}
        self.queues: dict[Destination, UploadQueue] = {}
        self.custody = Custody(reporter)
        self.tables: dict[int, CellTable] = {}  #: by the pid of the kernel
        self._groups: dict[Hashable, WorkerGroup] = {}
        self._charged_ns = 0  #: the uploader's CPU time that the groups have been charged
        self._next_read = 0.0
        processes.on_gone = self.end_process

    def add(self, process: ProfiledProcess, profiles: list[ProcessProfile]) -> None:
        """Add profiles to the next upload. Gauges must contain the sampled heap only."""
        process.heap.update({profile.schema: profile.samples for profile in profiles if profile.schema.is_gauge})
        for imports in [profile for profile in profiles if profile.schema == schemas.IMPORTS]:
            self._packages.add(process.message, process.source, imports)
        for cells in [profile for profile in profiles if profile.schema == schemas.CELLS]:
            for ((text, path, _),), _labels in cells.samples:
                self._cells.add(path, text)
                self._reporter.record_cell(path, text)
                if table := self.tables.get(process.message.origin_pid):
                    table.add_cell(path, text)
        if for_report := [profile for profile in profiles if profile.schema in _ONLY_FOR_REPORT]:
            self._reporter.record(dict(process.labels), for_report, process.source)
        residual = next((profile.samples for profile in profiles if profile.schema == schemas.WALL_RESIDUAL), {})
        if process.run is not None:
            message = process.message
            process.run.add(profiles, message.pid, not message.sampling.is_wall_clock, message.packages)
        if process.log is not None:
            process.log.set_in_run(process.run is not None and process.run.is_open, self._reporter.has_report())
        profiles = [
            profile for profile in profiles if not (profile.schema.is_gauge or profile.schema in schemas.NEVER_UPLOADED)
        ]
        if any(profile.schema == schemas.CALLS for profile in profiles):
            process.note_calls()
        for wall in [profile for profile in profiles if profile.schema == schemas.WALL]:
            if process.message.pool is not None:
                profiles.append(worker_profile(*process.message.pool, wall, residual))
            # Only with wall time, of which a frozen process has none.
            if process.activity and not process.is_stopping:
                frame = "transient" if may_fall_silent(process.message.pid, self._has_own_init) else process.activity
                profiles += _profiles(_heartbeat(frame), wall.start_ns, wall.end_ns)
                process.activity = "idle"
        window, labels = self._window_for(process, profiles), process.labels
        for profile in profiles:
            if (key := (labels, profile.schema)) in window.profiles or profile.samples:
                window.profiles.setdefault(key, ProfileAccumulator(profile.schema, _MAX_SAMPLES)).add(profile)

    def open_log(self, process: ProfiledProcess, descriptor: int) -> None:
        """Begin to read the event log of a process, and close ``descriptor``."""
        message = process.message
        group = self._groups.setdefault(
            group_key(message), WorkerGroup(message.destination.upload_seconds, time.monotonic_ns())
        )
        process.log = EventLog(descriptor, message.sampling, self._reporter.notice, group.budget)
        if self._reporter.prints_report():
            process.log.enable_routine_dumps()

    def pause_seconds(self, usual: float) -> float:
        """Return how long the uploader may wait for a message before it calls :meth:`read_logs` and :meth:`upload`."""
        if not self._groups or not all(group.is_steady for group in self._groups.values()):
            return usual
        now = time.monotonic()
        return min(
            _STEADY_READ_SECONDS, *[window.due - now if window.due else usual for window in self._windows.values()]
        )

    def read_logs(self) -> None:
        """Read the event logs and check the processes, unless that was done very recently."""
        if is_due := (now := time.monotonic()) >= self._next_read:
            self._next_read = now + _READ_SECONDS
            self._processes.poll()
        for process in self._processes:
            if process.log is not None and not self._windows[process.message.destination].due:
                self.add(process, process.log.drain(is_flush=False))
            elif process.log is not None and is_due:
                process.log.read()

    def drain_logs(self, origin_pid: int) -> None:
        """Add all that a process and its forks have logged so far."""
        for process in self._processes.running():
            if process.message.origin_pid == origin_pid and process.log is not None:
                self.add(process, process.log.drain(is_flush=True))

    def close_log(self, process: ProfiledProcess, failures: Mapping[int, Stack] | None = None) -> None:
        """Add the rest of an event log that its process no longer writes. See :meth:`EventLog.drain_last`."""
        log, process.log = process.log, None
        if log is not None:
            self.add(process, log.drain_last(process.message.destination.upload_seconds, failures))
            if group := self._groups.get(group_key(process.message)):
                group.sampler_ns += log.drain_sampler_cpu_ns()

    def end_process(self, process: ProfiledProcess, ending: Ending | None) -> None:
        """Add the last profiles of a process, and remove it. Without ``ending``, it runs on but is not profiled."""
        if not process.has_called_exec:
            process.measure()
        is_root, has_extension = process.ancestor is None, process.log is not None
        self._reporter.record_end(
            EndedProcess(process.message, process.labels, is_root, has_extension, process.memory.peak)
        )
        if ending is None:
            self.close_log(process)
            self.add_stop(process)
        else:
            self._add_ending(process, ending._replace(is_timed_out=process.timed_out_calls is not None))
        # A short program has already freed its data, so it reports its peak as memory in use.
        if time.monotonic_ns() - process.first_seen_ns < process.message.destination.upload_seconds * 10**9:
            process.memory = process.memory._replace(anonymous=process.memory.anonymous_peak)
        for _, gauges in self._processes.snapshots([process]):
            last = self._window_for(process, gauges).last_gauges
            last[process.labels] = max(gauges, last.get(process.labels, []), key=_peak_bytes)
        if process.run is not None and process.run.pid == process.message.pid:
            process.run.close()
        self.tables.pop(process.message.pid, None)
        self._processes.remove(process)

    def upload(self, only_due: bool) -> None:
        """Take the snapshots of the running processes, and queue the requests for each destination."""
        now = time.monotonic()
        for destination, window in self._windows.items():
            self._note_collected(destination)
            if only_due and not (now >= window.due if window.due else window.profiles):
                continue
            running = [process for process in self._processes.running() if process.message.destination == destination]
            for process in running:
                if only_due:
                    process.measure_if_changed()
                else:
                    process.measure()
                if process.log is not None:
                    self.add(process, process.log.drain(is_flush=not only_due))
            self._update_groups(destination)
            self._add_snapshots(running)
            self._note_collected(destination)
            for request in _batched(self._push_requests(window), _MAX_REQUEST_BYTES):
                if not self.queues[destination].put(request):
                    self._reporter.queue_overflowed(destination.url)
            on_schedule = window.due <= now < window.due + destination.upload_seconds
            self._windows[destination] = _Window((window.due if on_schedule else now) + destination.upload_seconds)
            self._note_collected(destination)

    def release_processes(self) -> None:
        """Note that this uploader has ended in order, although processes without an event log may run on."""
        for destination in self._windows:
            self.custody.note_collected(destination, 0, (), ())

    def _note_collected(self, destination: Destination) -> None:
        if self.queues[destination].has_server:
            window = self._windows[destination]
            running = [process for process in self._processes if process.message.destination == destination]
            processes = dict.fromkeys([*running, *window.senders.values()])
            self.custody.note_collected(destination, window.opened_ns, processes, window.stamped)

    def _update_groups(self, destination: Destination) -> None:
        """Plan the next upload interval of the destination's groups, and report what they cost."""
        members: defaultdict[Hashable, list[ProfiledProcess]] = defaultdict(list)
        for process in self._processes:
            members[group_key(process.message)].append(process)
        self._groups = {key: group for key, group in self._groups.items() if key in members}
        used_ns, now_ns = time.process_time_ns() - self._charged_ns, time.monotonic_ns()
        self._charged_ns += used_ns
        for key, group in self._groups.items():
            group.uploader_ns += used_ns * len(members[key]) // sum(map(len, members.values()))
            if (oldest := members[key][0]).message.destination == destination:
                self._add_stamped(oldest, group.end_upload(members[key], now_ns))

    def _add_ending(self, process: ProfiledProcess, ending: Ending) -> None:
        """Count the calls that the end has cut off, and report the death and the run, if it is either."""
        log, now_ns = process.log, time.monotonic_ns()
        running = dict(enumerate(_surely_running(process, ending))) if log is None else log.running_calls()
        calls = list(running.values())
        if self._reporter.prints_report() and (ending.is_interruption or process.message.has_unjoined_threads):
            self._record_interruption(process, ending)
        fails_streams = ending.is_death(True, calls)
        # Without the crash's own stack, a failure would blame the line of an earlier sample.
        is_line_unknown = ending.is_crash and not (log is not None and log.fatal_signal)
        failures = {
            key: ending.failure(() if is_line_unknown else call.stack)
            for key, call in running.items()
            if fails_streams or schemas.STREAM_KIND not in call.labels
        }
        if log is None:
            self.add(process, _profiles(cut_off_calls(running, failures, now_ns), now_ns, now_ns))
        self.close_log(process, failures)
        last = LastStacks() if log is None else log.last_stacks(running)
        if process.run is not None and process.is_run:
            process.run.note_ending(ending, last.threads[0][0] if last.threads else ())
        if process.own_run is not None and process.message.is_server and not ending.is_success:
            process.own_run.note_serving()  # a worker's stop is no failure, and its crash is a death
        for child in self._processes if process.own_run else ():  # their calls would show that it is not counted
            if child.run is process.run and child.log is not None:
                self.add(child, child.log.drain(is_flush=True))
        if ending.is_death(process.fails_as_death(ending, now_ns), calls):
            # A worker that is timed out may unwind its call before it exits.
            deaths = death_samples(ending, process.timed_out_calls or calls, last, now_ns)
            self._add_stamped(process, _profiles({schemas.DEATHS: deaths}, now_ns, now_ns))
            process.root.worker_death_ns = now_ns
            if process.root.is_stopping:  # a kill after the grace period belongs to the stop
                self.add_stop(process.root)
        elif not (ending.is_death(True, calls) or process.is_stopping):
            self.add_stop(process)
        if (run := process.own_run) is not None:
            called_status, exit_stack = process.message.exit_call
            last_stack = exit_stack if called_status == ending.status else ()
            if not ending.is_announced:
                last_stack = likely_cause(ending, calls, last)[0]
            end = process.message.interpreter_exit or InterpreterExit(now_ns)
            samples = run.profiles(ending, last_stack, end, children_cpu_ns(process.message.pid))
            profiles = _profiles(samples, end.end_ns, end.end_ns)
            if run.is_counted:
                self._add_stamped(process, profiles)
            else:
                self._reporter.record(dict(process.labels), profiles, process.source)

    def _record_interruption(self, ended: ProfiledProcess, ending: Ending) -> None:
        is_root = ended.ancestor is None
        for process in [other for other in self._processes if other.root is ended] if is_root else [ended]:
            if process.log is None:
                continue
            if process is not ended:
                process.log.running_calls()
            if (dump := process.log.last_routine_dump(ending.exception if process is ended else ())) is not None:
                dump = dump._replace(pid=process.message.pid, service=process.message.service)
                self._reporter.record_interruption(dump, is_root and process is ended)

    def add_stop(self, process: ProfiledProcess) -> None:
        """Report that the heartbeats of a process end on purpose."""
        if process.activity:
            now_ns, process.is_stopping = time.monotonic_ns(), True
            self._add_stamped(process, _profiles(_heartbeat("stopped"), now_ns, now_ns))

    def _add_snapshots(self, processes: list[ProfiledProcess]) -> None:
        """Add the memory, the running calls and the cgroups of the processes, all with one timestamp per process."""
        reported: set[tuple[MemoryCgroup, str]] = set()
        for process, gauges in sorted(self._processes.snapshots(processes), key=lambda item: item[0].first_seen_ns):
            if not gauges or process.has_called_exec:
                continue
            calls = process.running_calls_with_holders()
            if calls:
                process.note_calls()
            snapshots = {schemas.RUNNING_CALLS: running_samples(calls, process.message.pid, time.monotonic_ns())}
            if process.cgroup is not None and (key := (process.cgroup, process.message.service)) not in reported:
                reported.add(key)
                snapshots[schemas.MEMORY_LIMIT] = process.cgroup.limit_samples()
            self._add_stamped(process, gauges + _profiles(snapshots, gauges[0].start_ns, gauges[0].end_ns))

    def _add_stamped(self, process: ProfiledProcess, profiles: list[ProcessProfile]) -> None:
        self._window_for(process, profiles).stamped += [(process.labels, profile) for profile in profiles]

    def _window_for(self, process: ProfiledProcess, profiles: list[ProcessProfile]) -> _Window:
        """Return the window to which the caller adds ``profiles``, and pass them to the reporter."""
        if (destination := process.message.destination) not in self._windows:
            self.queues[destination] = self.custody.open_queue(destination)
            self._windows[destination] = _Window()
        window, labels = self._windows[destination], process.labels
        self._reporter.record(dict(labels), profiles, process.source)
        if table := self.tables.get(process.message.origin_pid):
            table.add(profiles, process.source)
        if profiles:
            window.senders[labels] = min(window.senders.get(labels, process), process, key=lambda sender: sender.source)
        return window

    def _push_requests(self, window: _Window) -> Iterator[bytes]:
        """Yield one request per process. Its calls and their costs must be stored or dropped together."""
        offset_ns = unix_offset_ns()
        merged = aligned([(labels, total.profile) for (labels, _), total in window.profiles.items()])
        last = [(labels, gauge) for labels, gauges in window.last_gauges.items() for gauge in gauges]
        series = [
            (labels, part.shifted(offset_ns))
            for labels, profile in (*merged, *last, *window.stamped)
            for part in split_by_labels(profile, MAX_LABEL_SETS_PER_PROFILE)
        ]
        names = self._sources.system_names([(profile, window.senders[labels].source) for labels, profile in series])
        by_process: defaultdict[LabelPairs, list[tuple[ProcessProfile, SystemNames]]] = defaultdict(list)
        for (labels, profile), system_names in zip(series, names, strict=True):
            by_process[labels].append((profile, system_names))
        for labels, profiles in by_process.items():
            sender, encoded = window.senders[labels].message, []
            packages = self._packages.due_profiles(sender, profiles[0][0], time.monotonic())
            for profile, system_names in [*profiles, *((profile, {}) for profile in packages)]:
                hidden = _used_labels(profile).intersection(RELEASE_LABELS) if sender.detected_release else ()
                all_labels = {name: value for name, value in labels if name not in hidden}
                all_labels["__name__"] = profile.schema.name
                encoded.append((all_labels, encode_pprof(profile, system_names, sender.packages)))
            yield encode_push_request(encoded)


def _profiles(samples: SamplesBySchema, start_ns: int, end_ns: int) -> list[ProcessProfile]:
    return [ProcessProfile(schema, start_ns, end_ns, part) for schema, part in samples.items() if part]


def _heartbeat(activity: str) -> SamplesBySchema:
    return {schemas.HEARTBEATS: {(((activity, "", 0),), ()): [1]}}


def _peak_bytes(gauges: list[ProcessProfile]) -> int:
    return max((sum(values[0] for values in gauge.samples.values()) for gauge in gauges), default=0)


def _surely_running(process: ProfiledProcess, ending: Ending) -> list[RunningCall]:
    """Return the calls that a process without an event log was running at its end.

    The last list of a killed process is up to a second old, and its short calls have probably finished since.
    """
    latest_ns = time.monotonic_ns() - (0 if ending.is_announced else _MIN_CUT_OFF_AGE_NS)
    return [call for call in process.reported_calls if call.start_ns <= latest_ns]


def _batched(requests: Iterable[bytes], max_bytes: int) -> Iterator[bytes]:
    """Concatenate consecutive push requests up to ``max_bytes``. A larger request is yielded alone."""
    batch = bytearray()
    for request in requests:
        if batch and len(batch) + len(request) > max_bytes:
            yield bytes(batch)
            batch.clear()
        batch += request
    if batch:
        yield bytes(batch)


def _used_labels(profile: ProcessProfile) -> set[str]:
    """Return the names of the samples' labels. On the server, a detected series label would hide the program's own."""
    return {name for _, pairs in profile.samples for name, _ in pairs}
