"""Generates histories in which faults begin, overlap, worsen and end, among harmless events."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from random import Random

from tests.support.findings.simulated_process import added
from tests.support.histories.world import STEP, Event, History, Route, RouteState, Service, ServiceState

MINUTE = 60
#: All services are healthy until then.
BASELINE = 20 * MINUTE
_BOOT_CRASH = ("<module>", "/app/settings.py", 3), added("KeyError"), added("exit status 3")
_IDLE = ("select", "/usr/lib/python3.12/selectors.py", 468)


@dataclass(frozen=True)
class Stage:
    """Where and when an event happens."""

    random: Random
    service: Service
    neighbours: tuple[str, ...]  #: all services of its host
    route: Route
    start: int

    def minutes(self, least: float, most: float) -> int:
        """Return a random time in seconds, of whole steps."""
        return round(self.random.uniform(least, most) * MINUTE / STEP) * STEP

    def event(self, length: int, apply: Callable[[ServiceState, int], None], **more: object) -> Event:
        return Event("", (self.service.key,), self.start, self.start + length, apply)._replace(**more)

    def phases(self, *phases: tuple[int, RouteState], is_fault: bool = True) -> Event:
        """Return an event in which the route goes through states, each for some seconds."""
        states = [state for length, state in phases for _ in range(length // STEP)]

        def apply(state: ServiceState, age: int) -> None:
            if age // STEP < len(states):
                state.routes[self.route.path] = states[age // STEP]

        return self.event(STEP * len(states), apply, is_fault=is_fault, route=self.route.path)

    def mild(self) -> RouteState:
        return RouteState(delay=self.route.seconds * self.random.uniform(2, 4))

    def severe(self) -> RouteState:
        """Failures often take longer than successes."""
        if self.random.random() < 1 / 3:
            return RouteState(delay=self.random.uniform(2.5, 6))
        return RouteState(self.random.choice((0, self.mild().delay)), self.random.uniform(0.85, 1.1))


def breaks(stage: Stage) -> Event:
    return stage.phases((stage.minutes(9, 14), stage.severe()))._replace(clues=(f"{stage.service.name}.py:20",))


def worsens(stage: Stage) -> Event:
    mild = stage.mild()
    failing = RouteState(mild.delay, 1.0)
    first, second = stage.random.choice(
        ((mild, failing), (mild, RouteState(4.0)), (RouteState(0, 0.2), RouteState(0, 1.0)))
    )
    return stage.phases((stage.minutes(12, 18), first), (stage.minutes(9, 12), second), (stage.minutes(0, 8), first))


def fails_slowly(stage: Stage) -> Event:
    failure = stage.random.choice(("OperationalError", "HTTP 503"))
    return stage.phases((stage.minutes(11, 15), RouteState(stage.mild().delay, 0.99, failure)))._replace(
        clues=(failure,)
    )


def relapses(stage: Stage) -> Event:
    state = stage.severe()
    return stage.phases((stage.minutes(6, 9), state), (stage.minutes(2, 5), RouteState()), (stage.minutes(6, 9), state))


def blocks_the_loop(stage: Stage) -> Event:
    state = RouteState(stage.random.uniform(0.25, 0.45) * MINUTE / stage.route.calls_per_minute, blocks=True)
    return stage.phases((stage.minutes(12, 16), state))._replace(
        route="", clues=(f"{stage.service.name}.py:20", "loop")
    )


def fails_until_the_night(stage: Stage) -> Event:
    """The clients leave gradually, and no call follows the last failure."""
    length = stage.minutes(7, 10)

    def apply(state: ServiceState, age: int) -> None:
        state.routes[stage.route.path].failure_rate = 1.0
        state.load *= min(1, max(0, 1 - (age - length) / (10 * MINUTE)))

    return stage.event(length + 92 * MINUTE, apply, is_fault=True, route=stage.route.path)


def crashes_at_boot(stage: Stage, services: Sequence[str] = ()) -> Event:
    """After a lull, or not, a deploy crashes. The supervisor may give up after three attempts."""
    lull, length = stage.random.choice((0, 26 * MINUTE)), stage.minutes(12, 16)
    attempts = [STEP * (2**number) for number in range(stage.random.choice((3, 6)))]

    def apply(state: ServiceState, age: int) -> None:
        state.load *= max(0, 1 - age / (10 * MINUTE)) if age < lull else 1
        state.is_stopping |= age == lull
        state.release += (age > lull) + (age > lull + length)
        state.is_running &= not lull < age <= lull + length
        state.death = _BOOT_CRASH if age - lull in attempts else ()

    names = tuple(services) or (stage.service.key,)
    return stage.event(lull + length, apply, is_fault=True, services=names, clues=("settings.py:3", *names))


def crash_together(stage: Stage) -> Event:
    return crashes_at_boot(stage, stage.neighbours)


def host_is_lost(stage: Stage) -> Event:
    length = stage.minutes(10, 14)

    def apply(state: ServiceState, age: int) -> None:
        state.is_running &= age >= length

    return stage.event(length, apply, is_fault=True, services=stage.neighbours, clues=stage.neighbours)


def leaks(stage: Stage) -> Event:
    """The kernel kills the worker at its cgroup's limit, or a watchdog does."""
    life, limit_mib = stage.minutes(3, 9), stage.random.choice((0, 400))

    def apply(state: ServiceState, age: int) -> None:
        state.limit_mib = limit_mib
        if age < 4 * life:
            state.leaked_mib = 320 * (age % life) / life
            if (age + STEP) % life == 0:
                state.death = _IDLE, added("out of memory" if limit_mib else "signal SIGKILL")

    return stage.event(4 * life, apply, is_fault=True, clues=("memory",))


