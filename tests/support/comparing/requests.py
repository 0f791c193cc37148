"""Simulates releases as the current profiler records them: sampled stacks, and exact calls, durations and failures."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from random import Random

from phlareweb.agent.schemas import GARBAGE_COLLECTION
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.pprof_model import Profile, Sample

Frame = tuple[str, str, int]

_PACKAGES = "/venv/lib/python3.12/site-packages"
_DISPATCH = ("_get_response", f"{_PACKAGES}/django/core/handlers/base.py", 197)
_SERVER = (("<module>", "/venv/bin/gunicorn", 8), ("Timing.__call__", "/srv/middleware.py", 12), _DISPATCH)
_FILES = {"importlib": "<frozen importlib._bootstrap>", "asyncio": "/usr/lib/python3.12/asyncio/streams.py"}
_UPLOAD_S, _PERIOD_NS = 10, 10**7
#: The CPU time per stack at the full rate of the native sampler.
FULL_RATE_MS = 4
_DURATION = ("duration", "nanoseconds")
_STACK_WEIGHTS = {"process_cpu": 1, "wall": 5}
_TYPES = {
    "process_cpu": (("cpu", "nanoseconds"),),
    "wall": (("wall", "nanoseconds"),),
    "thread_states": (("state", "nanoseconds"),),
    "calls": (("calls", "count"), _DURATION),
    "call_durations": (("calls", "count"), _DURATION),
    "call_failures": (("failures", "count"), _DURATION),
    "call_queue": (("queued", "count"), ("wait", "nanoseconds")),
    "call_first_bytes": (("streams", "count"), ("first_byte", "nanoseconds")),
    "outgoing": (("requests", "count"), _DURATION),
    "sql": (("queries", "count"), _DURATION),
}


@dataclass(frozen=True)
class Work:
    """A line of the application that calls a library. It runs in the fraction ``chance`` of the requests."""

    function: str
    line: int
    cpu_ms: float = 0
    wait_ms: float = 0
    queries: int = 0
    raises: str = ""
    chance: float = 1
    library: str = "dumps"
    is_collection: bool = False  #: the profiler marks garbage collection only in CPU stacks
    #: Frames in place of ``library``, as ``package:function`` with spaces between. ``function`` may then be empty.
    below: str = ""
    caller: int = 0  #: the line of the function ``view`` that calls ``function``, if it is a helper
    contention: float = 0  #: its wait grows by this multiple of the slowdown of a busy host
    destination: str = ""  #: set if its wait is an outgoing call
    is_overdue: bool = False  #: it runs when its call has lasted unusually long, so its stacks are never thinned

    @cached_property
    def stack(self) -> tuple[Frame, ...]:
        own = (("view", "/srv/views.py", self.caller), (self.function, "/srv/views.py", self.line))
        below = (frame.split(":") for frame in (self.below or f"lib:{self.library}").split())
        libraries = ((function, _FILES.get(package, f"{_PACKAGES}/{package}.py"), 1) for package, function in below)
        return (*_SERVER, *own[not self.caller : 2 * bool(self.function)], *libraries)


@dataclass(frozen=True)
class View:
    """A handler such as ``GET /cart``. Without a method, it is recorded as by version 0.8."""

    name: str
    per_second: float
    work: tuple[Work, ...]
    kind: str = ""  #: the label ``call_kind``
    queue_ms: float = 0  #: the mean of an exponential distribution
    #: Likewise. The scoreboard derives its seeds from the `repr`.
    first_byte_ms: float = field(default=0, repr=False)


def serve(
    traffic: Traffic,
    during: tuple[int, int],
    views: Sequence[View],
    busy: float = 1,
    replay: bool = False,
    runnable: str = "",
    stack_ms: float = 0,
    **labels: str,
) -> dict[str, list[float]]:
    """Add a process to ``traffic``, and return the true durations of each view in nanoseconds.

    On a ``busy`` host, computing takes that many times as long. With ``replay``, the number of calls is fixed. Thread
    states are sent if ``runnable`` is set, which names the state of a thread that needs a core. With ``stack_ms``,
    each view's CPU and wall time are exact, and are divided among stacks that each stand for about that CPU time.
    """
    rng, durations = traffic.rng, defaultdict(list)
    process = tuple(sorted({"service_name": "shop", **labels}.items()))
    overdue = {work.stack for view in views for work in view.work if work.is_overdue}
    for start_s in range(*during, _UPLOAD_S):
        sums: dict[str, dict[tuple, list[float]]] = defaultdict(lambda: defaultdict(lambda: [0, 0]))
        for view in views:
            method, _, route = view.name.partition(" ") if " " in view.name else ("", "", view.name)
            labelled = ("call_kind", view.kind), ("method", method), ("route", route)
            own = tuple(pair for pair in labelled if pair[1])
            calls = view.per_second * _UPLOAD_S
            for _ in range(int(calls if replay else calls * rng.uniform(0.5, 1.5) + rng.random())):
                records, took_ns = [], 0.0
                for work in (one for one in view.work if rng.random() < one.chance):
                    cpu_ns, wait_ns = (1e6 * one * rng.uniform(0.7, 1.3) for one in (work.cpu_ms, work.wait_ms))
                    wait_ns *= 1 + work.contention * (busy - 1)
                    wall_ns = cpu_ns + wait_ns + (cpu_ns + 1e6) * (busy - 1) * rng.expovariate(1)
                    took_ns += wall_ns
                    cpu_stack = (*work.stack, GARBAGE_COLLECTION) if work.is_collection else work.stack
                    for name, stack, time_ns in (("process_cpu", cpu_stack, cpu_ns), ("wall", work.stack, wall_ns)):
                        sampled_ns = int(time_ns / _PERIOD_NS + rng.random()) * _PERIOD_NS
                        records.append((name, stack, round(time_ns) if stack_ms else sampled_ns, 0))
                    if runnable and wall_ns:
                        blocked = round(records[-1][2] * wait_ns / wall_ns)
                        for state, time_ns in ((runnable, records[-1][2] - blocked), ("[other]", blocked)):
                            records.append(("thread_states", (work.stack[-1], (state, "", 0)), time_ns, 0))
                    records.append(("sql", work.stack, work.queries, wall_ns))
                    called = (*work.stack, (work.destination, "<outgoing>", 0))
                    records.append(("outgoing", called, bool(work.destination), wait_ns))
                    records.append(("call_failures", (*work.stack, (work.raises, "", 0)), bool(work.raises), wall_ns))
                bound = math.ceil(2 ** (math.ceil(8 * math.log2(took_ns)) / 8))
                records.append(("calls", ((route, "", 0),), 1, took_ns))
                records.append(("call_durations", ((f"<= {bound} ns", "", 0),), bool(method), took_ns))
                if view.queue_ms:
                    records.append(("call_queue", ((route, "", 0),), 1, 1e6 * view.queue_ms * rng.expovariate(1)))
                if view.first_byte_ms:
                    waited_ns = 1e6 * view.first_byte_ms * rng.expovariate(1)
                    records.append(("call_first_bytes", ((route, "", 0),), 1, waited_ns))
                durations[view.name].append(took_ns)
                for name, stack, first, second in records:
                    if first:
                        sums[name][stack, own][0] += first
                        sums[name][stack, own][1] += round(second)
        for name in sums:
            types, values = _TYPES[name], sums[name]
            if stack_ms and name in _STACK_WEIGHTS:
                types, weight = (*types, ("samples", "count")), _STACK_WEIGHTS[name]
                dense = {key: values.pop(key) for key in list(values) if key[0] in overdue}
                values = _drawn(values, weight * stack_ms, rng) | _drawn(dense, weight * FULL_RATE_MS, rng)
            samples = [Sample(stack, tuple(both[: len(types)]), own) for (stack, own), both in values.items()]
            period_type = types[0] if name in ("process_cpu", "wall") else ("", "")
            time_ns = (traffic.start_ms + 1000 * start_s) * 10**6
            profile = Profile(samples, types, period_type, 0, time_ns, _UPLOAD_S * 10**9)
            traffic.profiles.append(((("__name__", name), *process), profile.encode()))
    return durations


def _drawn(exact: Mapping[tuple, list[float]], stack_ms: float, rng: Random) -> dict[tuple, list[float]]:
    """Divide each view's time among at least four random stacks. Return the time and the count of each."""
    drawn = {}
    for labels in dict.fromkeys(labels for _, labels in exact):
        times = {key: time_ns for key, (time_ns, _) in exact.items() if key[1] == labels}
        total_ns = sum(times.values())
        counts = Counter(rng.choices(list(times), list(times.values()), k=max(4, round(total_ns / 1e6 / stack_ms))))
        drawn |= {key: [round(total_ns * count / counts.total()), count] for key, count in counts.items()}
    return drawn


def report_packages(traffic: Traffic, at_s: int, versions: Mapping[str, str], **labels: str) -> None:
    """Add the list of imported packages that the first process of a program sends."""
    samples = [Sample(((f"{name} {version}", f"{_PACKAGES}/{name}", 0),), (1,)) for name, version in versions.items()]
    profile = Profile(samples, (("packages", "count"),), ("", ""), 0, (traffic.start_ms + 1000 * at_s) * 10**6, 10**9)
    series = tuple(sorted({"service_name": "shop", **labels}.items()))
    traffic.profiles.append(((("__name__", "packages"), *series), profile.encode()))
