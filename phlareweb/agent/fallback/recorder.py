"""Records a process with one Python thread, which sends finished profiles to the uploader.

The fallback builds its own profiles, instead of writing the extension's events. Those events hold addresses of code
objects and are published with memory barriers, which Python lacks, and the fallback serves builds where neither can be
trusted. It would still need its own timer, threads and tasks, so only its ledger of calls could go, for a second writer
of about that size.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import time
from _random import Random
from _thread import get_native_id
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from os import getpid
from types import FrameType
from typing import TYPE_CHECKING, Any

from phlareweb.agent import schemas
from phlareweb.agent.calls import Call, now_ns
from phlareweb.agent.config import AgentConfig, Clock
from phlareweb.agent.delivery.channel import Channel, report_once
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.extension import IS_FREE_THREADED
from phlareweb.agent.fallback.calls import CallCounter, PythonCall
from phlareweb.agent.fallback.collector_gate import CollectorGate
from phlareweb.agent.fallback.frames import StackReader
from phlareweb.agent.fallback.links import PythonLinks
from phlareweb.agent.fallback.tasks import TaskSampler
from phlareweb.agent.fallback.threads import ThreadSampler, clock_ns
from phlareweb.agent.greenlets import Greenlets
from phlareweb.agent.imports import import_sample
from phlareweb.agent.labels import ActiveLabels, current
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.recorder import Recorder
from phlareweb.agent.schemas import SampleKey, add_sample
from phlareweb.agent.unpatched import unpatched

if TYPE_CHECKING:
    from phlareweb.agent.fallback.timer import MainThreadTimer

LIMITS = (
    "short bursts of CPU time outside the main thread have no stack; locks, exceptions, allocations, garbage "
    "collection, event-loop stalls, single calls and the callers of native threads are not recorded"
)

#: Samples are handed to the uploader this often, which bounds what a fatal signal or exec loses.
_FLUSH_NS = 10**9
_TASK_SAMPLE_NS = 300_000_000
#: Rounds are frequent for this long after a thread without a timer has worked. Otherwise they only sample wall time.
_ACTIVE_NS = 5 * 10**9
_WALL_PERIODS = 5
#: A pause is at least this multiple of a round's CPU time, which bounds the overhead with many threads.
_PAUSE_FACTOR = 25
#: An exit waits at most this long for the sampler thread.
_LOCK_SECONDS = 1.0


class FallbackRecorder(Recorder):
    """Records CPU time, wall time, calls and queries."""

    own_threads = 1

    def __init__(
        self,
        config: AgentConfig,
        channel: Channel,
        loops: RunningLoops,
        greenlets: Greenlets,
        ensure_started: Callable[[], None],
    ) -> None:
        self._config, self._channel, self._loops, self._greenlets = config, channel, loops, greenlets
        self._ensure_started = ensure_started
        self._period_ns = 10**9 // config.sample_rate_hz
        self._gate, self._reader = CollectorGate(), StackReader()
        self._timer: MainThreadTimer | None = None
        self._pid = 0  #: the process that is being recorded, or 0
        self._imports: deque[SampleKey] = deque()
        self.begin_call = self._begin_call

    def start(self) -> None:
        self._channel.open()
        self._tasks = TaskSampler(self._loops, self._greenlets)
        self._calls = CallCounter(self._note_labels)
        links = PythonLinks(self._calls.cached_stack)
        self._threads = ThreadSampler(self._period_ns, self._reader, self._tasks, links)
        self.capture_link, self.run_linked = links.capture, links.run
        self.count_query, self.call_site = self._calls.count_query, self._calls.call_site
        self._loops.restart(self._tasks)
        self._lock, self._stop_request, self._thread_ended = (unpatched("_thread", "allocate_lock")() for _ in range(3))
        self._stop_request.acquire()
        self._thread_ended.acquire()
        self._flushed_ns, self._timed_thread = now_ns(), get_native_id()
        _start_hidden_thread(self._run, self._stop_request, self._thread_ended)
        self._pid = getpid()
        with suppress_own(ImportError, OSError, ValueError):  # then the main thread is sampled like the others
            from phlareweb.agent.fallback import timer as timers  # some builds have no ctypes

            self._timer = self._timer or timers.MainThreadTimer(self._period_ns, self._note_labels)
            self._timer.start()

    def flush(self) -> None:
        self._flush(is_last=False)

    def stop(self) -> None:
        self._stop_recording()
        self._stop_request.release()
        self._thread_ended.acquire(timeout=_LOCK_SECONDS)
        self._flush(is_last=True)

    def add_thread(self, name: str) -> None:
        if self.ensure_thread():
            self._threads.register(name)

    def add_imports(self, modules: Iterable[str], /) -> None:
        if self.ensure_thread() and (sample := import_sample(modules)):
            self._imports.append(sample)

    def ensure_thread(self) -> bool:
        return self._pid == getpid()  # a thread is registered when its labels change

    def prepare_hard_exit(self) -> None:
        _signal.pthread_sigmask(_signal.SIG_BLOCK, [_signal.SIGTERM])

    def set_labels(self, labels: ActiveLabels, /) -> None:
        current.set(labels)
        self._note_labels()

    def _note_labels(self, frame: FrameType | None = None) -> None:
        if self.ensure_thread():
            self._threads.note_labels(frame)

    def _begin_call(self, pairs: LabelPairs) -> Call:
        if not self.ensure_thread():
            self._ensure_started()
        if self._loops.need_discovery:
            self._loops.discover()
        return PythonCall(pairs, self._calls)

    def _stop_recording(self) -> None:
        self._pid, self._calls.is_counting = 0, False
        if self._timer is not None:
            self._timer.stop()

    def _run(self, stop_request: Any, thread_ended: Any) -> None:
        try:
            self._gate.close()
            self._sample_until(stop_request)
        except Exception as error:
            self._stop_recording()
            report_once(f"no longer profiled: {type(error).__name__}: {error}")
        finally:
            self._gate.open()
            thread_ended.release()

    def _sample_until(self, stop_request: Any) -> None:
        random, own_ns, cost_ns = Random().random, 0, 0
        worked_at_ns = tasks_at_ns = now_ns()
        while True:
            is_active = now_ns() - worked_at_ns < _ACTIVE_NS or self._config.clock is Clock.WALL
            # While a thread works, the wait for the GIL makes up the other half of the period.
            periods = _WALL_PERIODS if not is_active else 1 if IS_FREE_THREADED else 0.5
            # Random, so as not to fall into step with a periodic task.
            pause_ns = int(max(periods * self._period_ns, _PAUSE_FACTOR * cost_ns) * (0.5 + random()))
            due_ns = now_ns() + min(pause_ns, _FLUSH_NS)
            if self._gate.wait(partial(stop_request.acquire, True, min(pause_ns, _FLUSH_NS) / 1e9)):
                return
            woke_ns, began_ns = now_ns(), clock_ns(time.CLOCK_THREAD_CPUTIME_ID)
            with self._lock:
                timed_thread = self._timed_thread if self._timer and self._timer.update() else 0
                if self._threads.sample(woke_ns - due_ns, timed_thread):
                    worked_at_ns = woke_ns
                previous_ns, own_ns = own_ns, clock_ns(time.CLOCK_THREAD_CPUTIME_ID)
                self._threads.exclude(own_ns - previous_ns)
            cost_ns += (own_ns - began_ns - cost_ns) // 16  # a moving average
            if woke_ns - tasks_at_ns >= _TASK_SAMPLE_NS * (0.5 + random()):
                self._tasks.sample(woke_ns - tasks_at_ns)
                tasks_at_ns = woke_ns
            if woke_ns - self._flushed_ns >= _FLUSH_NS:
                self.flush()

    def _flush(self, is_last: bool) -> None:
        if self._lock.acquire(timeout=_LOCK_SECONDS):
            try:
                profiles = self._profiles(is_last)  # first, so that no call is both finished and running
                self._channel.submit(profiles, self._calls.running_calls())
            finally:
                self._lock.release()

    def _profiles(self, is_last: bool) -> list[ProcessProfile]:
        start_ns, self._flushed_ns = self._flushed_ns, now_ns()
        collected = self._threads.drain(is_last) | self._calls.drain(is_last)
        cpu, wall = collected.pop(schemas.CPU), collected[schemas.WALL]
        if self._config.clock is Clock.WALL:
            cpu = {key: values.copy() for key, values in wall.items()}
        collected[schemas.CPU._replace(period=self._period_ns)] = cpu
        for key, values in self._tasks.drain().items():
            add_sample(wall, key, *values)
        collected[schemas.IMPORTS] = {self._imports.popleft(): [1] for _ in range(len(self._imports))}
        if self._config.memory:  # the uploader adds the resident memory
            collected |= {schemas.IN_USE: {}, schemas.PEAK: {}}
        return [
            ProcessProfile(schema, start_ns, self._flushed_ns, samples)
            for schema, samples in collected.items()
            if samples or schema.is_gauge
        ]


def _start_hidden_thread(function: Callable[..., None], *arguments: Any) -> None:
    """Start a thread that ``threading`` does not list and that receives none of the program's signals."""
    mask = _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())
    try:
        unpatched("_thread", "start_new_thread")(function, arguments)
    finally:
        _signal.pthread_sigmask(_signal.SIG_SETMASK, mask)
