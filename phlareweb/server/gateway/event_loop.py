"""An event loop that resumes a request's coroutine directly on the thread that completed the awaited operation.

Granian does its I/O in Rust and delivers all events to Python on one dedicated thread. A standard loop would forward
each event to the loop's own thread. That adds three thread switches per request, which cost 0.3 ms of CPU time on an
unsaturated server. Request coroutines therefore bypass the loop's thread, which only handles signals and timers.

As a consequence, a request coroutine must be thread-safe. It may only await Granian's futures and a
:class:`Handover`.

Granian's callback interface would need no loop, but applications reach it only through private attributes. Its
synchronous interface blocks a thread per read, which the gateway exists to avoid.

This loop depends on how Granian schedules callbacks, so run ``test_request_budget.py`` after upgrading Granian.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Generator
from contextvars import Context
from typing import Any

from granian import loops
from granian.constants import Loops

#: Request callbacks are scheduled with a context. Granian's shutdown callback, which must run on the loop's thread, has
#: no context.
REQUEST_CONTEXT = Context()


class InlineEventLoop(asyncio.SelectorEventLoop):
    """An event loop that runs a request's tasks and callbacks immediately, on the thread that schedules them."""

    def __init__(self) -> None:
        super().__init__()
        self._owner = threading.get_ident()

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        """Schedule the callback normally if called on the loop's thread. On any other thread, run it immediately."""
        if threading.get_ident() == self._owner:
            return super().call_soon(callback, *args, context=context)
        return callback(*args)

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        """Run the callback immediately if it belongs to a request. Otherwise schedule it on the loop's thread."""
        if context is None:
            return super().call_soon_threadsafe(callback, *args)
        return callback(*args)

    def create_task(self, coro: Any, **options: Any) -> Any:
        """Create an ordinary task if called on the loop's thread. On any other thread, start the coroutine
        immediately.
        """
        if threading.get_ident() == self._owner:
            return super().create_task(coro, **options)
        task = _InlineTask(coro)
        task.resume()
        return task


class Handover:
    """``await`` passes the rest of a request's coroutine to ``schedule``, which may run it later, on any thread."""

    __slots__ = ("_schedule",)

    def __init__(self, schedule: Callable[[Callable[[], None]], None]) -> None:
        self._schedule = schedule

    def __await__(self) -> Generator[Handover]:
        yield self

    def add_done_callback(self, resume: Callable[[], None], context: Context) -> None:
        self._schedule(resume)


class _InlineTask:
    """Drives a coroutine from the callbacks of the futures that it awaits."""

    __slots__ = ("_coroutine",)

    def __init__(self, coroutine: Coroutine[Any, None, None]) -> None:
        self._coroutine = coroutine

    def add_done_callback(self, forget: Callable[[_InlineTask], None]) -> None:
        """Let Granian drop its reference at once. The future that the task awaits keeps it alive."""
        forget(self)

    def resume(self, future: asyncio.Future[Any] | None = None) -> None:
        try:
            if future is not None and future.cancelled():
                awaited = self._coroutine.throw(asyncio.CancelledError())
            else:
                awaited = self._coroutine.send(None)
        except StopIteration:
            return
        awaited.add_done_callback(self.resume, context=REQUEST_CONTEXT)


@loops.register(Loops.auto)
def _build_loop() -> asyncio.AbstractEventLoop:
    """Return a worker's event loop."""
    loop = InlineEventLoop()
    asyncio.set_event_loop(loop)
    return loop
