"""The uploader's table of profiled processes."""

from __future__ import annotations

import os
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from phlareweb.agent.delivery.event_log import EventLog
from phlareweb.agent.delivery.process_slots import ProcessSlots
from phlareweb.agent.delivery.procfs import start_time
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.delivery.protocol import ProcessMessage
from phlareweb.agent.delivery.resident_memory import Gauges, ResidentMemory, memory_gauges, read_resident_memory
from phlareweb.agent.delivery.source_files import SourceRequest

#: The longest duration of a snapshot. The server extends a snapshot until the next one.
_SNAPSHOT_NS = 10**9


@dataclass(slots=True, eq=False)
class ProfiledProcess:
    """What the uploader knows about one process."""

    message: ProcessMessage  #: the latest one, without its profiles
    source: SourceRequest
    start_time: int | None
    first_seen_ns: int
    labels: LabelPairs = ()  #: of its series
    slots: dict[str, int] = field(default_factory=dict)  #: by service
    log: EventLog | None = None
    rollup: int | None = None  #: a descriptor of its ``smaps_rollup``
    memory: ResidentMemory = ResidentMemory({}, 0, 0)  # noqa: RUF009
    heap: Gauges = field(default_factory=dict)  #: the latest snapshots of its sampled heap
    snapshot_ns: int = 0  #: the end of its latest gauges

    def set_rollup(self, descriptor: int | None) -> None:
        """Take ownership of ``descriptor``, and close the previous one."""
        if self.rollup is not None:
            os.close(self.rollup)
        self.rollup = descriptor

    def measure(self) -> None:
        """Update :attr:`memory`, unless the process has exited."""
        self.memory = read_resident_memory(self.message.pid, self.rollup) or self.memory


class ProcessTable:
    """The processes that are being profiled."""

    def __init__(self, host: Mapping[str, str], slots: ProcessSlots) -> None:
        self._host, self._slots = host, slots
        self._by_pid: dict[int, ProfiledProcess] = {}
        #: Called for each process that ended without a last message, before it is removed.
        self.on_killed: Callable[[ProfiledProcess], None] = lambda _process: None

    def __iter__(self) -> Iterator[ProfiledProcess]:
        """Iterate over all processes, without checking whether they are still running."""
        return iter(self._by_pid.values())

    def get(self, pid: int) -> ProfiledProcess | None:
        """Return the process with this pid, if it is in the table."""
        return self._by_pid.get(pid)

    def update(self, message: ProcessMessage, source: SourceRequest) -> ProfiledProcess:
        """Return the sender of ``message``. An unknown sender is added, and gets a process number."""
        service = message.service
        if message.pid not in self._by_pid:
            self.running()  # frees the numbers of killed processes
            self._by_pid[message.pid] = ProfiledProcess(message, source, start_time(message.pid), time.monotonic_ns())
        process = self._by_pid[message.pid]
        if service not in process.slots:
            in_use = {other.slots[service] for other in self._by_pid.values() if service in other.slots}
            process.slots[service] = self._slots.acquire(service, in_use)
        labels = {**self._host, **dict(message.labels), "service_name": service, "process": str(process.slots[service])}
        process.message, process.source, process.labels = message._replace(profiles=[]), source, tuple(labels.items())
        return process

    def remove(self, process: ProfiledProcess) -> None:
        """Remove a process, which frees its number."""
        self._by_pid.pop(process.message.pid).set_rollup(None)

    def running(self) -> list[ProfiledProcess]:
        """Remove the processes that ended without a last message, and return the others."""
        for pid, process in list(self._by_pid.items()):
            if process.start_time is None or start_time(pid) != process.start_time:
                self.on_killed(process)
                self.remove(process)
        return list(self._by_pid.values())

    def snapshots(self, wanted: list[ProfiledProcess]) -> Iterator[tuple[ProfiledProcess, list[ProcessProfile]]]:
        """Yield the memory gauges of each wanted process, from the latest measurements."""
        families: defaultdict[int, list[ProfiledProcess]] = defaultdict(list)
        for process in self._by_pid.values():
            families[process.message.origin_pid].append(process)
        now_ns = time.monotonic_ns()
        for family in (families[origin] for origin in {process.message.origin_pid for process in wanted}):
            for process, gauges in zip(family, memory_gauges([(one.memory, one.heap) for one in family]), strict=True):
                if process in wanted:
                    # The server would take overlapping snapshots for those of two processes.
                    start_ns = max(now_ns - _SNAPSHOT_NS, process.first_seen_ns, process.snapshot_ns)
                    process.snapshot_ns = now_ns
                    yield process, [ProcessProfile(kind, start_ns, now_ns, one) for kind, one in gauges.items() if one]