def deploy(stage: Stage) -> Event:
    def apply(state: ServiceState, age: int) -> None:
        state.is_stopping |= age == 0
        state.release += 10 * (age > 0)

    return stage.event(STEP, apply)


def burst(stage: Stage) -> Event:
    return stage.phases((stage.minutes(0.5, 2), stage.severe()), is_fault=False)


def quiet_night(stage: Stage) -> Event:
    """The clients leave gradually. The service idles, is scaled to zero, or is frozen by its platform."""
    dusk, length, fate = 10 * MINUTE, stage.minutes(18, 25), stage.random.choice(("idle", "stopped", "frozen"))

    def apply(state: ServiceState, age: int) -> None:
        state.load *= max(0, 1 - age / dusk) if age < length else 1
        state.is_on_demand = fate == "frozen"
        state.is_stopping |= age == dusk and fate == "stopped"
        state.is_running &= fate == "idle" or not dusk < age < length

    return stage.event(length, apply)


EventFactory = Callable[[Stage], Event]
ROUTE_FAULTS: tuple[EventFactory, ...] = (breaks, worsens, fails_slowly, relapses)
FAULTS = (*ROUTE_FAULTS, blocks_the_loop, fails_until_the_night, crashes_at_boot, crash_together, host_is_lost, leaks)


def generate(seed: int, faults: Sequence[EventFactory] = FAULTS) -> History:
    """Return a history. Consecutive seeds go through all faults."""
    random = Random(seed)

    def service(name: str, host: str, callee: tuple[str, str] | None = None) -> Service:
        routes = (Route(path, random.uniform(15, 60), random.uniform(0.02, 0.12)) for path in ("/list", "/item"))
        return Service(name, host, (next(routes)._replace(callee=callee), *routes))

    stock, search = service("stock", "web-1"), service("search", "web-1")
    blog, gateway = service("blog", "web-2"), service("gateway", "edge", ("stock", "/list"))
    fault = faults[seed % len(faults)]
    # The gateway's calls would go on at night, and would overload a blocked loop.
    target = search if fault in (fails_until_the_night, blocks_the_loop) else random.choice((stock, search))
    staging = target._replace(host="test", is_staging=True)

    def staged(factory: EventFactory, where: Service, route: int = 0, delay: int = 0) -> Event:
        start = BASELINE + delay + STEP * random.randrange(24)
        stage = Stage(random, where, (stock.key, search.key), where.routes[route], start)
        return factory(stage)._replace(name=factory.__name__)

    def events() -> Iterator[Event]:
        yield staged(fault, target)
        if fault in ROUTE_FAULTS and random.random() < 0.5:
            status = RouteState(0, 1.0, "HTTP 500")
            yield staged(lambda stage: stage.phases((stage.minutes(10, 20), status)), target, 1, 6 * MINUTE)
        yield staged(random.choice((breaks, burst, quiet_night, quiet_night)), blog)
        yield staged(deploy, random.choice((gateway, blog)), delay=random.choice((0, 10 * MINUTE)))
        if random.random() < 0.4:
            yield staged(random.choice((breaks, crashes_at_boot)), staging)._replace(is_fault=False, clues=())

    chosen = tuple(events())
    services = stock, search, blog, gateway, *[staging] * any(staging.key in event.services for event in chosen)
    stopped = BASELINE + STEP * random.randrange(120)
    pause = range(stopped, stopped + random.choice((0, 30, 180)))
    return History(seed, services, chosen, max(event.end for event in chosen) + 15 * MINUTE, pause)
