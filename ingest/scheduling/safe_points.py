"""Makes another thread call a function at its next *safe point*, where an exception cannot damage shared state.

An asynchronous exception (``PyThreadState_SetAsyncExc``) can arrive anywhere: between acquiring a lock and the ``try``
that releases it, or between a command and its reply. This module uses :mod:`sys.monitoring` instead. It instruments
only the functions that the thread is running, and only for as long as needed, so other code is not slowed down.

A safe point is the start of a function, its return, or a jump, such as the end of an iteration. Every endless loop or
recursion passes one. These conditions must also hold:

* The function belongs to a package that computes a request's result, in a module that does not import ``threading``.
  Libraries are never interrupted, and neither are modules that manage shared state.
* No caller is an adapter, which may be in the middle of a conversation with a service, or builds a singleton.
* No caller holds a lock, is cleaning up, imports a module or compiles a kernel.

For the callers, the exception then looks like any other error of a function that they have called.
"""

import ast
import linecache
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from types import CodeType, FrameType
from typing import Final

_INTERRUPTIBLE_PACKAGES: Final = (
    "ingest.api.", "ingest.insights.", "ingest.metrics.", "ingest.profiles.", "ingest.promql.", "ingest.querier.",
    "ingest.storage.", "ingest.text.", "ingest.ui.", "phlareweb.common.",
)  # fmt: skip
_COMPILER_PACKAGE: Final = "numba."
_UNINTERRUPTIBLE_CALLERS: Final = ("ingest.adapters.", "ingest.wiring.", "ring.", _COMPILER_PACKAGE)
_UNINTERRUPTIBLE_FUNCTIONS: Final = frozenset({"<module>", "__enter__", "__exit__", "__del__", "close"})
#: The ids of :mod:`sys.monitoring`, beginning with those that debuggers, coverage tools and our profiler do not use.
_TOOL_IDS: Final = (3, 5, 2, 4, 1, 0)
_EVENTS: Final = (sys.monitoring.events.PY_START, sys.monitoring.events.PY_RETURN, sys.monitoring.events.JUMP)


class Instrumentation:
    """Calls a function, on whichever thread runs the instrumented code. Only one thread may use this object."""

    def __init__(self, on_event: Callable[..., None]) -> None:
        self._on_event = on_event
        self._tool_id: int | None = None
        self._codes: dict[int, CodeType] = {}  #: by identity, because equal code objects are instrumented separately

    def add(self, frame: FrameType | None) -> None:
        """Instrument the interruptible functions of a stack."""
        for caller in _stack(frame):
            code = caller.f_code
            if id(code) not in self._codes and _is_interruptible(caller):
                self._codes[id(code)] = code
                sys.monitoring.set_local_events(self._claim_tool_id(), code, sum(_EVENTS))

    def clear(self) -> None:
        if self._tool_id is not None:
            while self._codes:
                sys.monitoring.set_local_events(self._tool_id, self._codes.popitem()[1], 0)
            sys.monitoring.free_tool_id(self._tool_id)
            self._tool_id = None

    def _claim_tool_id(self) -> int:
        if self._tool_id is None:
            tool_id = next(tool_id for tool_id in _TOOL_IDS if sys.monitoring.get_tool(tool_id) is None)
            sys.monitoring.use_tool_id(tool_id, "phlareweb request budgets")
            for event in _EVENTS:
                sys.monitoring.register_callback(tool_id, event, self._on_event)
            self._tool_id = tool_id
        return self._tool_id


def uninterrupted[**P](work: Callable[P, None], *arguments: P.args, **keywords: P.kwargs) -> None:
    """Call ``work``, which then has no safe points."""
    work(*arguments, **keywords)


def is_safe_point(frame: FrameType, outermost: CodeType) -> bool:
    """Return whether an instrumented function may raise an exception. The callers of ``outermost`` expect one."""
    for caller in _stack(frame):
        code = caller.f_code
        if code is outermost:
            return True
        if (
            code is uninterrupted.__code__
            or code.co_name in _UNINTERRUPTIBLE_FUNCTIONS
            or _module_name(caller).startswith(_UNINTERRUPTIBLE_CALLERS)
            or caller.f_lineno in _protected_lines(code.co_filename)
        ):
            return False
    return False


def is_compiling(frame: FrameType | None) -> bool:
    """Return whether a stack is compiling or loading a kernel, which a process does once for all requests."""
    return any(_module_name(caller).startswith(_COMPILER_PACKAGE) for caller in _stack(frame))


def _is_interruptible(frame: FrameType) -> bool:
    return _module_name(frame).startswith(_INTERRUPTIBLE_PACKAGES) and "threading" not in frame.f_globals


def _module_name(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


@cache
def _protected_lines(path: str) -> frozenset[int]:
    """Return the lines of a source file that are in a ``finally`` block, or may run under a lock.

    A lock exists before its ``with`` statement, as in ``with self._lock``, whereas other context managers are the
    result of a call.
    """
    blocks: list[list[ast.stmt]] = []
    with suppress(SyntaxError):  # the file has been replaced since it was imported
        for node in ast.walk(ast.parse("".join(linecache.getlines(path)))):
            if isinstance(node, ast.With) and not all(isinstance(item.context_expr, ast.Call) for item in node.items):
                blocks.append(node.body)
            elif isinstance(node, ast.Try | ast.TryStar) and node.finalbody:
                blocks.append(node.finalbody)
    return frozenset(line for block in blocks for line in range(block[0].lineno, (block[-1].end_lineno or 0) + 1))
