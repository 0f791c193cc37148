"""The pure-Python sampler, for installations without the C extension.

Python runs signal handlers only on the main thread, so only the main thread has a CPU timer. Other threads are sampled
by the flush thread, which usually gets the GIL when those threads block. Such samples are biased, so a thread's CPU
time is attributed only to stacks that were certainly using the CPU. If there is no such stack, the time is reported as
``[not sampled]``.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import ctypes
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from opcode import opmap
from types import FrameType

from phlareweb.agent import schemas
from phlareweb.agent.config import AgentConfig
from phlareweb.agent.delivery.profiles import Samples
from phlareweb.agent.labels import current, with_defaults
from phlareweb.agent.sampler import StackSampler, unpatched
from phlareweb.agent.schemas import SampleKey, SamplesBySchema, add_sample
from phlareweb.agent.spans import current_span, span_labels
from phlareweb.agent.stacks import stack_of

LIMITS = (
    "only the main thread has labels and precise CPU stacks; locks, exceptions, allocations, garbage "
    "collection, event-loop stalls and the callers of native threads are not recorded"
)

#: A thread that is paused at one of these instructions was forced to release the GIL, so it is not blocked.
_PREEMPTED = frozenset(code for name, code in opmap.items() if name == "RESUME" or "JUMP_BACKWARD" in name)
#: A thread that used this share of the time since the last sample is taken to be working at its current stack.
_BUSY_SHARE = 0.8
_SIGEV_THREAD_ID = 4


class _MainThreadTimer:
    """A POSIX timer on the calling thread's CPU clock. Unlike a ``setitimer`` timer, it does not survive ``exec``."""

    def __init__(self, period_ns: int) -> None:
        """Create the timer. Raises OSError on failure."""
        libc = ctypes.CDLL(None, use_errno=True)
        self._libc = libc if hasattr(libc, "timer_create") else ctypes.CDLL("librt.so.1", use_errno=True)
        self._id = ctypes.c_void_p()
        event = (ctypes.c_int * 16)()  # struct sigevent
        first = ctypes.sizeof(ctypes.c_void_p) // ctypes.sizeof(ctypes.c_int)
        event[first : first + 3] = [_signal.SIGURG, _SIGEV_THREAD_ID, threading.get_native_id()]
        if self._libc.timer_create(time.CLOCK_THREAD_CPUTIME_ID, event, ctypes.byref(self._id)) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a CPU timer")
        self._libc.timer_settime(self._id, 0, (ctypes.c_long * 4)(*divmod(period_ns, 10**9) * 2), None)

    def delete(self) -> None:
        self._libc.timer_delete(self._id)


