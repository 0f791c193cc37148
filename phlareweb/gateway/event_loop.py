"""An event loop that resumes a request's coroutine on the thread that completed what it awaited.

Granian does its I/O in Rust and hands every event to Python on one thread of its own. A standard loop would pass each
event on to the loop's thread: three more thread switches per request, which cost 0.3 ms of CPU time on a server that is
not saturated. Request coroutines therefore bypass the loop's thread, which is left with signals and timers.

In return, a request coroutine must be thread-safe, and may only await Granian's futures and a
:class:`~phlareweb.gateway.thread_pool.ThreadPool`.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any

from granian import loops
from granian.constants import Loops

#: Callbacks of requests are scheduled with a context; Granian's shutdown callback, which needs the loop, has none.
_REQUEST_CONTEXT = Context()


class InlineEventLoop(asyncio.SelectorEventLoop):
    """Runs the tasks and callbacks that other threads schedule for a request at once, on those threads."""

    def __init__(self) -> None:
        super().__init__()
        self._owner = threading.get_ident()

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        """Run a callback of another thread now; schedule one of the loop's own thread."""
        if threading.get_ident() == self._owner:
            return super().call_soon(callback, *args, context=context)
        return callback(*args)

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        """Run a callback of a request now; schedule any other on the loop's thread."""
        if context is None:
            return super().call_soon_threadsafe(callback, *args)
        return callback(*args)

    def create_task(self, coro: Any, **options: Any) -> Any:
        """Start the coroutine of a request now; one of the loop's own thread becomes an ordinary task."""
        if threading.get_ident() == self._owner:
            return super().create_task(coro, **options)
        task = _InlineTask(coro)
        task.resume()
        return task


class _InlineTask:
    """Drives a coroutine from the callbacks of the futures that it awaits."""

    __slots__ = ("_coroutine",)

    def __init__(self, coroutine: Coroutine[Any, None, None]) -> None:
        self._coroutine = coroutine

    def resume(self, future: asyncio.Future[Any] | None = None) -> None:
        try:
            if future is not None and future.cancelled():
                awaited = self._coroutine.throw(asyncio.CancelledError())
            else:
                awaited = self._coroutine.send(None)
        except StopIteration:
            return
        awaited.add_done_callback(self.resume, context=_REQUEST_CONTEXT)


@loops.register(Loops.auto)
def _build_loop() -> asyncio.AbstractEventLoop:
    """Return the loop of a worker. Registered on import, so that it also applies to workers that are not forked."""
    loop = InlineEventLoop()
    asyncio.set_event_loop(loop)
    return loop
