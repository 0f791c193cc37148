"""Times the methods with which a library sends an SQL query or an outgoing call."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextvars import ContextVar
from functools import wraps
from typing import Any, Literal, NamedTuple

from phlareweb.agent.calls import now_ns
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import Operation

#: These modules call a driver on behalf of their own caller.
_WRAPPERS = ("ddtrace.", "newrelic.", "opentelemetry.", "sentry_sdk.", "wrapt.", "psycopg2.extras")


class Invocation(NamedTuple):
    """A method call that has just ended."""

    arguments: tuple[Any, ...]  #: beginning with ``self``
    keywords: dict[str, Any]
    result: Any
    error: BaseException | None
    duration_ns: int


#: Returns what an invocation counts as, or False if it does not count.
Classifier = Callable[[Invocation], Operation | Literal[False]]


def report_uncounted(error: Exception) -> None:
    """Report that a hook has failed. The error's message could contain the program's data."""
    if not isinstance(error, RecursionError):  # the report would raise it again
        report_once(f"some SQL queries or outgoing calls are not counted: {type(error).__name__}")


class OperationTimer:
    """Wraps methods. If one of them calls another, only the outer one counts."""

    def __init__(
        self,
        profiler: ProcessProfiler,
        is_timing: ContextVar[bool] | None = None,
        ignored_callers: tuple[str, ...] = (),
    ) -> None:
        """``is_timing`` is None if the methods never call each other. ``ignored_callers`` are prefixes of modules."""
        self._profiler, self._is_timing, self._ignored_callers = profiler, is_timing, ignored_callers
        self._set_timing: Callable[[bool], object] = bool if is_timing is None else is_timing.set

    def is_ignored(self) -> bool:
        """Return whether the hook that calls this method must not count."""
        if self._is_timing is not None and self._is_timing.get():
            return True
        caller = sys._getframe(1).f_back if self._ignored_callers else None
        while caller is not None:
            if not (module := str(caller.f_globals.get("__name__"))).startswith(_WRAPPERS):
                return module.startswith(self._ignored_callers)
            caller = caller.f_back
        return False

    def wrap(self, owner: Any, name: str, classify: Classifier) -> None:
        """Time a method of a class."""
        original, profiler, set_timing = getattr(owner, name), self._profiler, self._set_timing

        @wraps(original)
        def timed(*arguments: Any, **keywords: Any) -> Any:
            if self.is_ignored():
                return original(*arguments, **keywords)
            set_timing(True)
            result, start_ns = None, now_ns()
            try:
                return (result := original(*arguments, **keywords))
            except BaseException:
                result = _RAISED
                raise
            finally:
                set_timing(False)
                if counted := _classified(classify, start_ns, arguments, keywords, result):
                    profiler.count_query(*counted)

        setattr(owner, name, timed)

    def wrap_async(self, owner: Any, name: str, classify: Classifier) -> None:
        """Time a coroutine method of a class."""
        setattr(owner, name, self.timed_async(getattr(owner, name), classify))

    def timed_async(self, original: Callable[..., Any], classify: Classifier) -> Callable[..., Any]:
        """Return a coroutine function that times ``original``."""
        profiler, set_timing = self._profiler, self._set_timing

        @wraps(original)
        async def timed(*arguments: Any, **keywords: Any) -> Any:
            if self.is_ignored():
                return await original(*arguments, **keywords)
            set_timing(True)
            result, start_ns = None, now_ns()
            try:
                return (result := await original(*arguments, **keywords))
            except BaseException:
                result = _RAISED
                raise
            finally:
                set_timing(False)
                if counted := _classified(classify, start_ns, arguments, keywords, result):
                    profiler.count_query(*counted)

        return timed


#: Stands for the exception. In a variable of the wrapper, the exception and its traceback would form a cycle.
_RAISED: Any = object()


def _classified(
    classify: Classifier, start_ns: int, arguments: tuple[Any, ...], keywords: dict[str, Any], result: Any
) -> tuple[int, Operation] | None:
    """Return the arguments of ``count_query``. The start is moved so that classifying adds nothing to the duration."""
    duration_ns = now_ns() - start_ns
    result, failure = (None, sys.exception()) if result is _RAISED else (result, None)
    try:
        operation = classify(Invocation(arguments, keywords, result, failure, duration_ns))
    except Exception as error:
        report_uncounted(error)
        return None
    return None if operation is False else (now_ns() - duration_ns, operation)
