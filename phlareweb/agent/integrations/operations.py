"""Times the methods with which a library sends an SQL query or an outgoing call."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from types import FrameType
from typing import Any, Literal

from phlareweb.agent.calls import now_ns
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import Operation
from phlareweb.agent.wrapping import Scope

#: What a method call counts as, or False if it does not count.
Outcome = Operation | Literal[False]
#: Receives the timing, and the method's result and exception.
Classifier = Callable[["Timing", Any, BaseException | None], Outcome]


class Timing(Scope):
    """One call of a timed method. Operations that run inside it, such as those that feed an upload, are subtracted."""

    __slots__ = (
        "_outer",
        "_start_ns",
        "classify",
        "detail",
        "duration_ns",
        "outcome",
        "profiler",
        "subject",
        "suspended",
    )

    profiler: ProcessProfiler
    #: What the method works on, such as a connection. None once it has ended. ``native/drivers.c`` reads it.
    subject: Any
    classify: Classifier
    detail: Any  #: free for the classifier
    suspended: FrameType | None  #: see ``QueryCounter``
    outcome: str | None  #: likewise; the classifier sets it
    duration_ns: int
    _outer: Timing | None

    def enter(self) -> None:
        self._start_ns = now_ns()
        current_timing.set(self)

    def leave(self, result: Any, error: BaseException | None) -> None:
        self.duration_ns = duration_ns = now_ns() - self._start_ns
        if duration_ns < 0:  # concurrent tasks ran inside it
            duration_ns = 0
        if (operation := self.classify(self, result, error)) is not False:
            self.profiler.count_query(now_ns() - duration_ns, operation, self.suspended, self.outcome)
        if self._outer is None:  # an ended timing stays in the context, where it has the same effect as none
            self.subject = self.detail = self.suspended = None
        else:
            self._outer.exclude(duration_ns)
            self.abort(None)

    def abort(self, error: BaseException | None) -> None:
        self.subject = self.detail = self.suspended = None
        if self._outer is not None and current_timing.get() is self:
            current_timing.set(self._outer)
        self._outer = None

    def exclude(self, duration_ns: int) -> None:
        """Subtract the time of an inner operation, from this one and from those around it."""
        self._start_ns += duration_ns
        if self._outer is not None:
            self._outer.exclude(duration_ns)


current_timing: ContextVar[Timing | None] = ContextVar("phlare_timing", default=None)


def timed(profiler: ProcessProfiler, subject: object, classify: Classifier, detail: object = None) -> Timing | None:
    """Return the scope for a method, or None if an outer method with the same subject is timing it already."""
    if (outer := current_timing.get()) is not None:
        if outer.subject is None:
            outer = None
        elif outer.subject is subject:
            return None
    timing = Timing()  # an `__init__` would double the cost of this function
    timing.profiler, timing.subject, timing.classify = profiler, subject, classify
    timing.detail, timing.suspended, timing._outer = detail, None, outer
    timing.outcome = None
    return timing
