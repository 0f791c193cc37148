"""Records a process with a Python thread, which sends finished profiles to the uploader."""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import os
from collections.abc import Callable
from contextlib import suppress
from time import monotonic  # bound early, so that the flush thread does not call the program's mock
from typing import Any

from phlareweb.agent import schemas
from phlareweb.agent.calls import Call, now_ns
from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.delivery.channel import Channel, report_once
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.python_calls import CallCounter, PythonCall
from phlareweb.agent.recorder import Recorder
from phlareweb.agent.sampler import StackSampler
from phlareweb.agent.schemas import SamplesBySchema, add_sample
from phlareweb.agent.suspended_tasks import SuspendedTasks
from phlareweb.agent.tasks import TaskNames
from phlareweb.agent.unpatched import unpatched

#: Samples are handed to the uploader this often, which bounds what SIGKILL or exec loses.
_FLUSH_SECONDS = 1.0
_TASK_SAMPLE_SECONDS = 0.5
#: An exit waits at most this long for a flush that is in progress.
_LOCK_SECONDS = 1.0


class PythonRecorder(Recorder):
    """Collects the samples of a :class:`StackSampler` once per second."""

    def __init__(
        self,
        config: AgentConfig,
        channel: Channel,
        sampler: StackSampler,
        loops: RunningLoops,
        tasks: TaskNames,
        ensure_started: Callable[[], None],
    ) -> None:
        self._config, self._channel, self._sampler, self._loops = config, channel, sampler, loops
        self._cpu_schema = schemas.CPU._replace(period=10**9 // config.sample_rate_hz)
        self._tasks = SuspendedTasks(loops, tasks)
        self._ensure_started = ensure_started
        self._run: object | None = None  #: identifies the flush thread; None when not recording
        self.begin_call = self._begin_call

    @property
    def own_threads(self) -> int:  # type: ignore[override]
        return 1 + self._sampler.own_threads

    def start(self) -> None:
        self._channel.open()
        self._calls = CallCounter(self._sampler.enter_call, self._sampler.leave_call)
        self.count_query, self.call_site = self._calls.count_query, self._calls.call_site
        self._lock = _new_lock()
        self._started_ns = self._flushed_ns = now_ns()
        self._gauges_ns = 0
        self._run = object()
        self._tasks.reset()
        self._sampler.start()
        self._loops.restart(self._sampler)
        self._thread_ended = _new_lock()
        self._thread_ended.acquire()
        _start_hidden_thread(self._flush_periodically, self._sampler, self._run)

    def flush(self) -> None:
        self._flush(is_last=False)

    def stop(self) -> None:
        self._flush(is_last=True)
        self._thread_ended.acquire(timeout=_LOCK_SECONDS)

    def add_thread(self, name: str) -> None:
        self._sampler.add_thread(name)

    def ensure_thread(self) -> bool:
        return self._sampler.ensure_thread()

    def prepare_hard_exit(self) -> None:
        self._sampler.prepare_hard_exit()

    def _begin_call(self, pairs: LabelPairs) -> Call:
        if not self._sampler.ensure_thread():
            self._ensure_started()
        if self._loops.need_discovery:
            self._loops.discover()
        return PythonCall(pairs, self._calls)

    def _give_up(self, error: Exception) -> None:
        report_once(f"not profiled: {type(error).__name__}: {error}")
        self._run, self._calls.is_counting = None, False
        with suppress(Exception):
            self._sampler.collect(is_last=True)

    def _flush_periodically(self, sampler: StackSampler, run: object) -> None:
        def finish() -> None:
            self._flush(is_last=True)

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
                    self._flush(is_last=False)
        except Exception as error:
            self._give_up(error)
        finally:
            thread_ended.release()

    def _flush(self, is_last: bool) -> None:
        if not self._lock.acquire(timeout=_LOCK_SECONDS):
            return
        try:
            if self._run is None:
                return
            if is_last:
                self._run, self._calls.is_counting = None, False
            self._channel.submit(self._profiles(self._sampler, is_last))
        except Exception as error:
            self._give_up(error)
        finally:
            self._lock.release()

    def _profiles(self, sampler: StackSampler, is_last: bool) -> list[ProcessProfile]:
        collected = sampler.collect(is_last)
        start_ns, end_ns = self._flushed_ns, now_ns()
        self._flushed_ns = end_ns
        collected.update(self._calls.take(is_last))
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
            if found or schema.is_gauge
        ]


def _memory_gauges(sampler: StackSampler, is_short_program: bool) -> SamplesBySchema:
    """Return the profiles of memory in use and of peak memory.

    A short-lived program has already freed its data when it exits, so its peak is also reported as memory in use.
    """
    peak = sampler.heap.peak(0)
    return {
        schemas.IN_USE: peak if is_short_program else sampler.heap.in_use(0),
        schemas.PEAK: {key: values[:1] for key, values in peak.items()},
    }


def _new_lock() -> Any:
    return unpatched("_thread", "allocate_lock")()


def _start_hidden_thread(function: Callable[..., None], *arguments: Any) -> None:
    """Start a thread that ``threading`` does not list and that receives none of the program's signals."""
    mask = _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())
    try:
        unpatched("_thread", "start_new_thread")(function, arguments)
    finally:
        _signal.pthread_sigmask(_signal.SIG_SETMASK, mask)
