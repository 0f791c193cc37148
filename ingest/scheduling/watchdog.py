"""Stops the requests that exceed their budget of CPU time or memory, whatever code they run.

A thread measures the threads of the running requests at short intervals (:mod:`ingest.scheduling.thread_usage`). A
request that must stop raises :class:`RequestStoppedError` at its next safe point
(:mod:`ingest.scheduling.safe_points`). A short request is never measured, and pays only for an entry in a dictionary.

A process per request could be limited by the kernel, and killed in native code too. But it would need its own copy of
the caches, connections and kernels, and work that moves there must first be stopped in its thread anyway.
"""

import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from types import FrameType
from typing import Final

import structlog

from ingest.scheduling.safe_points import Instrumentation, is_compiling, is_safe_point
from ingest.scheduling.thread_usage import (
    ThreadUsage,
    attribute_memory,
    can_measure_threads,
    read_usage,
    resident_bytes,
)
from ingest.scheduling.watch import CostBudget, RequestStoppedError, Watch, decide_pauses, decide_stops

log = structlog.get_logger(__name__)

#: The interval between measurements. A thread can fill about 50 MiB of new memory in this time.
_INTERVAL_SECONDS: Final = 0.025
#: Usual requests end before this age, and are never measured.
_MEASURED_AGE_SECONDS: Final = 0.01
#: The interval while no request is that old. Each wakeup takes the GIL from a request.
_QUIET_INTERVAL_SECONDS: Final = 0.05
#: The pause after a failed measurement, as when the process is out of memory or file descriptors.
_RETRY_SECONDS: Final = 1.0
_NO_USAGE: Final = ThreadUsage(0.0, 0)


class _WatchedThread:
    """A thread while it works for one request."""

    usage: ThreadUsage | None = None  #: at the last measurement
    #: Whether it must look for a safe point. That is slow, so it does so once per measurement.
    is_signalled = False
    is_paused = False

    def __init__(self, watchdog: Watchdog, watch: Watch) -> None:
        self.watchdog = watchdog
        self.watch = watch
        self.started_seconds = time.monotonic()


_current: ContextVar[_WatchedThread | None] = ContextVar("watched_thread", default=None)


