"""An independent answer to "at which lines did this call wait?". It runs inside the program that is measured.

It samples nothing, and shares no code with the profiler. It records every wait of every task and thread with exact
times, and what ended that wait. From a call's end, it then walks backwards. A wait that another task or thread of the
call has ended leads to that one. Any other wait was itself the cause, and its line gets the time.
"""

from __future__ import annotations

import asyncio
import gc
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import FrameType
from typing import Any, NamedTuple

#: The functions whose lines get time begin with this.
OWN_PREFIX = "step_"
#: The time in which the path was running code, or waiting for the event loop.
RUNNING = "[running]"
NO_LINE = "[libraries]"
#: A compiled function that returns sooner has not blocked its thread.
_MIN_BLOCKING_SECONDS = 0.002
_WRAPPERS = ("async_generator_asend", "async_generator_athrow", "coroutine_wrapper", "anext_awaitable")

_call: ContextVar[object] = ContextVar("reference_call", default=None)


class Position(NamedTuple):
    """A task or thread at one time."""

    actor: Actor
    at: float
    line: str  #: its innermost own line
    call: object


class Wait(NamedTuple):
    start: float
    end: float
    line: str
    waker: Position | None


@dataclass(eq=False)
class Actor:
    """A task or a thread."""

    is_thread: bool
    origin: str = NO_LINE  #: the line that started it, or that has handed it its job
    waits: list[Wait] = field(default_factory=list)
    suspended: tuple[float, str] | None = None  #: since when, and at which line


class _ThreadState(threading.local):
    def __init__(self) -> None:
        self.actor = Actor(is_thread=True)
        self.task: Actor | None = None
        self.is_in_loop = False
        self.cause: Position | None = None  #: of the running callback, if it is no task


_state = _ThreadState()
_tasks: dict[asyncio.Task[Any], Actor] = {}
#: By the id of a lock or queue, what released or filled it last.
_releases: dict[int, Position | None] = {}


def _own_line(frames: Iterator[FrameType]) -> str | None:
    own = (frame for frame in frames if frame.f_code.co_name.startswith(OWN_PREFIX))
    return next((f"{frame.f_code.co_name}:{frame.f_lineno}" for frame in own), None)


def _callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None and frame.f_code is not _run_callback.__code__:
        yield frame
        frame = frame.f_back


def _awaiting(awaited: Any) -> Iterator[FrameType]:
    """Yield the frames of a suspended coroutine, the innermost first."""
    if type(awaited).__name__ in _WRAPPERS:
        yield from _awaiting(gc.get_referents(awaited)[0])
    elif frame := getattr(awaited, "cr_frame", None) or getattr(awaited, "ag_frame", None):
        yield from _awaiting(getattr(awaited, "cr_await", None) or getattr(awaited, "ag_await", None))
        yield frame


def _position() -> Position | None:
    """Return the position of the running task or thread.

    In a callback, return the position that scheduled it. That is None for the callback of a timer or a socket.
    """
    if _state.is_in_loop and _state.task is None:
        return _state.cause
    actor = _state.task or _state.actor
    return Position(actor, time.monotonic(), _own_line(_callers(sys._getframe())) or actor.origin, _call.get())


def _run_callback(cause: Position | None, scheduled: float, callback: Callable[..., object], *arguments: Any) -> None:
    actor, task = None, getattr(callback, "__self__", None)
    if isinstance(task, asyncio.Task) and getattr(callback, "__name__", "task_wakeup") == "task_wakeup":
        actor = _tasks.setdefault(task, Actor(is_thread=False, origin=cause.line if cause else NO_LINE))
        start, line = actor.suspended or (scheduled, actor.origin)
        # A timer calls back in a copy of the task's context, so only a task or thread can tell its call.
        is_of_call = cause is not None and (cause.actor.is_thread or cause.call is _call.get())
        actor.waits.append(Wait(start, time.monotonic(), line, cause if is_of_call else None))
    _state.task, _state.cause = actor, cause
    try:
        callback(*arguments)
    finally:
        _state.task = _state.cause = None
        if actor is not None and isinstance(task, asyncio.Task):
            actor.suspended = time.monotonic(), _own_line(_awaiting(task.get_coro())) or actor.origin


