"""Generates a small installation: the uploads of its processes, and a ledger of what they really did.

Every upload of a server lies on a whole minute, so it is on the boundary of some range. The ledger is written from the
plan of the installation, and uses none of the server's code.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import groupby, pairwise
from typing import NamedTuple

from ingest.profiles.cpu_estimate import BETWEEN_SAMPLES, NOT_SAMPLED
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.profiles import call_types, process_state
from tests.support.findings.simulated_process import MIB, PAY, SERVER, Call, SimulatedProcess, Stack, added
from tests.support.site.call_requests import START_MS

MINUTES = 12
END_MS = START_MS + 60_000 * MINUTES
#: A script that computes, one that only sleeps after its start, and one that only waits for subprocesses.
SCRIPTS = "nightly", "sleeper", "packer"
#: The label that divides the pods of a server, and its values.
REGION, REGIONS = "region", ("eu", "us")
#: A function of the library ``json`` that calls itself through ``ENCODE_LIST``.
ENCODE = "encode"
LIBRARY = "python:json"

_VIEW = "pay", "/app/views.py", 12
_ENCODE, _ENCODE_LIST = ((name, "/usr/lib/python3.12/json/encoder.py", 200) for name in (ENCODE, "encode_list"))
_STACKS: tuple[Stack, ...] = (
    (SERVER, _VIEW),
    (SERVER, _VIEW, _ENCODE),
    (SERVER, _VIEW, _ENCODE, _ENCODE_LIST),
    (SERVER, _VIEW, _ENCODE, _ENCODE_LIST, _ENCODE),
)
_EXECUTE = "execute", "/env/site-packages/django/db/backends/utils.py", 100
_CALL_SECONDS = 0.25


class Figure(StrEnum):
    """What a view can show of a service. Times are seconds."""

    # Sums over a range:
    CPU = "CPU time"
    SAMPLED_CPU = "CPU time in stacks"
    CPU_PROFILES = "CPU profiles"
    ENCODE_SELF = "self time of the recursive function"
    ENCODE_TOTAL = "total time of the recursive function"
    LIBRARY_SELF = "self time of the library"
    CALLS = "calls"
    FAILURES = "failed calls"
    QUERIES = "queries"
    CALL_QUERIES = "queries of finished calls"
    DEATHS = "deaths"
    # Derived from those:
    FAILED_SHARE = "share of failed calls"
    QUERIES_PER_CALL = "queries per call"
    CORES = "cores while it ran"
    CALLS_PER_SECOND = "calls per second while it ran"
    MEMORY = "resident bytes"
    PEAK_MEMORY = "peak bytes of one process"
    RELEASE = "release at the end"
    WITHDRAWN = "release that was rolled back"
    RELEASES = "releases that began"
    DEPLOYMENTS = "releases that began or returned"
    SERVICES = "all services of the range"


class Entry(NamedTuple):
    service: str
    release: str
    region: str
    time_ms: int
    figure: Figure
    amount: float
    length_ms: int  #: of the upload or event


class Range(NamedTuple):
    """Unix milliseconds. The end is excluded."""

    from_ms: int
    until_ms: int


@dataclass
class Ledger:
    entries: list[Entry] = field(default_factory=list)
    processes: list[SimulatedProcess] = field(default_factory=list)
    #: Of each process of a server while it runs, by service and region.
    memory: dict[str, list[tuple[str, int]]] = field(default_factory=dict)
    peaks: dict[str, int] = field(default_factory=dict)

    def is_running(self, service: str, time_ms: int) -> bool:
        """Return whether a server was running just before a time."""
        return service in self.memory and service in self.services(Range(time_ms - 60_000, time_ms - 59_999))

    def services(self, times: Range) -> list[str]:
        """Return the services that did something in a range."""
        return sorted({entry.service for entry in self.entries if times.from_ms <= entry.time_ms < times.until_ms})

    def of_region(self, region: str) -> Ledger:
        """Return the ledger filtered by region."""
        entries = [entry for entry in self.entries if entry.region == region]
        memory = {service: [own for own in sizes if own[0] == region] for service, sizes in self.memory.items()}
        return Ledger(entries, [], memory, self.peaks)

    def value(self, figure: Figure, service: str, times: Range, release: str = "") -> float | str | None:
        """Return the true value of a figure, for one release or for all."""
        own = [
            entry
            for entry in self.entries
            if entry.service == service and times.from_ms <= entry.time_ms < times.until_ms
            if release in ("", entry.release)
        ]

        def total(summed: Figure) -> float:
            return sum(entry.amount for entry in own if entry.figure is summed)

        uploads = sorted((entry.time_ms, entry.release) for entry in own if entry.figure is Figure.SAMPLED_CPU)
        in_order = [name for name, _ in groupby(name for _, name in uploads)]
        work = [entry for entry in own if entry.figure in (Figure.CPU, Figure.CALLS)]
        start_ms = min((entry.time_ms for entry in work), default=0)
        seconds = (max((entry.time_ms + entry.length_ms for entry in work), default=0) - start_ms) / 1000
        match figure:
            case Figure.FAILED_SHARE:
                return total(Figure.FAILURES) / total(Figure.CALLS)
            case Figure.QUERIES_PER_CALL:
                return total(Figure.CALL_QUERIES) / total(Figure.CALLS)
            case Figure.CORES:
                return total(Figure.CPU) / seconds
            case Figure.CALLS_PER_SECOND:
                return total(Figure.CALLS) / seconds
            case Figure.MEMORY:
                return sum(size for _, size in self.memory[service]) if service in self.memory else None
            case Figure.PEAK_MEMORY:
                return self.peaks[service]
            case Figure.CPU_PROFILES:
                return len(uploads)
            case Figure.RELEASE:
                return uploads[-1][1]
            case Figure.SERVICES:
                return " ".join(self.services(times))
            case Figure.RELEASES:
                return " ".join(list(dict.fromkeys(in_order))[1:])
            case Figure.DEPLOYMENTS:
                return " ".join(in_order[1:])
            case Figure.WITHDRAWN:
                return in_order[-2] if in_order[-1] in in_order[:-1] else ""
        return total(figure)

    def pushes(self) -> Iterator[tuple[Labels, bytes]]:
        for process in self.processes:
            yield from process.pushes()


def generate(seed: int) -> tuple[Ledger, int]:
    """Return an installation, and a time at which a range may be cut in two: uploads and a run's end have it."""
    rng, ledger = random.Random(seed), Ledger()
    cut = rng.randint(5, 7)
    deployed = sorted(rng.sample([minute for minute in range(2, MINUTES - 2) if abs(minute - cut) > 1], 2))
    _serve(ledger, rng, "shop", [0, *deployed, MINUTES], pods=2, sampled_share=0.8)
    _serve(ledger, rng, "stopped", [0, rng.randint(3, 4)], pods=1, ending="signal SIGSEGV")
    _serve(ledger, rng, "late", [cut + rng.randint(0, 2), MINUTES], pods=rng.randint(1, 2))
    # The rollback is too recent for the silence of the withdrawn release to show it.
    _serve(ledger, rng, "undone", [cut + 1, MINUTES - 3, MINUTES - 2, MINUTES], pods=1, releases=("1.0", "1.1", "1.0"))
    # The last run ends several steps of five seconds after its only CPU profile has begun.
    last_start = 60 * (MINUTES - 4) + rng.randint(0, 4)
    starts = [60, 60 * cut - 2, last_start - 20, last_start]
    for number, (start, seconds) in enumerate(zip(starts, (1, 2, 1, rng.randint(6, 9)), strict=True)):
        _run(ledger, rng, "nightly", start, seconds, has_failed=number == 3 or rng.random() < 0.3)
    for start in (rng.randint(0, 100), last_start):
        _run(ledger, rng, "sleeper", start, rng.randint(70, 110), has_failed=start == last_start, sampled_seconds=10)
        _run(ledger, rng, "packer", start + 30, rng.randint(25, 40), subprocess_seconds=rng.uniform(5, 20))
    return ledger, START_MS + 60_000 * cut


