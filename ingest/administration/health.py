"""Checks the parts of the database, all at once, for a bounded time."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

#: From here on an answer counts as slow. Each takes milliseconds where nothing is amiss.
SLOW_SECONDS = 0.5
#: How long an answer is waited for.
WAIT_SECONDS = 3.0


class Health(StrEnum):
    """Health of a part, from best to worst."""

    OK = "ok"
    CHANGING = "changing"  #: it comes or goes, as it should
    SLOW = "slow"
    DOWN = "down"


_ORDER = list(Health)


@dataclass(frozen=True, slots=True)
class Component:
    """One part and its health."""

    name: str
    kind: str
    health: Health
    latency_ms: float | None  #: None: nothing was timed
    detail: str


@dataclass(frozen=True, slots=True)
class ComponentCheck:
    """Check of a part: ``ask`` returns a detail for people, or raises with the reason it is down."""

    name: str
    kind: str
    ask: Callable[[], str]
    is_timed: bool = True

    @property
    def key(self) -> tuple[str, str]:
        """Identity of the check."""
        return self.kind, self.name


@dataclass(slots=True)
class _Round:
    question: ComponentCheck
    began: float
    answer: Component | None = None
    done: threading.Event = field(default_factory=threading.Event)


class HealthChecks:
    """Asks all questions on threads. One that hangs keeps its one thread, however often it is asked meanwhile."""

    def __init__(
        self,
        questions: Sequence[ComponentCheck],
        clock_seconds: Callable[[], float],
        wait_seconds: float = WAIT_SECONDS,
        is_young: Callable[[], bool] = lambda: False,
    ) -> None:
        """While ``is_young`` a part that has never answered is not down: it may be starting."""
        self._questions = questions
        self._clock_seconds = clock_seconds
        self._wait_seconds = wait_seconds
        self._is_young = is_young
        self._have_answered: set[tuple[str, str]] = set()
        self._lock = threading.Lock()
        self._running: dict[tuple[str, str], _Round] = {}

    def components(self, more: Sequence[ComponentCheck] = ()) -> list[Component]:
        """Return the health of each part, in the order of the questions; ``more`` are parts that come and go."""
        rounds = [self._begin(question) for question in (*self._questions, *more)]
        deadline = self._clock_seconds() + self._wait_seconds
        return [self._end(one, deadline) for one in rounds]

    def _begin(self, question: ComponentCheck) -> _Round:
        with self._lock:
            running = self._running.get(question.key)
            if running is not None:
                return running
            made = self._running[question.key] = _Round(question, self._clock_seconds())
        threading.Thread(target=self._ask, args=(made,), name=f"health-{question.name}", daemon=True).start()
        return made

    def _ask(self, one: _Round) -> None:
        question = one.question
        try:
            detail, is_up = question.ask(), True
        except Exception as error:  # whatever it is, it is why the part does not answer
            detail, is_up = _sentence(error), False
        if is_up:
            self._have_answered.add(question.key)
            took_seconds = self._clock_seconds() - one.began if question.is_timed else 0.0
            health = Health.SLOW if took_seconds >= SLOW_SECONDS else Health.OK
            latency_ms = took_seconds * 1000 if question.is_timed else None
            one.answer = Component(question.name, question.kind, health, latency_ms, detail)
        else:
            one.answer = self._without_answer(question, detail)
        with self._lock:
            del self._running[question.key]
        one.done.set()

    def _end(self, one: _Round, deadline: float) -> Component:
        one.done.wait(max(0.0, deadline - self._clock_seconds()))
        if one.answer is not None:
            return one.answer
        waited_seconds = self._clock_seconds() - one.began
        return self._without_answer(one.question, f"No response for {waited_seconds:.0f} s.")

    def _without_answer(self, question: ComponentCheck, detail: str) -> Component:
        if self._is_young() and question.key not in self._have_answered:
            return Component(question.name, question.kind, Health.CHANGING, None, f"Starting: {detail}")
        return Component(question.name, question.kind, Health.DOWN, None, detail)


def worst(parts: Iterable[Health]) -> Health:
    """Return the health of the whole: that of its worst part."""
    return max(parts, key=_ORDER.index, default=Health.OK)


def _sentence(error: Exception) -> str:
    text = " ".join(str(error).split())
    return text[:300] or type(error).__name__
