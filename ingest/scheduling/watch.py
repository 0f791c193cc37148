"""The budget and the measured cost of one request, and the decisions that follow from the costs of all requests."""

import threading
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

#: A push that has used this much CPU time is expensive. That is a hundred times the cost of a usual one.
EXPENSIVE_SECONDS: Final = 0.05
#: The expensive pushes of one tenant that compete for the GIL. Its other ones are paused.
MAX_EXPENSIVE_PER_TENANT: Final = 2
#: A push that has used no CPU time for this long is waiting for something, and gives its turn to the next.
_BLOCKED_SECONDS: Final = 0.5
#: A request with less memory is never stopped for the sake of the process.
_SMALL_BYTES: Final = 16 << 20


@dataclass(frozen=True, slots=True)
class CostBudget:
    """What one request may use in its process."""

    cpu_seconds: float
    memory_bytes: int
    cpu_setting: str = ""  #: the name of the setting, for messages


class StopCause(Enum):
    CPU_TIME = auto()
    MEMORY = auto()
    PROCESS_MEMORY = auto()  #: the requests together use too much, and this one the most
    CLIENT_LEFT = auto()


class RequestStoppedError(BaseException):
    """The watchdog has stopped the current request. It is no Exception, so that general handlers let it through."""

    def __init__(self, cause: StopCause, budget: CostBudget) -> None:
        super().__init__(cause.name)
        self.cause = cause
        self.budget = budget


class Watch:
    """One request under the watchdog. The defaults are class attributes, because most requests end unmeasured."""

    cpu_seconds = 0.0
    memory_bytes = 0.0
    #: The least resident memory of the process since the request began; None until it is first measured.
    floor_bytes: int | None = None
    active_seconds = 0.0  #: when it was last seen to use CPU time, or resumed
    is_shielded = False  #: it has begun to write, or is reporting its stop, and must run to its end
    cause: StopCause | None = None  #: why it must stop
    pause: threading.Event | None = None  #: while it must pause, the event that ends the pause

    def __init__(self, budget: CostBudget, paced_tenant: str | None = None) -> None:
        """The expensive requests with the same ``paced_tenant`` take turns."""
        self.budget = budget
        self.paced_tenant = paced_tenant

    def abandon(self) -> None:
        """Note that the client has left. May be called on any thread."""
        self.cause = self.cause or StopCause.CLIENT_LEFT

    def resume(self, now_seconds: float) -> None:
        if (pause := self.pause) is not None:
            self.pause, self.active_seconds = None, now_seconds
            pause.set()


def decide_stops(watches: Sequence[Watch], resident_bytes: int, max_growth_bytes: int) -> None:
    """Set the cause of each request that must stop, and correct the estimates of their memory."""
    growth_bytes = 0
    for watch in watches:
        watch.floor_bytes = resident_bytes if watch.floor_bytes is None else min(watch.floor_bytes, resident_bytes)
        growth_bytes = max(growth_bytes, resident_bytes - watch.floor_bytes)
        # Whatever was attributed to it, a request cannot hold more than the process has gained since it began.
        watch.memory_bytes = min(max(watch.memory_bytes, 0), resident_bytes - watch.floor_bytes)
        if watch.cause is None and watch.cpu_seconds > watch.budget.cpu_seconds:
            watch.cause = StopCause.CPU_TIME
        elif watch.cause is None and watch.memory_bytes > watch.budget.memory_bytes:
            watch.cause = StopCause.MEMORY
    stoppable = [watch for watch in watches if not watch.is_shielded]
    excess_bytes = growth_bytes - max_growth_bytes - sum(watch.memory_bytes for watch in stoppable if watch.cause)
    for watch in sorted(stoppable, key=lambda watch: -watch.memory_bytes):
        if excess_bytes > 0 and watch.cause is None and watch.memory_bytes > _SMALL_BYTES:
            watch.cause = StopCause.PROCESS_MEMORY
            excess_bytes -= watch.memory_bytes


def decide_pauses(watches: Sequence[Watch], now_seconds: float) -> None:
    """Let the oldest expensive pushes of each tenant run, and pause its other ones. ``watches`` are in order of age.

    Every thread that computes makes each other thread wait 5 ms longer for the GIL, many times per request. A push
    that is blocked does not count, so a pause cannot cause a deadlock.
    """
    running: Counter[str] = Counter()
    for watch in watches:
        tenant = watch.paced_tenant
        if tenant is None or watch.is_shielded or watch.cause is not None or watch.cpu_seconds < EXPENSIVE_SECONDS:
            watch.resume(now_seconds)
        elif running[tenant] < MAX_EXPENSIVE_PER_TENANT:
            watch.resume(now_seconds)
            running[tenant] += now_seconds - watch.active_seconds < _BLOCKED_SECONDS
        elif watch.pause is None:
            watch.pause = threading.Event()
