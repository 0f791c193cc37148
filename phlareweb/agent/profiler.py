"""The life cycle of profiling in one process: start, periodic flush, fork and exit.

Errors never propagate to the profiled program. The first error is reported, and the program continues unprofiled.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import atexit
import os
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from importlib import import_module
from time import monotonic  # bound early, so that the flush thread does not call the program's mock
from typing import Any, NoReturn

from phlareweb.agent import schemas
from phlareweb.agent.calls import CallCounter, LabelSwitch, RunningCall, now_ns
from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.delivery.channel import Channel, report_once
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.fork_warning import add_fork_filter, remove_fork_filter
from phlareweb.agent.heap import read_resident_memory
from phlareweb.agent.import_hooks import ImportHooks
from phlareweb.agent.labels import ActiveLabels, current
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.queries import QueryCounter
from phlareweb.agent.sampler import StackSampler, unpatched
from phlareweb.agent.schemas import SamplesBySchema, add_sample
from phlareweb.agent.tasks import SuspendedTasks

#: Samples are handed to the uploader this often, which bounds what SIGKILL or exec loses.
_FLUSH_SECONDS = 1.0
_TASK_SAMPLE_SECONDS = 0.5
#: An exit waits at most this long for a flush that is in progress.
_LOCK_SECONDS = 1.0


class ProcessProfiler:
    """Profiles this process and its forks. Thread-safe."""

    def __init__(self, config: AgentConfig) -> None:
        """Create the profiler without starting it."""
        self._config = config
        self._channel = Channel(config)
        self._cpu_schema = schemas.CPU._replace(period=10**9 // config.sample_rate_hz)
        self.import_hooks = ImportHooks()
        self._loops = RunningLoops()
        self._tasks = SuspendedTasks(self._loops)
        self.queries = QueryCounter(lambda: None)
        self._calls = CallCounter()
        self._sampler: StackSampler | None = None
        # These three become the sampler's methods, once there is a sampler.
        self._ensure_thread: Callable[[], bool] = lambda: False
        self._enter_call: LabelSwitch = current.set
        self._leave_call: LabelSwitch = current.set
        self._locks: dict[int, Any] = {}
        self._thread_ended: Any = None  #: a lock that the flush thread releases when it ends
        self._attempted_pid = 0  #: the process in which a start was last attempted
        self._run: object | None = None  #: identifies the flush thread; None when not profiling
        self._started_ns = self._flushed_ns = self._gauges_ns = 0
        atexit.register(self._at_exit)  # early, so that it runs last
        self.import_hooks.register("asyncio", self._hook_asyncio)
        self.import_hooks.register("gevent", self._tasks.hook_gevent)

    @property
    def is_running(self) -> bool:
        """Whether this process is being profiled."""
        return self._run is not None and self._attempted_pid == os.getpid()

    @property
    def _lock(self) -> Any:
        """The lock for starting, flushing and stopping.

        A forked child gets a new lock, because an inherited lock that was held at the fork would never be released.
        """
        pid = os.getpid()
        return self._locks.get(pid) or self._locks.setdefault(pid, _new_lock())

    def ensure_started(self) -> None:
        """Start profiling this process and its future forks. Each process attempts to start only once."""
        if (pid := os.getpid()) == self._attempted_pid:
            return
        with self._lock:
            if pid == self._attempted_pid:
                return
            self._attempted_pid, self._run = pid, None
            try:
                self._start()
            except Exception as error:
                self._give_up(error)

    def enter_labels(self, pairs: LabelPairs) -> ActiveLabels:
        """Add labels to the current context, starting the profiler if necessary. Return the labels to restore."""
        if not self._ensure_thread():
            self.ensure_started()
        outer = current.get()
        current.set(outer.extended(pairs))
        return outer

    def begin_call(self, pairs: LabelPairs) -> RunningCall:
        """Label a request or task, starting the profiler if necessary. Pass the result to ``end_call``.

        The first label in ``pairs`` names the route or task. This method runs for every request, so its fast path calls
        no other Python function.
        """
        outer = current.get()
        if not (self._ensure_thread() and (known := self._calls.known.get((outer, pairs)))):
            self.ensure_started()
            self._loops.discover()
            known = self._calls.register(outer, pairs) if self._ensure_thread() else (outer, [])
        start_ns = now_ns()
        self._enter_call(known[0])
        return outer, known[1], start_ns, self._leave_call

    def metered(self, function: Callable[[], Any]) -> Callable[[], Any]:
        """See :meth:`StackSampler.metered`."""
        return self._sampler.metered(function) if self._sampler else function

    def stop(self) -> None:
        """Send the last samples to the uploader.

        A master process that was never sampled still waits for the upload of its workers' samples.
        """
        with suppress(KeyboardInterrupt):
            if self.is_running:
                self._flush(self._channel.close, is_last=True)
            else:
                self._channel.close()

    def pause(self) -> None:
        """Stop sampling and end the profiler's threads, until the next call of :meth:`ensure_started`."""
        if self.is_running:
            self._flush(self._channel.submit, is_last=True)
            self._thread_ended.acquire(timeout=_LOCK_SECONDS)
        self._attempted_pid = 0

    def _hook_asyncio(self, asyncio: Any) -> None:
        self._loops.hook_asyncio(asyncio)
        self._tasks.hook_asyncio(asyncio)

    def _at_exit(self) -> None:
        """Stop the profiler, and let the flush thread end before the interpreter is finalized."""
        was_running = self.is_running
        self.stop()
        if was_running:
            with suppress(KeyboardInterrupt):
                self._thread_ended.acquire(timeout=_LOCK_SECONDS)

    def _start(self) -> None:
        if self._sampler is None:
            self._channel.open()
            self._sampler = _best_sampler(self._config, self.import_hooks)
            self._ensure_thread = self._sampler.ensure_thread
            self._enter_call, self._leave_call = self._sampler.enter_call, self._sampler.leave_call
            self._install_hooks(self._sampler)
        self._calls, self.queries = CallCounter(), QueryCounter(self._sampler.stack_fingerprint)
        self._started_ns = self._flushed_ns = _unix_time_ns()
        self._gauges_ns = 0
        self._run = object()
        self._tasks.reset()
        self._sampler.start()
        self._loops.restart(self._sampler)
        self._thread_ended = _new_lock()
        self._thread_ended.acquire()
        _start_hidden_thread(self._flush_periodically, self._sampler, self._run)

    def _give_up(self, error: Exception) -> None:
        report_once(f"not profiled: {type(error).__name__}: {error}")
        self._run = None
        if self._sampler is not None:
            with suppress(Exception):
                self._sampler.collect(is_last=True)

    def _flush_periodically(self, sampler: StackSampler, run: object) -> None:
        def finish() -> None:
            self._flush(self._channel.submit, is_last=True)

        thread_ended = self._thread_ended
        try:
            due = monotonic() + _FLUSH_SECONDS
            while self._run is run:
                pause = max(0, min(due - monotonic(), _FLUSH_SECONDS))
                if self._tasks.exist:  # at random times, so as not to fall into step with a periodic task
                    pause = min(pause, _TASK_SAMPLE_SECONDS * (0.5 + os.urandom(1)[0] / 256))
                wakes_at = monotonic() + pause
                sampler.wait(pause, finish)
                now = monotonic()
                if self._run is not run:
                    break
                with self._lock:
                    self._tasks.sample()
                if now >= due or now < wakes_at:  # woken early: the event log is filling up
                    due = now + _FLUSH_SECONDS
                    self._flush(self._channel.submit, is_last=False)
        except Exception as error:
            self._give_up(error)
        finally:
            thread_ended.release()

    def _flush(self, deliver: Callable[[list[ProcessProfile]], None], is_last: bool) -> None:
        if not self._lock.acquire(timeout=_LOCK_SECONDS):
            return
        try:
            if self._run is None or self._sampler is None:
                return
            if is_last:
                self._run = None
            deliver(self._profiles(self._sampler, is_last))
        except Exception as error:
            self._give_up(error)
        finally:
            self._lock.release()

    def _profiles(self, sampler: StackSampler, is_last: bool) -> list[ProcessProfile]:
        collected = sampler.collect(is_last)
        start_ns, end_ns = self._flushed_ns, max(_unix_time_ns(), self._flushed_ns)
        self._flushed_ns = end_ns
        collected[schemas.CALLS], collected[schemas.QUERIES] = self._calls.take(), self.queries.take()
        wall = collected.setdefault(schemas.WALL, {})
        if self._config.clock is Clock.WALL:
            collected[schemas.CPU] = {key: values.copy() for key, values in wall.items()}
        for key, values in self._tasks.take().items():
            add_sample(wall, key, *values)
        # A snapshot can be large, and the uploader keeps only the last one of each interval.
        if self._config.memory and (is_last or end_ns - self._gauges_ns >= self._config.upload_seconds * 10**9 // 4):
            self._gauges_ns = end_ns
            is_short = is_last and end_ns - self._started_ns < self._config.upload_seconds * 10**9
            collected.update(_memory_gauges(sampler, is_short))
        return [
            ProcessProfile(self._cpu_schema if schema is schemas.CPU else schema, start_ns, end_ns, found)
            for schema, found in collected.items()
            if found
        ]

    def _install_hooks(self, sampler: StackSampler) -> None:
        os.register_at_fork(after_in_child=self._after_fork)
        if sys.version_info >= (3, 12):
            os.register_at_fork(
                before=lambda: add_fork_filter(1 + sampler.own_threads) if self.is_running else None,
                after_in_child=remove_fork_filter,
            )
        exit_now, set_ident = os._exit, threading.Thread._set_ident  # type: ignore[attr-defined]

        # The children of multiprocessing, Celery and RQ end this way, without running `atexit`.
        @wraps(exit_now)
        def _exit(status: int) -> NoReturn:
            try:
                if self.is_running and isinstance(status, int):
                    sampler.prepare_hard_exit()
                    self.stop()
            finally:
                exit_now(status)

        # Every new thread calls this first. Unlike a wrapper around `run`, it leaves no frame in the thread's stack.
        @wraps(set_ident)
        def _set_ident(thread: threading.Thread) -> None:
            set_ident(thread)
            if self._run is not None:
                with suppress(Exception):
                    sampler.add_thread(thread.name)

        _exit.__module__ = "os"  # pickle looks the function up there; `posix` still has the original
        os._exit = _exit
        threading.Thread._set_ident = _set_ident  # type: ignore[attr-defined]

    def _after_fork(self) -> None:
        # `subprocess` runs these hooks for a `preexec_fn`, just before exec.
        caller = sys._getframe().f_back
        if self._run is not None and (caller is None or caller.f_globals.get("__name__") != "subprocess"):
            self.ensure_started()


def _best_sampler(config: AgentConfig, import_hooks: ImportHooks) -> StackSampler:
    """Return the best available sampler.

    Samplers are imported lazily, because the native sampler needs the C extension and the Python sampler needs
    ``ctypes``.
    """
    try:
        return import_module("phlareweb.agent.native_sampler").NativeSampler(config, import_hooks)
    except ImportError:
        cause = "the profiler's compiled part is missing (reinstall phlareweb with a C compiler and Python's headers)"
    except OSError as error:
        cause = f"the profiler's compiled part cannot be used ({error})"
    fallback = import_module("phlareweb.agent.python_sampler")
    report_once(f"{cause}: {fallback.LIMITS}")
    return fallback.PythonSampler(config)


def _memory_gauges(sampler: StackSampler, is_short_program: bool) -> SamplesBySchema:
    """Return the profiles of memory in use and of peak memory.

    A short-lived program has already freed its data when it exits, so its peak is also reported as memory in use.
    """
    resident = read_resident_memory()
    peak = sampler.heap.peak(resident.peak)
    return {
        schemas.IN_USE: peak if is_short_program else sampler.heap.in_use(resident.current),
        schemas.PEAK: {key: values[:1] for key, values in peak.items()},
    }


def _unix_time_ns() -> int:
    return time.clock_gettime_ns(time.CLOCK_REALTIME)  # test suites often freeze `time.time`


def _new_lock() -> Any:
    return unpatched("_thread", "allocate_lock")()


def _start_hidden_thread(function: Callable[..., None], *arguments: Any) -> None:
    """Start a thread that ``threading`` does not list and that receives none of the program's signals."""
    mask = _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())
    try:
        unpatched("_thread", "start_new_thread")(function, arguments)
    finally:
        _signal.pthread_sigmask(_signal.SIG_SETMASK, mask)