def _process(ledger: Ledger, service: str, release: str, pod: int, interval: int) -> SimulatedProcess:
    labels = ("host", f"{service}-{pod}"), ("process", "0"), (REGION, REGIONS[pod % len(REGIONS)])
    labels += ("service_name", service), ("version", release)
    ledger.processes.append(SimulatedProcess(labels, START_MS, interval))
    return ledger.processes[-1]


def _record(
    ledger: Ledger, process: SimulatedProcess, second: float, amounts: dict[Figure, float], seconds: int = 0
) -> None:
    labels, time_ms = dict(process.labels), START_MS + round(1000 * second)
    origin = labels["service_name"], labels["version"], labels[REGION]
    ledger.entries += [Entry(*origin, time_ms, *item, 1000 * seconds) for item in amounts.items()]


def _serve(
    ledger: Ledger,
    rng: random.Random,
    service: str,
    minutes: list[int],
    pods: int,
    sampled_share: float = 1,
    ending: str = "",
    releases: Sequence[str] = ("1.0", "1.1", "1.2"),
) -> None:
    """Run a server under steady load. A release begins at each of ``minutes``, and the last of them is the end.

    The sampler misses the rest of ``sampled_share`` by chance, so the server has to estimate the functions.
    """
    cpu_seconds, calls, failures = 5 * rng.randint(2, 10), rng.randint(20, 40), rng.randint(1, 5)
    resident = rng.randint(50, 200) * MIB
    ledger.memory[service] = [(REGIONS[pod % len(REGIONS)], resident) for pod in range(pods)]
    ledger.peaks[service] = 3 * resident
    for number, (first, end) in enumerate(pairwise(minutes)):
        queries = calls * rng.randint(1, 9)
        for process in (_process(ledger, service, releases[number], pod, 60) for pod in range(pods)):
            for second in range(60 * first, 60 * end, 60):
                weights = [rng.randint(1, 9) for _ in _STACKS]
                _, outer, listing, inner = seconds = [cpu_seconds * weight / sum(weights) for weight in weights]
                for stack, own in zip(_STACKS, seconds, strict=True):
                    process.send(call_types.CPU_TIME, second, stack, sampled_share * own * 1e9, PAY)
                if missed := (1 - sampled_share) * cpu_seconds:
                    process.send(
                        call_types.CPU_TIME, second, (added(BETWEEN_SAMPLES), added(NOT_SAMPLED)), missed * 1e9, PAY
                    )
                for call in range(calls):
                    process.count(second, Call(second, _CALL_SECONDS, PAY, _STACKS[0], "KeyError" * (call < failures)))
                process.send(call_types.QUERIES, second, (*_STACKS[0], _EXECUTE), queries, PAY)
                process.send(call_types.QUERY_DURATION, second, (*_STACKS[0], _EXECUTE), queries * 1e6, PAY)
                process.send(process_state.RESIDENT, second, (added("[anonymous memory]"),), resident)
                process.send(process_state.HEAP_PEAK, second, _STACKS[0], ledger.peaks[service])
                amounts = {
                    Figure.CPU: cpu_seconds,
                    Figure.SAMPLED_CPU: cpu_seconds,
                    Figure.ENCODE_SELF: outer + inner,
                    Figure.ENCODE_TOTAL: outer + listing + inner,
                    Figure.LIBRARY_SELF: outer + listing + inner,
                    Figure.CALLS: calls,
                    Figure.FAILURES: failures,
                    Figure.QUERIES: queries,
                    Figure.CALL_QUERIES: queries,
                }
                _record(ledger, process, second, amounts, 60)
    if ending:
        second = 60 * minutes[-1] - 1
        process.send(process_state.DEATHS, second, (*_STACKS[0], added(ending)), 1)
        _record(ledger, process, second, {Figure.DEATHS: 1})


