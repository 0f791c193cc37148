"""Histories in which a resource fails, and the program raises, retries or falls back.

Several pairs cause the same uploads: however a proxy or a scheduler fails, no work arrives. A program that handles an
error of the disk, of descriptors or of memory uploads nothing about it, so that reaction has no case.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import NamedTuple

from phlareweb.common.profiles import call_types, process_state
from tests.support.findings.simulated_process import added
from tests.support.histories.player import ChatMessage
from tests.support.histories.recorded_failures import LOCAL_FAILURES, SERVER_FAILURES, SYSTEMS
from tests.support.histories.world import STEP, Event, History, Route, RouteState, Service, ServiceState

MINUTE = 60
WAYS = ("refuses", "hangs", "returns errors", "vanishes")
_TIMEOUT_SECONDS = 2.0
_BASELINE_SECONDS = 30 * MINUTE
_JOB_SECONDS = 2 * MINUTE


class ResourceCase(NamedTuple):
    """``apply`` gets a service's state, the time, a source of randomness, and the share of the work that is lost."""

    apply: Callable[[ServiceState, int, Random, float], None]
    clue: str  #: what the first message must mention
    is_shared: bool = False  #: by two services
    minutes: float = 6  #: within which the message is due
    shares: tuple[float, ...] = (0.5, 1.0)


def _use_server(pair: tuple[str, str], reaction: str, state: ServiceState, _at: int, _: Random, share: float) -> None:
    (exception, reason), tries = SERVER_FAILURES[pair], 3 if reaction == "retries" else 1
    state.routes["/list"] = RouteState(
        failure_rate=share,
        failure=exception,
        reason=reason,
        server=f"{SYSTEMS[pair[0]]} {pair[0]}:1000",
        tries=tries,
        failure_seconds=tries * _TIMEOUT_SECONDS * (pair[1] == "hangs") + 0.1 * (tries - 1),
        fallback="HTTP 200" * (reaction == "falls back"),
    )


def _fail(route: RouteState, state: ServiceState, _at: int, _: Random, share: float) -> None:
    state.routes["/list"] = RouteState(**vars(route) | {"failure_rate": share})


def _lose_requests(state: ServiceState, _at: int, _: Random, share: float) -> None:
    state.load = 1 - share
    state.samples.append((call_types.CALLS, (("method", "GET"), ("route", "/healthz")), (added("call"),), 2))


def _lose_tasks(state: ServiceState, _at: int, random: Random, share: float) -> None:
    state.samples.append((process_state.WORKER_CAPACITY, (("worker_pool", "celery"),), (added("1"),), STEP * 1e9))
    for _ in range(random.randrange(9)):
        state.samples.append((call_types.TASKS_SENT, (), (added("send to mail"),), 1))
        if random.random() >= share:
            state.samples.append((call_types.CALLS, (("queue", "mail"), ("task", "send")), (added("call"),), 1))


def _lose_delayed_tasks(state: ServiceState, at: int, random: Random, share: float) -> None:
    _lose_tasks(state, at, random, share)
    sent = sum(kind is call_types.TASKS_SENT for kind, *_ in state.samples)
    state.samples.append((call_types.TASKS_DELAYED, (), (added("send to mail"),), sent))
    state.samples.append((call_types.TASK_EVENTS, (), (added("send to mail: due in 0 min"),), sent))


def _rename_task(state: ServiceState, at: int, random: Random, share: float) -> None:
    """The workers learn the new name when the fault ends."""
    name = "send" if at < _BASELINE_SECONDS else "deliver"
    for _ in range(random.randrange(9)):
        state.samples.append((call_types.TASKS_SENT, (), (added(f"{name} to mail"),), 1))
        if share:
            state.samples.append((call_types.TASK_EVENTS, (), (added(f"{name} to mail: unknown"),), 1))
        else:
            state.samples.append((call_types.CALLS, (("queue", "mail"), ("task", name)), (added("call"),), 1))