class PythonSampler(StackSampler):
    """Samples CPU and wall time."""

    def __init__(self, config: AgentConfig) -> None:
        super().__init__(config)
        self._sleep = unpatched("time", "sleep")
        self._get_ident = unpatched("_thread", "get_ident")
        self._handler = self._on_timer
        self._sampled_pid = 0  #: 0 when stopped
        self._reset()

    def _reset(self) -> None:
        self._timer: _MainThreadTimer | None = None
        self._wall: Samples = {}
        self._cpu_samples: deque[tuple[SampleKey, int]] = deque()  #: with nanoseconds
        #: Python's id of each thread, by the kernel's id.
        self._idents = {one.native_id: one.ident for one in threading.enumerate() if one.native_id and one.ident}
        self.ensure_thread()
        #: The CPU time of each thread at its last sample.
        self._clocks = {thread: _cpu_time(thread) or 0 for thread in self._idents}
        self._sampled_at_ns = time.monotonic_ns()
        self._explained_ns = time.process_time_ns()
        self._own_ns = 0

    def start(self) -> None:
        super().start()
        self._reset()
        self._sampled_pid = os.getpid()
        if threading.get_native_id() == os.getpid() and _signal.getsignal(_signal.SIGURG) in (0, self._handler):
            with suppress(OSError, ValueError):  # then the main thread is sampled like the others
                _signal.signal(_signal.SIGURG, self._handler)
                _signal.siginterrupt(_signal.SIGURG, False)
                self._timer = _MainThreadTimer(self._cpu_period_ns)

    def ensure_thread(self) -> bool:
        self._idents[threading.get_native_id()] = self._get_ident()
        return self._sampled_pid == os.getpid()

    def prepare_hard_exit(self) -> None:
        _signal.pthread_sigmask(_signal.SIG_BLOCK, [_signal.SIGTERM])

    def wait(self, seconds: float, finish: Callable[[], None]) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end and self._sampled_pid:
            self._sleep(min(self._wall_period_ns / 1e9, seconds))
            self._sample_threads()
        own_ns = time.thread_time_ns()
        self._explained_ns += own_ns - self._own_ns
        self._own_ns = own_ns

    def collect(self, is_last: bool) -> SamplesBySchema:
        if is_last or _signal.getsignal(_signal.SIGURG) is not self._handler:
            timer, self._timer = self._timer, None
            if timer is not None:
                timer.delete()
        if is_last:
            self._sampled_pid = 0
            self._sample_threads()
        cpu: Samples = {}
        while self._cpu_samples:
            key, cpu_ns = self._cpu_samples.popleft()
            add_sample(cpu, key, cpu_ns, 1)
            self._explained_ns += cpu_ns
        # Native threads, and threads that ended between two samples. A small rest is the main thread's next sample.
        if (unexplained_ns := time.process_time_ns() - self._explained_ns) > 2 * self._cpu_period_ns:
            add_sample(cpu, ((schemas.NOT_SAMPLED,), ()), unexplained_ns, 0)
            self._explained_ns += unexplained_ns
        wall, self._wall = self._wall, {}
        return {schemas.CPU: cpu, schemas.WALL: wall}

    def _on_timer(self, _number: int, frame: FrameType | None) -> None:
        with suppress(Exception):
            thread, now_ns = os.getpid(), time.thread_time_ns()
            cpu_ns, self._clocks[thread] = now_ns - self._clocks[thread], now_ns
            if frame is not None and cpu_ns > 0:
                labels = with_defaults(
                    current.get().pairs, (("thread", "MainThread"), *span_labels(current_span.get()))
                )
                self._cpu_samples.append(((stack_of(frame), labels), cpu_ns))

    def _sample_threads(self) -> None:
        now_ns = time.monotonic_ns()
        elapsed_ns, self._sampled_at_ns = now_ns - self._sampled_at_ns, now_ns
        # Read all stacks before anything can release the GIL.
        stacks = {ident: (stack_of(frame), _is_preempted(frame)) for ident, frame in sys._current_frames().items()}
        for thread, ident in list(self._idents.items()):
            if (clock_ns := _cpu_time(thread)) is None:
                for by_thread in (self._idents, self._clocks, self._thread_names):
                    by_thread.pop(thread, None)
            if clock_ns is None or ident not in stacks:
                continue
            stack, is_preempted = stacks[ident]
            labels = (("thread", self._thread_names.get(thread, "unnamed")),)
            add_sample(self._wall, (stack, labels), elapsed_ns, 1)
            if self._timer is not None and thread == os.getpid():
                continue
            cpu_ns, self._clocks[thread] = clock_ns - self._clocks.get(thread, 0), clock_ns
            is_working = is_preempted or cpu_ns >= _BUSY_SHARE * elapsed_ns
            if cpu_ns > 0:
                self._cpu_samples.append(((stack if is_working else (schemas.NOT_SAMPLED,), labels), cpu_ns))


def _is_preempted(frame: FrameType) -> bool:
    return frame.f_code.co_code[frame.f_lasti] in _PREEMPTED


def _cpu_time(thread: int) -> int | None:
    """Return the CPU time of the thread with this kernel thread id, or None if the thread has exited."""
    try:
        return time.clock_gettime_ns(~thread << 3 | 6)
    except OSError:
        return None