def _run(
    ledger: Ledger,
    rng: random.Random,
    service: str,
    start: int,
    seconds: int,
    has_failed: bool = False,
    sampled_seconds: int = 0,
    subprocess_seconds: float = 0,
) -> None:
    """Run a script. It uploads its samples without labels, and again as its backlog when it ends.

    Its only CPU profile covers its first ``sampled_seconds``, or by default the whole run.
    """
    process = _process(ledger, service, "2.0", 0, sampled_seconds or seconds)
    cpu_seconds, queries = rng.uniform(0.2, 0.9), rng.randint(5, 30)
    process.run(start, seconds, cpu_seconds, "KeyError" * has_failed)
    stack, labels = (("<module>", "/app/job.py", 5), _EXECUTE), (("call_kind", "run"), ("task", "job.py"))
    process.send(call_types.QUERIES, start, stack, queries)
    process.send(call_types.QUERY_DURATION, start, stack, queries * 1e6)
    process.send(call_types.BACKLOG_QUERIES, start + seconds, stack, queries, labels)
    process.send(call_types.BACKLOG_SQL, start + seconds, stack, queries * 1e6, labels)
    process.send(
        process_state.RUN_QUERIES, start + seconds, (added(f"exit status {int(has_failed)}"),), queries, labels
    )
    sampled = {Figure.CPU: cpu_seconds, Figure.SAMPLED_CPU: cpu_seconds, Figure.QUERIES: queries}
    _record(ledger, process, start, sampled, process.interval)
    if subprocess_seconds:
        end, time_ns = start + seconds, subprocess_seconds * 1e9
        process.send(call_types.BACKLOG_CPU, end, (added("[subprocesses]"),), time_ns, labels)
        process.send(process_state.RUN_CPU, end, (added(f"exit status {int(has_failed)}"),), time_ns, labels)
        _record(ledger, process, end, {Figure.CPU: subprocess_seconds})
    _record(
        ledger, process, start + seconds, {Figure.CALLS: 1, Figure.FAILURES: has_failed, Figure.CALL_QUERIES: queries}
    )