def _lose_runs(state: ServiceState, at: int, _: Random, share: float) -> None:
    if at % _JOB_SECONDS == 0 and not share:
        state.samples.append((call_types.CALLS, (("call_kind", "run"), ("task", "sync.py")), (added("call"),), 1))


def _lose_memory(state: ServiceState, at: int, _: Random, share: float) -> None:
    """The limit is lowered, so the kernel kills each new worker while it starts."""
    if share:
        state.load = 0
        state.death = (("<module>", "/app/orders.py", 3), added("out of memory")) if at % (2 * STEP) else ()


CASES = {
    **{
        f"{' '.join(pair)}, {reaction}": ResourceCase(partial(_use_server, pair, reaction), f"{pair[0]}:1000", True)
        for pair in SERVER_FAILURES
        for reaction in ("raises", "retries", "falls back")
    },
    **{
        " ".join(pair): ResourceCase(
            partial(_fail, RouteState(failure=name, reason=reason)), reason, reason == "ENOSPC"
        )
        for pair, (name, reason) in LOCAL_FAILURES.items()
    },
    # A read, a write to a full pipe and a page fault are all a slow line.
    **dict.fromkeys(
        ("disk hangs", "descriptors hangs", "memory hangs"),
        ResourceCase(partial(_fail, RouteState(failure_seconds=8, fallback="HTTP 200")), "orders.py:20"),
    ),
    "memory vanishes": ResourceCase(_lose_memory, "out of memory", shares=(1.0,)),
    "descriptors refuses": ResourceCase(_lose_requests, "orders gets less", minutes=15, shares=(1.0,)),
    **{f"proxy {way}": ResourceCase(_lose_requests, "gets less", True, minutes=15) for way in WAYS},
    "proxy drops credentials": ResourceCase(partial(_fail, RouteState(fallback="HTTP 403")), "HTTP 403"),
    "broker delivers nothing": ResourceCase(_lose_tasks, "queue mail"),
    "broker delivers no delayed task": ResourceCase(_lose_delayed_tasks, "queue mail"),
    "workers lack a task": ResourceCase(_rename_task, "deliver in the queue mail", shares=(1.0,)),
    # Two runs, and the next check.
    **{f"scheduler {way}": ResourceCase(_lose_runs, "sync.py", True, minutes=5.5, shares=(1.0,)) for way in WAYS},
}


def resource_history(case: ResourceCase, share: float, seed: int) -> History:
    """Return a history whose routes have 10 to 40 calls per minute."""
    random = Random(seed)
    services = tuple(
        Service(name, "web-1", (Route("/list", 10 * 4 ** random.random(), 0.05), Route("/item", 10, 0.03)))
        for name in ("orders", "billing")[: 1 + case.is_shared]
    )
    start = _BASELINE_SECONDS + STEP * random.randrange(8)
    end, names = start + round(case.minutes + 5) * MINUTE, tuple(service.key for service in services)
    usage = Event("", names, 0, 0, lambda state, at: case.apply(state, at, random, share * (start <= at < end)))
    closing_minutes = 40 if case.clue in ("ENOMEM", "out of memory") else 22  # trouble with memory may recur
    return History(
        seed, services, (Event("", (), start, end, usage.apply, True), usage), end + closing_minutes * MINUTE
    )


def resource_violations(case: ResourceCase, history: History, messages: list[ChatMessage]) -> Iterator[str]:
    """One incident names the culprit in time, and is resolved after the fault."""
    fault = history.events[0]
    if not messages:
        yield "no message"
        return
    if not 0 < messages[0].at - fault.start <= case.minutes * MINUTE:
        yield "late"
    if case.clue not in messages[0].text:
        yield "wrong culprit"
    if len({message.labels["phlare_incident"] for message in messages}) > 1:
        yield "several incidents"
    if not messages[-1].text.startswith("Resolved") or messages[-1].at < fault.end:
        yield "not resolved"
