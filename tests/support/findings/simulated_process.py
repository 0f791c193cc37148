"""Simulates the uploads of a profiled process: its finished and running calls, its memory, its death and its run."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ingest.profiles.stacks.columns import Labels
from phlareweb.common.profiles import call_types, process_state
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.findings.tenant import Tenant
from tests.support.profiles.pprof_model import Frame, Profile, Sample
from tests.support.profiles.stack_model import Location
from tests.support.querying.memory_sources import NOW_MS

MIB = 1 << 20
SERVER: Frame = ("handle", "/env/site-packages/server.py", 1)
ACQUIRE: Frame = ("acquire", "/usr/lib/python3.12/threading.py", 355)
PAY: Labels = (("method", "POST"), ("route", "/pay"))
#: From the root to the leaf.
Stack = tuple[Frame, ...]


def at_line(line: int, function: str = "pay") -> Stack:
    return SERVER, (function, "/app/views.py", line), ACQUIRE


def added(name: str) -> Frame:
    return name, "", 0


class Call(NamedTuple):
    """Times are seconds after the origin of the process."""

    start: float
    seconds: float = math.inf
    labels: Labels = PAY
    stack: Stack = at_line(12)
    failure: str = ""


def steady(start: float, end: float, seconds: float = 0.4, every: float = 2, labels: Labels = PAY) -> list[Call]:
    return [Call(start + every * number, seconds, labels) for number in range(math.ceil((end - start) / every))]


@dataclass
class SimulatedProcess:
    """Follows the profiler's conventions for timestamps and frames. Times are seconds after ``origin_ms``."""

    labels: Labels = (("host", "web-1"), ("process", "0"), ("service_name", "shop"))
    origin_ms: int = NOW_MS
    interval: int = 10
    #: By type and timestamp, then by stack and sample labels.
    profiles: dict[tuple[ProfileType, int], Counter[tuple[Stack, Labels]]] = field(
        default_factory=lambda: defaultdict(Counter)
    )

    def send(self, kind: ProfileType, at: float, stack: Stack, value: float, labels: Labels = ()) -> None:
        self.profiles[kind, self.origin_ms + round(1000 * at)][stack, labels] += round(value)

    def serve(self, start: int, end: int, served: Sequence[Call], ending: str = "") -> SimulatedProcess:
        """Upload from ``start`` to ``end``. With an ``ending``, the process ends there and its running calls fail."""
        for first in range(start, end, self.interval):
            last = min(first + self.interval, end)
            self.send(call_types.CPU_TIME, first, (SERVER,), 10**8)
            self.send(process_state.RESIDENT, last, (added("[anonymous memory]"),), 100 * MIB)
            for call in served:
                if first < call.start + call.seconds <= last:
                    self.count(first, call)
                elif call.start <= last < call.start + call.seconds:
                    self._snapshot(first, last, call, ending if last == end else "")
        if process_state.is_killed(process_state.ENDED_PREFIX + ending) and ending:
            oldest = min(
                (call for call in served if call.start + call.seconds > end), default=Call(0, 0, (), (SERVER,))
            )
            for kind in (process_state.DEATHS, process_state.LAST_STACKS):
                self.send(kind, end, (*oldest.stack, added(ending)), 1, oldest.labels)
        return self

    def count(self, at: float, call: Call) -> None:
        """Count a call that has ended."""
        duration_ns = call.seconds * 1e9
        bucket = added(f"<= {math.ceil(2 ** (math.ceil(8 * math.log2(duration_ns)) / 8))} ns")
        counters = [(call_types.CALLS, call_types.CALL_DURATION, (added("call"),))]
        counters += [(call_types.BUCKET_CALLS, call_types.BUCKET_DURATION, (bucket,))]
        counters += [(call_types.FAILURES, process_state.FAILURE_DURATION, (*call.stack, added(call.failure)))] * bool(
            call.failure
        )
        for number, duration, stack in counters:
            self.send(number, at, stack, 1, call.labels)
            self.send(duration, at, stack, duration_ns, call.labels)

    def run(
        self,
        start: float,
        seconds: float,
        cpu_seconds: float,
        error: str = "",
        line: int = 7,
        functions: Mapping[str, float] | None = None,
    ) -> SimulatedProcess:
        """Run the script ``job.py``, which computes in line 3 and otherwise waits in ``line``.

        ``functions`` divides the CPU seconds among the callees of line 3, which then run in every upload.
        """
        end, labels = start + seconds, (("call_kind", "run"), ("task", "job.py"))
        computing, waiting = ((("<module>", "/app/job.py", number),) for number in (3, line))
        if functions is None:
            self.send(call_types.CPU_TIME, start, computing, cpu_seconds * 1e9)
        uploads = math.ceil(seconds / self.interval)
        for name, own_seconds in (functions or {}).items():
            for number in range(uploads):
                stack = (*computing, (name, "/app/job.py", 1))
                self.send(call_types.CPU_TIME, start + number * self.interval, stack, own_seconds * 1e9 / uploads)
        self.count(end, Call(start, seconds, labels, waiting, error))
        figures = {
            process_state.RUNS: 1,
            process_state.RUN_DURATION: seconds * 1e9,
            process_state.RUN_CPU: cpu_seconds * 1e9,
        }
        for kind, value in (figures | {process_state.RUN_PEAK: 50 * MIB}).items():
            self.send(kind, end, (added(f"exit status {int(bool(error))}"),), value, labels)
        self.send(call_types.BACKLOG_CPU, end, computing, cpu_seconds * 1e9, labels)
        self.send(call_types.BACKLOG_WALL, end, computing, cpu_seconds * 1e9, labels)
        self.send(call_types.BACKLOG_WALL, end, waiting, (seconds - cpu_seconds) * 1e9, labels)
        return self

    def report_cgroup(self, at: float, usage_mib: float, limit_mib: int) -> None:
        self.send(process_state.CGROUP_USAGE, at, (added("[cgroup]"),), 1024 * usage_mib)
        self.send(process_state.CGROUP_LIMIT, at, (added("[cgroup]"),), 1024 * limit_mib)

    def _snapshot(self, first: int, last: int, call: Call, ending: str) -> None:
        age = last - call.start
        if ending:
            self.count(first, call._replace(seconds=max(age, 0.001), failure=process_state.ENDED_PREFIX + ending))
            self.send(process_state.LAST_CALLS, last, (*call.stack, added(ending)), 1, call.labels)
            self.send(process_state.LAST_CALL_AGE, last, (*call.stack, added(ending)), age * 1e9, call.labels)
        else:
            unit = 10 ** max(0, len(str(int(age))) - 2)
            self.send(
                process_state.RUNNING_CALLS,
                last,
                (*call.stack, added(f">= {int(age) // unit * unit} s")),
                1,
                call.labels,
            )

    def deliver(self, tenant: Tenant) -> None:
        """Add all profiles to a tenant."""
        for (kind, time_ms), samples in self.profiles.items():
            by_labels: dict[Labels, dict[tuple[Location, ...], float]] = defaultdict(dict)
            for (stack, labels), value in samples.items():
                by_labels[labels][tuple(Location((frame,)) for frame in stack)] = value
            for labels, stacks in by_labels.items():
                tenant.add(kind, (NOW_MS - time_ms) / 60_000, stacks, self.interval, **dict(self.labels + labels))

    def pushes(self) -> Iterator[tuple[Labels, bytes]]:
        """Yield the series labels and the pprof message of each profile."""
        for (kind, time_ms), samples in self.profiles.items():
            encoded = [Sample(stack, (value,), labels) for (stack, labels), value in samples.items()]
            types, period = ((kind.sample_type, kind.sample_unit),), (kind.period_type, kind.period_unit)
            profile = Profile(encoded, types, period, time_ns=time_ms * 10**6, duration_ns=self.interval * 10**9)
            yield (("__name__", kind.name), *self.labels), profile.encode()


def tenant_of(*processes: SimulatedProcess) -> Tenant:
    """Return a tenant that has received the uploads of some processes."""
    tenant = Tenant()
    for process in processes:
        process.deliver(tenant)
    return tenant
