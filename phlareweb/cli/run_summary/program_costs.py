"""Collects what the server would store of a program's calls, summed over the program's whole life."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from phlareweb.agent import schemas
from phlareweb.agent.delivery.accumulator import add_samples, truncate
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, Samples
from phlareweb.agent.delivery.run_profile import MAX_SAMPLES
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.stack_sums import Quota, StackSums
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.durations import DurationBucket, DurationHistogram, bucket_bound_ns
from phlareweb.common.text.route_patterns import handler_title

#: The names of the summed values.
WALL, WALL_SAMPLES, CPU, CPU_SAMPLES, SURPLUS = "wall", "wall samples", "cpu", "cpu samples", "surplus"
QUERIES, SQL, REQUESTS, OUTGOING, ERRORS = "queries", "sql", "requests", "outgoing", "errors"
BYTES, MEANWHILE = "bytes", "meanwhile"
#: By the name of a profile, the names of its values.
_VALUE_NAMES: Final = {
    schemas.WALL.name: (WALL, WALL_SAMPLES),
    schemas.CPU.name: (CPU, CPU_SAMPLES),
    schemas.CPU_SURPLUS.name: (SURPLUS,),
    schemas.QUERIES.name: (QUERIES, SQL),
    schemas.OUTGOING.name: (REQUESTS, OUTGOING, ERRORS),
    schemas.CALL_MEANWHILE.name: (MEANWHILE,),
    schemas.CALL_BACKLOG.name: (WALL, CPU, QUERIES, SQL, REQUESTS, OUTGOING, ERRORS),
}
#: Further routes and tasks are summed as ``_OTHERS``.
MAX_HANDLERS: Final = 2000


class HandlerLabels(NamedTuple):
    """The labels of a sample that name a route or task. A task inside a request has both."""

    task: str = ""
    route: str = ""
    method: str = ""
    variant: str = ""

    @classmethod
    def of(cls, pairs: LabelPairs) -> HandlerLabels:
        labels = dict(pairs)
        return cls(*(labels.get(name, "") for name in cls._fields))

    @property
    def title(self) -> str:
        """The display name of a counted route or task."""
        return self.task or handler_title("route", self.route, self.method, self.variant)

    def includes(self, sampled: HandlerLabels) -> bool:
        """Return whether samples with the labels ``sampled`` are the work of this counted route or task."""
        return sampled.task == self.task if self.task else sampled[1:] == self[1:]


_OUTSIDE, _OTHERS = HandlerLabels(), HandlerLabels(task="[other calls]")


class HandlerCalls:
    """The measured calls of one route or task."""

    def __init__(self, kind: str) -> None:
        self.kind = kind  #: the label ``call_kind``
        self.durations = DurationHistogram()
        self.failures = 0

    @property
    def duration_ns(self) -> int:
        """The sum of the durations."""
        return sum(bucket.sum_ns for bucket in self.durations.buckets.values())


class HandlerSamples:
    """The samples, queries and outgoing calls that have the same :class:`HandlerLabels`."""

    def __init__(self, quota: Quota) -> None:
        self.sums = StackSums(quota)
        self.between_ns = 0  #: CPU time that the samples have missed only by chance
        self.states: defaultdict[CallSite, Counter[str]] = defaultdict(Counter)  #: by innermost frame
        self.stacks: Samples = {}  #: whole ones, with their wall time, and their CPU time plus SQL time


class PeakMemory(NamedTuple):
    """The heap of one process at its peak."""

    samples: Samples
    total_bytes: int
    packages: tuple[str, ...] = ()


class ProgramCosts:
    """The calls of all processes of a program, with their costs by line. Its memory is bounded."""

    def __init__(self, command_package: str = "") -> None:
        self.own_code = OwnCode(command_package=command_package)  #: of the latest process
        self._quota = Quota()
        self._cpu_samples = Counter[str]()
        self._known = {_OUTSIDE}
        self._samples: defaultdict[HandlerLabels, HandlerSamples] = defaultdict(lambda: HandlerSamples(self._quota))
        self.calls: dict[HandlerLabels, HandlerCalls] = {}
        self.peak = PeakMemory({}, 0)  #: of the largest process, because the peaks of two need not coincide

    def add(self, profiles: Iterable[ProcessProfile], packages: tuple[str, ...]) -> None:
        """Add profiles of a process whose application is installed as ``packages``."""
        self.own_code = self.own_code._replace(packages=packages)
        for profile in profiles:
            if profile.schema == schemas.PEAK:
                peak = PeakMemory(profile.samples, sum(size for (size,) in profile.samples.values()), packages)
                self.peak = max(self.peak, peak, key=lambda peak: peak.total_bytes)
            elif profile.schema in (schemas.CALL_DURATIONS, schemas.CALL_FAILURES):
                self._add_calls(profile)
            elif profile.schema == schemas.THREAD_STATES:
                self._add_states(profile.samples)
            elif names := _VALUE_NAMES.get(profile.schema.name):
                self._add_stacks(profile.samples, names)
        if sum(len(group.stacks) for group in self._samples.values()) > MAX_SAMPLES:
            for group in self._samples.values():
                group.stacks = truncate(group.stacks, len(group.stacks) // 2)

    @property
    def has_run(self) -> bool:
        """Whether a process has been measured as a run, from its start to its end."""
        return any(calls.kind == schemas.RUN_KIND[1] for calls in self.calls.values())

    @property
    def cpu_sample_ns(self) -> int:
        """The mean time that a CPU sample stands for, or 0 without samples."""
        return self._cpu_samples[CPU] // (self._cpu_samples[CPU_SAMPLES] or 1)

    def samples_of(self, handler: HandlerLabels) -> list[HandlerSamples]:
        """Return the samples of one of :attr:`calls`."""
        return [group for labels, group in self._samples.items() if handler.includes(labels)]

    def samples_by_call(self) -> dict[HandlerLabels | None, list[HandlerSamples]]:
        """Return all samples by their innermost call. None has the work outside calls, such as named asyncio tasks."""
        groups: defaultdict[HandlerLabels | None, list[HandlerSamples]] = defaultdict(list)
        for labels, group in self._samples.items():
            handlers = HandlerLabels(task=labels.task), labels._replace(task="")
            groups[next((handler for handler in handlers if handler in self.calls), None)].append(group)
        return dict(groups)

    def _labels(self, pairs: LabelPairs) -> HandlerLabels:
        labels = HandlerLabels.of(pairs)
        if len(self._known) < MAX_HANDLERS:
            self._known.add(labels)
        return labels if labels in self._known else _OTHERS

    def _add_calls(self, profile: ProcessProfile) -> None:
        for (stack, pairs), (count, duration_ns) in profile.samples.items():
            calls = self.calls.setdefault(self._labels(pairs), HandlerCalls(dict(pairs).get("call_kind", "")))
            if profile.schema == schemas.CALL_FAILURES:
                calls.failures += count
            elif bound_ns := bucket_bound_ns(stack[0][0]):
                calls.durations += DurationHistogram({bound_ns: DurationBucket(count, duration_ns)})

    def _add_states(self, samples: Samples) -> None:
        for (stack, pairs), (time_ns,) in samples.items():
            states = self._samples[self._labels(pairs)].states
            for frame in map(CallSite._make, stack[1:]):
                if frame in states or self._quota.reserve():
                    states[frame][stack[0][0]] += time_ns

    def _add_stacks(self, samples: Samples, names: Sequence[str]) -> None:
        for (stack, pairs), numbers in samples.items():
            if stack == (schemas.SURPLUS,):  # the sum of the other stacks
                continue
            labels, values = self._labels(pairs), dict(zip(names, numbers, strict=False))
            if values.get(CPU_SAMPLES):
                self._cpu_samples.update(values)
            if schemas.STILL_RUNNING[0] in pairs:  # the call's backlog will repeat all but the numbers of samples
                values = {name: value for name, value in values.items() if name in (WALL_SAMPLES, CPU_SAMPLES)}
            if labels == _OUTSIDE and not (CPU in values or SURPLUS in values):
                continue  # idle threads have wall time too
            group = self._samples[labels]
            if stack == schemas.BETWEEN_SAMPLES:
                group.between_ns += values.pop(CPU, 0)
            if any(values.values()):
                group.sums.add(stack, values, self.own_code.packages_of(stack))
            weights = [values.get(WALL, 0), sum(values.get(name, 0) for name in (CPU, SURPLUS, SQL))]
            if any(weights):
                add_samples(group.stacks, {(stack, ()): weights})