def recording_loop(base: type[asyncio.AbstractEventLoop]) -> asyncio.AbstractEventLoop:
    """Return a loop of asyncio or uvloop that records its wake-ups."""

    class RecordingLoop(base):  # type: ignore[misc, valid-type]
        def call_soon(self, callback: Any, *arguments: Any, context: Any = None) -> Any:
            recorded = _run_callback, _position(), time.monotonic(), callback
            return super().call_soon(*recorded, *arguments, context=context)

        def call_soon_threadsafe(self, callback: Any, *arguments: Any, context: Any = None) -> Any:
            recorded = _run_callback, _position(), time.monotonic(), callback
            return super().call_soon_threadsafe(*recorded, *arguments, context=context)

        def run_forever(self) -> None:
            _state.is_in_loop = True
            try:
                super().run_forever()
            finally:
                _state.is_in_loop = False

    return RecordingLoop()


def _observe_thread(starter: Position | None) -> None:
    """Record the blocking calls of the calling thread, and its releases of locks and queues."""
    began = time.monotonic()

    def on_event(frame: FrameType, event: str, function: Any) -> None:
        nonlocal began
        if event == "c_call":
            began = time.monotonic()
            if function.__name__ in ("release", "put"):
                _releases[id(function.__self__)] = _position()
        elif event == "c_return" and not _state.is_in_loop and time.monotonic() - began > _MIN_BLOCKING_SECONDS:
            waker = _releases.get(id(function.__self__)) if function.__name__ in ("acquire", "get") else None
            waker = waker if waker and waker.at > began else None
            line = _own_line(_callers(frame))
            if waker and not line:
                _state.actor.origin = waker.line
            _state.actor.waits.append(Wait(began, time.monotonic(), line or _state.actor.origin, waker))
            began = time.monotonic()  # a compiled function that has called this one returns next

    if starter is not None:
        _state.actor.origin = starter.line
        _state.actor.waits.append(Wait(starter.at, began, starter.line, starter))
    sys.setprofile(on_event)


def _observing_releases(function: Callable[..., Any]) -> Callable[..., Any]:
    """Observe an event loop's thread only while it may wake another. Observing all its calls would saturate it."""

    def observed(*arguments: Any, **keywords: Any) -> Any:
        if sys.getprofile() is not None:
            return function(*arguments, **keywords)
        _observe_thread(None)
        try:
            return function(*arguments, **keywords)
        finally:
            sys.setprofile(None)

    return observed


def observe_threads() -> None:
    """Observe the threads that start from now on, and how the calling thread wakes them."""
    start = threading.Thread.start

    def start_observed(thread: threading.Thread) -> None:
        starter, run = _position(), thread.run

        def run_observed() -> None:
            _observe_thread(starter)
            run()

        vars(thread)["run"] = run_observed
        start(thread)

    threading.Thread.start = start_observed  # type: ignore[method-assign, assignment]
    threading.Condition.notify = _observing_releases(threading.Condition.notify)  # type: ignore[method-assign]
    ThreadPoolExecutor.submit = _observing_releases(ThreadPoolExecutor.submit)  # type: ignore[method-assign]
    gc.disable()  # collections of the records would pause the program


@contextmanager
def measured(seconds: Counter[str]) -> Iterator[Callable[[], None]]:
    """Add the block's time by line to ``seconds``. If the call ends in another task, that calls the function."""
    began, ends = time.monotonic(), []
    token = _call.set(object())
    try:
        yield lambda: ends.append(_position())
    finally:
        _call.reset(token)
    end = ends[0] if ends else _position()
    assert end is not None
    actor, now = end.actor, end.at
    while now > began:
        wait = next((wait for wait in reversed(actor.waits) if wait.end <= now), None)
        if wait is None or wait.end <= began:
            seconds[RUNNING] += now - began
            break
        seconds[RUNNING] += now - wait.end
        if wait.waker is None:
            seconds[wait.line] += wait.end - max(wait.start, began)
            now = wait.start
        else:
            seconds[RUNNING] += wait.end - max(wait.waker.at, began)
            actor, now = wait.waker.actor, wait.waker.at