class Watchdog:
    """The watchdog of one process. Thread-safe. Its thread starts with the first request, and so after any fork."""

    def __init__(self, max_growth_bytes: int) -> None:
        """All running requests together may add ``max_growth_bytes`` to the memory of the process."""
        self.max_growth_bytes = max_growth_bytes
        self._threads: dict[int, _WatchedThread] = {}  #: by Python's thread id, in order of age
        self._instrumentation = Instrumentation(self._on_event)
        self._is_asleep = can_measure_threads()  # otherwise no request ever wakes it
        self._has_had_request = False
        self._wakeup = threading.Event()
        self._never_started = threading.Lock()

    def run[T](self, watch: Watch, work: Callable[[], T]) -> T:
        """Call ``work`` and charge its cost to ``watch``. Raises RequestStoppedError.

        Within another call on the same thread, the outer request is neither charged nor stopped meanwhile.
        """
        ident, thread = threading.get_ident(), _WatchedThread(self, watch)
        outer = self._threads.get(ident)
        self._threads[ident] = thread
        token = _current.set(thread)
        try:
            self._has_had_request = True
            if self._is_asleep:
                self._wake()
            return work()
        finally:
            _current.reset(token)
            if outer is None:
                del self._threads[ident]
            else:
                outer.usage = None
                self._threads[ident] = outer

    def _wake(self) -> None:
        self._is_asleep = False
        if self._never_started.acquire(blocking=False):
            threading.Thread(target=self._keep_watch, name="watchdog", daemon=True).start()
        self._wakeup.set()

    def _keep_watch(self) -> None:
        earlier_bytes: int | None = None
        while True:
            self._has_had_request = False
            time.sleep(_QUIET_INTERVAL_SECONDS if earlier_bytes is None else _INTERVAL_SECONDS)
            latest_seconds = time.monotonic() - _MEASURED_AGE_SECONDS
            threads = {
                ident: one for ident, one in self._threads.copy().items() if one.started_seconds < latest_seconds
            }
            if threads:
                try:
                    earlier_bytes = self._check(threads, earlier_bytes)
                except Exception as error:  # without this thread, a paused request would never continue
                    log.error("watchdog_failed", error=repr(error))
                    time.sleep(_RETRY_SECONDS)
            else:
                earlier_bytes = None
                self._instrumentation.clear()
                if not self._has_had_request:
                    self._sleep_until_request()

    def _sleep_until_request(self) -> None:
        self._wakeup.clear()
        self._is_asleep = True
        if not self._threads:  # a request that is running may have missed the flag
            self._wakeup.wait()
        self._is_asleep = False

    def _check(self, threads: dict[int, _WatchedThread], earlier_bytes: int | None) -> int:
        """Measure requests, and signal those that must stop or pause. Returns the resident memory."""
        now_seconds, now_bytes = time.monotonic(), resident_bytes()
        earlier_bytes = earlier_bytes or now_bytes
        native_ids = {one.ident: one.native_id for one in threading.enumerate()}
        frames = sys._current_frames()
        del frames[threading.get_ident()]  # a cycle, which would retain the variables of requests that have ended
        intervals = [_measure(thread, native_ids.get(ident), frames.get(ident)) for ident, thread in threads.items()]
        shares = attribute_memory(now_bytes - earlier_bytes, intervals)
        for thread, interval, share_bytes in zip(threads.values(), intervals, shares, strict=True):
            thread.watch.cpu_seconds += interval.cpu_seconds
            thread.watch.memory_bytes += share_bytes
            if interval.cpu_seconds:
                thread.watch.active_seconds = now_seconds
        watches = list(dict.fromkeys(thread.watch for thread in threads.values()))
        decide_stops(watches, now_bytes, self.max_growth_bytes)
        decide_pauses(watches, now_seconds)
        self._signal(threads, frames)
        return now_bytes

    def _signal(self, threads: dict[int, _WatchedThread], frames: dict[int, FrameType]) -> None:
        is_needed = False
        for ident, thread in threads.items():
            watch = thread.watch
            if (watch.cause or watch.pause) and not watch.is_shielded and not thread.is_paused:
                thread.is_signalled = is_needed = True
                self._instrumentation.add(frames.get(ident))
        if not is_needed:
            self._instrumentation.clear()

    def _on_event(self, *_: object) -> None:
        """Stop or pause the calling thread's request, if it must and this is a safe point."""
        thread = self._threads.get(threading.get_ident())
        if thread is None or not thread.is_signalled:
            return
        thread.is_signalled = False
        watch = thread.watch
        if watch.is_shielded or isinstance(sys.exception(), RequestStoppedError):
            return
        if is_safe_point(sys._getframe(1), Watchdog.run.__code__):
            thread.is_paused = True
            while (pause := watch.pause) is not None:
                pause.wait()
            thread.is_paused = False
            if watch.cause is not None:
                raise RequestStoppedError(watch.cause, watch.budget)


def _measure(thread: _WatchedThread, native_id: int | None, frame: FrameType | None) -> ThreadUsage:
    """Return a thread's CPU time and page faults for its request since the last measurement."""
    earlier = thread.usage
    if native_id is None:  # it has exited
        return _NO_USAGE
    with suppress(OSError):
        thread.usage = usage = read_usage(native_id, earlier)
        if earlier is not None and usage is not earlier and not is_compiling(frame):
            return ThreadUsage(usage.cpu_seconds - earlier.cpu_seconds, usage.page_faults - earlier.page_faults)
    return _NO_USAGE


def shield_request() -> None:
    """Let the current request run to its end. A push calls this before it writes, so it is not stored in part."""
    if (thread := _current.get()) is not None:
        thread.watch.is_shielded = True


def run_for_request[T](work: Callable[[], T]) -> T:
    """Call ``work`` on a helper thread that has a copy of a request's context, within that request's budget."""
    thread = _current.get()
    return work() if thread is None else thread.watchdog.run(thread.watch, work)


def run_within[T](budget: CostBudget, work: Callable[[], T]) -> T:
    """Call ``work`` with a budget of its own, if the current request is watched. Raises RequestStoppedError."""
    thread = _current.get()
    return work() if thread is None else thread.watchdog.run(Watch(budget), work)
