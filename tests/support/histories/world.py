"""Simulates services, their clients and their profilers. Times are seconds from the start of a history.

At each step, every service starts from its healthy state, and the events change that state. The same calls then go
into the clients' ledger and into the uploads.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from ingest.profiles.stacks.columns import Labels
from phlareweb.common.profiles import call_types, process_state
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.findings.simulated_process import MIB, SERVER, Stack, added

#: The interval of uploads.
STEP = 15


class Route(NamedTuple):
    path: str
    calls_per_minute: float
    seconds: float
    callee: tuple[str, str] | None = None  #: the service and the path that each call waits for


class Service(NamedTuple):
    name: str
    host: str
    routes: tuple[Route, ...]
    is_staging: bool = False

    @property
    def key(self) -> str:
        return f"{self.name} staging" if self.is_staging else self.name

    def line(self, function: str, number: int) -> Stack:
        return SERVER, (function.strip("/"), f"/app/{self.name}.py", number)


@dataclass
class RouteState:
    delay: float = 0.0  #: added to each call, in line 20
    failure_rate: float = 0.0
    failure: str = "KeyError"  #: raised in line 20, unless it is a status
    blocks: bool = False  #: the delay blocks the event loop
    reason: str = ""
    failure_seconds: float = 0.0  #: added to a call that meets the fault, in line 20
    fallback: str = ""  #: the status that such a call gets instead of failing
    server: str = ""  #: that each call uses, and that has the fault, such as ``redis cache:6379``
    tries: int = 1  #: at that server, by a call that meets the fault


@dataclass
class ServiceState:
    """What one service does during one step."""

    routes: dict[str, RouteState] = field(default_factory=lambda: defaultdict(RouteState))
    load: float = 1.0
    release: int = 1
    is_running: bool = True
    is_stopping: bool = False  #: in order, at the end of the step
    is_on_demand: bool = False
    death: Stack = ()  #: of its worker, at the end of the step
    leaked_mib: float = 0.0
    limit_mib: int = 0
    #: Further samples of the upload.
    samples: list[tuple[ProfileType, Labels, Stack, float]] = field(default_factory=list)


class Event(NamedTuple):
    """A fault, or something harmless."""

    name: str
    services: tuple[str, ...]  #: their keys
    start: int
    end: int
    #: Called at each step from ``start`` on, also after ``end``, with the seconds since the start.
    apply: Callable[[ServiceState, int], None]
    is_fault: bool = False
    route: str = ""  #: if the fault is confined to one
    clues: tuple[str, ...] = ()  #: what its messages must mention; if there are any, it must cause a message


class History(NamedTuple):
    seed: int
    services: tuple[Service, ...]  #: callees first
    events: tuple[Event, ...]
    seconds: int
    server_pause: range = range(0)  #: the server is stopped, and uploads wait
    network_cut: range = range(0)  #: the server runs and notices nothing, but no upload reaches it
    overload: range = range(0)  #: the server rejects most uploads, and knows that only at times


class ClientCall(NamedTuple):
    at: int
    seconds: float
    has_failed: bool


#: What the clients of production saw, by service and path.
Ledger = dict[tuple[str, str], list[ClientCall]]
#: The values of stacks, by type, time and labels.
Upload = dict[tuple[ProfileType, int, Labels], Counter[Stack]]


def simulate(history: History, ledger: Ledger) -> Iterator[tuple[int, Upload]]:
    """Yield the end of each step with the uploads of all services, and fill the ledger."""
    random = np.random.default_rng(history.seed)
    for at in range(0, history.seconds, STEP):
        upload: Upload = defaultdict(Counter)
        steps = {}
        for service in history.services:
            state = ServiceState()
            for event in history.events:
                if service.key in event.services and at >= event.start:
                    event.apply(state, at - event.start)
            steps[service.key] = _ServiceStep(service, state, at, random, upload, ledger, steps)
        for step in steps.values():
            for route in step.service.routes:
                for _ in range(random.poisson(step.state.load * route.calls_per_minute * STEP / 60)):
                    step.call(route.path)
        for step in steps.values():
            step.finish()
        yield at + STEP, upload


@dataclass
class _ServiceStep:
    service: Service
    state: ServiceState
    at: int
    random: np.random.Generator
    upload: Upload
    ledger: Ledger
    others: dict[str, _ServiceStep]
    has_served: bool = False

    def send(self, kind: ProfileType, labels: Labels, stack: Stack, value: float, after: int = 0) -> None:
        service = self.service
        own = (
            ("host", service.host),
            ("process", "0"),
            ("service_name", service.name),
            ("version", str(self.state.release)),
        )
        muted = (("phlare_notify", "never"),) * service.is_staging
        self.upload[kind, self.at + after, (*own, *muted, *labels)][stack] += round(value)

    def call(self, path: str) -> ClientCall:
        [route] = (route for route in self.service.routes if route.path == path)
        call = self._serve(route) if self.state.is_running else ClientCall(self.at, 0.001, True)
        if not self.service.is_staging:
            self.ledger.setdefault((self.service.name, path), []).append(call)
        return call

    def _serve(self, route: Route) -> ClientCall:
        state, labels, random = self.state.routes[route.path], (("method", "GET"), ("route", route.path)), self.random
        usual, faulty, outgoing = (self.service.line(route.path, number) for number in (10, 20, 30))
        lines = {usual: route.seconds * random.lognormal(-0.08, 0.4), faulty: state.delay * random.uniform(0.7, 1.3)}
        failure: Stack = ()
        status, reason = "HTTP 200", ""
        if state.blocks:
            self.send(call_types.STALLS, labels, faulty, 1)
            self.send(call_types.STALL_TIME, labels, faulty, 1e9 * lines[faulty])
        for other in self.service.routes:
            blocker = self.state.routes[other.path]
            if blocker.blocks and other is not route and random.random() < other.calls_per_minute * blocker.delay / 60:
                lines[usual] += random.uniform(0, blocker.delay)
        if route.callee:
            inner, destination = self.others[route.callee[0]].call(route.callee[1]), added(f"{route.callee[0]}:80")
            lines[outgoing] = inner.seconds
            self.send(call_types.OUTGOING_CALLS, labels, (*outgoing, destination), 1)
            self.send(call_types.OUTGOING_DURATION, labels, (*outgoing, destination), 1e9 * inner.seconds)
            is_up = self.others[route.callee[0]].state.is_running
            reason = ("HTTP 500" if is_up else "ECONNREFUSED") * inner.has_failed
            self._attempt(labels, f"http {route.callee[0]}:80", reason or "HTTP 200")
            if inner.has_failed:
                self.send(call_types.OUTGOING_ERRORS, labels, (*outgoing, destination), 1)
                failure = (*outgoing, added("HTTPError"))
        if is_hit := random.random() < max(state.failure_rate, 0.001):
            lines[faulty] += state.failure_seconds
            status, reason = state.fallback, state.reason
        if is_hit and not state.fallback:
            failure = (*(faulty if state.failure.isidentifier() else ()), added(state.failure))
        if state.server:
            self._attempt(labels, state.server, *((reason, state.tries) if is_hit else ("ok", 1)))
        outcome = f"HTTP 500 failed: {reason}".strip(" :") if failure else status
        self.send(call_types.CALL_OUTCOMES, labels, (added(outcome),), 1)
        duration_ns, self.has_served = 1e9 * sum(lines.values()), True
        bucket = added(f"<= {math.ceil(2 ** (math.ceil(8 * math.log2(duration_ns)) / 8))} ns")
        for count, duration, frame in (
            (call_types.CALLS, call_types.CALL_DURATION, added("call")),
            (call_types.BUCKET_CALLS, call_types.BUCKET_DURATION, bucket),
        ):
            self.send(count, labels, (frame,), 1)
            self.send(duration, labels, (frame,), duration_ns)
        for stack, seconds in lines.items():
            self.send(call_types.WALL_TIME, labels, stack, 1e9 * seconds)
        if failure:
            self.send(call_types.FAILURES, labels, failure, 1)
        return ClientCall(self.at, duration_ns / 1e9, bool(failure))

    def _attempt(self, labels: Labels, server: str, status: str, count: int = 1) -> None:
        self.send(call_types.DESTINATION_OUTCOMES, labels, (added(f"{server}: {status}"),), count)

    def finish(self) -> None:
        state = self.state
        if state.is_running or state.death:
            frame = "transient" if state.is_on_demand else "serving" if self.has_served else "idle"
            self.send(process_state.HEARTBEATS, (), (added(frame),), 1)
            self.send(call_types.CPU_TIME, (), (SERVER,), 1e8)
            used_mib = 80 + state.leaked_mib + self.random.normal()
            self.send(process_state.RESIDENT, (), (added("[anonymous memory]"),), MIB * used_mib, STEP - 1)
            if state.limit_mib:
                self.send(process_state.CGROUP_USAGE, (), (added("[cgroup]"),), 1024 * used_mib, STEP - 1)
                self.send(process_state.CGROUP_LIMIT, (), (added("[cgroup]"),), 1024 * state.limit_mib, STEP - 1)
        if state.death:
            self.send(process_state.DEATHS, (), state.death, 1, STEP - 1)
        elif state.is_stopping and state.is_running:
            self.send(process_state.HEARTBEATS, (), (added("stopped"),), 1, STEP - 1)
        for sample in state.samples:
            self.send(*sample)
