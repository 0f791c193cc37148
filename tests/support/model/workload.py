"""A random fleet of processes, and the profiles that they send."""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import count

from phlareweb.common.proto import profile_pb2, push_pb2

SECOND_MS, MINUTE_MS, HOUR_MS, DAY_MS = 1000, 60_000, 3_600_000, 86_400_000

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
ALLOCATED = "memory:alloc_space:bytes:space:bytes"
IN_USE = "memory:inuse_space:bytes:space:bytes"
GOROUTINES = "goroutines:goroutine:count:goroutine:count"
COUNTERS, GAUGES = (CPU, ALLOCATED), (IN_USE, GOROUTINES)

SERVICES = ("checkout", "search", "ledger")
#: A function's library is the part of its name before the dot.
FUNCTIONS = ("shop.total", "shop.tax", "orm.select", "orm.commit", "codec.encode", "codec.decode")
SESSION = "__session_id__"

Stack = tuple[str, ...]  #: root first


@dataclass(frozen=True)
class Sample:
    stack: Stack
    values: tuple[int, ...]  #: one per profile type
    route: str = ""  #: a sample label


@dataclass(frozen=True)
class Profile:
    labels: Mapping[str, str]  #: of the process
    types: tuple[str, ...]
    time_ms: int
    duration_ms: int
    samples: tuple[Sample, ...]


@dataclass
class _Process:
    labels: dict[str, str]
    next_ms: int
    end_ms: int
    interval_ms: int
    heap_bytes: int
    stacks: list[Stack]
    gauges_have_duration: bool


class Fleet:
    """Processes that start, pause, change their interval and are replaced. Their timestamps are never aligned."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._numbers = count()
        self._running: list[_Process] = []

    def run(self, start_ms: int, end_ms: int) -> list[Profile]:
        """Return the profiles with ``start_ms <= time < end_ms``, ordered by time."""
        self._running = [process for process in self._running if process.next_ms >= start_ms]
        while len(self._running) < 4:
            delay_ms = self._rng.choice([0, 0, self._rng.randrange((end_ms - start_ms) // 2)])
            self._running += self._deploy(start_ms + delay_ms)
        profiles: list[Profile] = []
        waiting, self._running = self._running, []
        while waiting:
            process = waiting.pop()
            while process.next_ms < min(end_ms, process.end_ms):
                profiles += self._scrape(process)
            if process.next_ms < process.end_ms:
                self._running.append(process)
            elif self._rng.random() < 0.6:
                handover_ms = max(start_ms, process.end_ms + self._rng.randrange(-MINUTE_MS, 3 * MINUTE_MS))
                waiting += self._deploy(handover_ms, process.labels["service_name"])[:1]
        return sorted(profiles, key=lambda profile: profile.time_ms)

    def _deploy(self, start_ms: int, service: str = "") -> list[_Process]:
        """Start a pod. Some have two worker processes with equal labels, which only a session id tells apart."""
        rng = self._rng
        labels = {
            "service_name": service or rng.choice(SERVICES),
            "pod": f"pod-{next(self._numbers)}",
            "version": rng.choice(["1.0", "1.1"]),
        }
        sessions = rng.choice([[{}], [{}], [{}], [{SESSION: f"{rng.getrandbits(64):016x}"} for _ in range(2)]])
        return [
            _Process(
                labels | session,
                start_ms + rng.randrange(20 * SECOND_MS),
                start_ms + rng.randrange(10 * MINUTE_MS, 2 * HOUR_MS),
                self._interval_ms(),
                rng.randrange(20, 200) << 20,
                [("shop.main", *rng.choices(FUNCTIONS, k=rng.randint(1, 3))) for _ in range(4)],
                gauges_have_duration=rng.random() < 0.5,
            )
            for session in sessions
        ]

    def _interval_ms(self) -> int:
        return self._rng.choice([15, 30, 60, 60, 60, 180]) * SECOND_MS

    def _scrape(self, process: _Process) -> Iterator[Profile]:
        rng, stacks, time_ms, interval_ms = self._rng, process.stacks, process.next_ms, process.interval_ms
        gauge_ms = interval_ms if process.gauges_have_duration else 0

        def near(value: int) -> int:
            return round(value * rng.uniform(0.8, 1.2))

        cpu = [
            Sample(stack, (near(interval_ms * 200_000),), rng.choice(["", "", "/cart"]))
            for stack in rng.choices(stacks, k=3)
        ]
        memory = [Sample(stack, (near(1 << 22), near(process.heap_bytes))) for stack in stacks[:2]]
        goroutines = [Sample(stacks[0], (near(5000),))]
        if rng.random() < 0.4:
            goroutines.append(Sample(stacks[1], (near(3000),), "/cart"))
        yield Profile(process.labels, (CPU,), time_ms, interval_ms, tuple(cpu))
        yield Profile(process.labels, (ALLOCATED, IN_USE), time_ms, gauge_ms, tuple(memory))
        yield Profile(process.labels, (GOROUTINES,), time_ms, gauge_ms, tuple(goroutines))

        process.next_ms += round(interval_ms * rng.uniform(0.95, 1.05))
        if rng.random() < 0.01:
            process.interval_ms = self._interval_ms()
        if rng.random() < 0.01:
            process.next_ms += rng.randrange(5 * MINUTE_MS, 20 * MINUTE_MS)


def push_request(profiles: Iterable[Profile]) -> bytes:
    """Return the body of a Connect push."""
    request = push_pb2.PushRequest()
    for profile in profiles:
        series = request.series.add()
        for name, value in sorted({**profile.labels, "__name__": profile.types[0].split(":")[0]}.items()):
            series.labels.add(name=name, value=value)
        series.samples.add(raw_profile=_pprof(profile))
    return request.SerializeToString()


def _pprof(profile: Profile) -> bytes:
    message = profile_pb2.Profile(time_nanos=profile.time_ms * 10**6, duration_nanos=profile.duration_ms * 10**6)
    strings, functions = {"": 0}, dict[str, int]()

    def index(text: str) -> int:
        return strings.setdefault(text, len(strings))

    for profile_type in profile.types:
        _, name, unit, period_name, period_unit = profile_type.split(":")
        message.sample_type.add(type=index(name), unit=index(unit))
        message.period_type.type, message.period_type.unit = index(period_name), index(period_unit)
    for sample in profile.samples:
        locations = [functions.setdefault(name, len(functions) + 1) for name in reversed(sample.stack)]
        added = message.sample.add(location_id=locations, value=sample.values)
        if sample.route:
            added.label.add(key=index("route"), str=index(sample.route))
    for name, number in functions.items():
        file = f"/app/site-packages/{name.split('.')[0]}/__init__.py"
        message.function.add(id=number, name=index(name), filename=index(file))
        message.location.add(id=number).line.add(function_id=number)
    message.string_table.extend(strings)
    return message.SerializeToString()
