"""Runs the health checks of all components in parallel, with a timeout."""

import threading
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

#: A check that takes this long counts as slow. Normally each takes milliseconds.
SLOW_SECONDS = 0.5
#: Timeout of a check.
WAIT_SECONDS = 3.0


class Health(StrEnum):
    """The health of a component, from best to worst."""

    OK = "ok"
    CHANGING = "changing"  #: starting or stopping normally
    SLOW = "slow"
    DOWN = "down"


_ORDER = list(Health)


@dataclass(frozen=True, slots=True)
class Component:
    """A component and the result of its health check."""

    name: str
    kind: str
    health: Health
    latency_ms: float | None  #: None if the check was not timed
    detail: str


@dataclass(frozen=True, slots=True)
class ComponentCheck:
    """The health check of one component. ``ask`` returns a short status text, or raises if the component is down."""

    name: str
    kind: str
    ask: Callable[[], str]
    is_timed: bool = True

    @property
    def key(self) -> tuple[str, str]:
        """Uniquely identifies the check."""
        return self.kind, self.name


@dataclass(slots=True)
class _Round:
    check: ComponentCheck
    began: float
    result: Component | None = None
    done: threading.Event = field(default_factory=threading.Event)


class HealthChecks:
    """Runs each health check in its own thread.

    A check that hangs is not started again, so a hung check blocks only one thread.
    """

    def __init__(
        self,
        checks: Sequence[ComponentCheck],
        clock_seconds: Callable[[], float],
        wait_seconds: float = WAIT_SECONDS,
        is_young: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create the checker.

        While ``is_young`` returns True, a component that has never responded counts as starting, not as down.
        """
        self._checks = checks
        self._clock_seconds = clock_seconds
        self._wait_seconds = wait_seconds
        self._is_young = is_young
        self._have_responded: set[tuple[str, str]] = set()
        self._lock = threading.Lock()
        self._running: dict[tuple[str, str], _Round] = {}

    def components(self, more: Sequence[ComponentCheck] = ()) -> list[Component]:
        """Run the checks and return their results in order.

        ``more`` contains additional checks for components that are not always present.
        """
        rounds = [self._begin(check) for check in (*self._checks, *more)]
        deadline = self._clock_seconds() + self._wait_seconds
        return [self._end(check_round, deadline) for check_round in rounds]

    def _begin(self, check: ComponentCheck) -> _Round:
        with self._lock:
            running = self._running.get(check.key)
            if running is not None:
                return running
            made = self._running[check.key] = _Round(check, self._clock_seconds())
        threading.Thread(target=self._run_check, args=(made,), name=f"health-{check.name}", daemon=True).start()
        return made

    def _run_check(self, check_round: _Round) -> None:
        check = check_round.check
        try:
            detail, is_up = check.ask(), True
        except Exception as error:  # any error means that the component is down
            detail, is_up = _error_message(error), False
        if is_up:
            self._have_responded.add(check.key)
            took_seconds = self._clock_seconds() - check_round.began if check.is_timed else 0.0
            health = Health.SLOW if took_seconds >= SLOW_SECONDS else Health.OK
            latency_ms = took_seconds * 1000 if check.is_timed else None
            check_round.result = Component(check.name, check.kind, health, latency_ms, detail)
        else:
            check_round.result = self._failed_component(check, detail)
        with self._lock:
            del self._running[check.key]
        check_round.done.set()

    def _end(self, check_round: _Round, deadline: float) -> Component:
        check_round.done.wait(max(0.0, deadline - self._clock_seconds()))
        if check_round.result is not None:
            return check_round.result
        waited_seconds = self._clock_seconds() - check_round.began
        return self._failed_component(check_round.check, f"No response for {waited_seconds:.0f} s.")

    def _failed_component(self, check: ComponentCheck, detail: str) -> Component:
        if self._is_young() and check.key not in self._have_responded:
            return Component(check.name, check.kind, Health.CHANGING, None, f"Starting: {detail}")
        return Component(check.name, check.kind, Health.DOWN, None, detail)


def worst(parts: Iterable[Health]) -> Health:
    """Return the worst of the given health values."""
    return max(parts, key=_ORDER.index, default=Health.OK)


def _error_message(error: Exception) -> str:
    text = " ".join(str(error).split())
    return text[:300] or type(error).__name__
