"""What the kernel's scheduler reports about a thread of another process."""

from __future__ import annotations

import ctypes
import os
import re
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum, auto
from typing import NamedTuple

_STATE, _INNER_TID = re.compile(rb"\nState:\t(.)"), re.compile(rb"\nNSpid:.*\t(\d+)")
_SWITCHES = re.compile(rb"\nvoluntary_ctxt_switches:\t(\d+)\nnonvoluntary_ctxt_switches:\t(\d+)")
_EXEC_START = re.compile(rb"\nse\.exec_start *: *([\d.]+)")
_FUTEX_SYSCALLS = {"x86_64": b"202", "aarch64": b"98"}
_SCHED_SETATTR_SYSCALLS = {"x86_64": 314, "aarch64": 274}
_SCHED_ATTR = struct.Struct("=II8xi4xQ16x")  # size, policy, nice, timeslice
_MIN_SLICE_NS = 100_000
_CPU_CLOCK_SCHED = 2
#: If the last context switches of two threads are closer than this, one thread replaced the other on the same core.
_SWITCH_MS = 0.1


class RunState(Enum):
    """A thread's scheduling state, which determines whether its stack counts as using the CPU."""

    ON_CPU = auto()
    DISPLACED = auto()  #: was running until the sampler took its core for this tick
    PREEMPTED = auto()  #: lost its core earlier, in the middle of its work
    RUNNABLE = auto()  #: waits for a core; either preempted, or woken and still inside the call in which it slept
    BLOCKED = auto()


class ThreadCounters(NamedTuple):
    """The scheduler's counters of one thread since it started."""

    cpu_ns: int = 0
    timeslices: int = 0  #: how often it got a core


class ThreadStatus(NamedTuple):
    """The scheduler statistics that are more expensive to read."""

    is_runnable: bool
    inner_tid: int  #: its id in its own PID namespace
    voluntary_switches: int
    involuntary_switches: int


def run_state(counters: ThreadCounters, status: ThreadStatus, previous: ThreadStatus | None) -> RunState:
    """Return a thread's scheduling state.

    ``/proc`` shows every runnable thread as running. The scheduler's counters reveal whether the thread is really on a
    core.
    """
    if not status.is_runnable:
        return RunState.BLOCKED
    if counters.timeslices > status.voluntary_switches + status.involuntary_switches:
        return RunState.ON_CPU  # the thread was scheduled in one more time than it was scheduled out
    if previous is not None and previous.voluntary_switches == status.voluntary_switches:
        return RunState.PREEMPTED
    return RunState.RUNNABLE


class ThreadProbe:
    """Reads the ``/proc`` files of one thread. Raises OSError once the thread has ended."""

    def __init__(self, pid: int, tid: int) -> None:
        self._folder = f"/proc/{pid}/task/{tid}"
        # stays open, because it is read on every tick
        self._schedstat = os.open(f"{self._folder}/schedstat", os.O_RDONLY)

    def close(self) -> None:
        """Close the open file."""
        os.close(self._schedstat)

    def counters(self) -> ThreadCounters:
        """Return the counters. The CPU time of a running thread lags by up to one scheduler tick."""
        cpu_ns, _, timeslices = os.pread(self._schedstat, 128, 0).split()
        return ThreadCounters(int(cpu_ns), int(timeslices))

    def status(self) -> ThreadStatus:
        """Return the state and the numbers of context switches."""
        text = _read(f"{self._folder}/status")
        state, inner_tid, switches = _STATE.search(text), _INNER_TID.search(text), _SWITCHES.search(text)
        if state is None or inner_tid is None or switches is None:
            raise ProcessLookupError(self._folder)
        return ThreadStatus(state[1] == b"R", int(inner_tid[1]), int(switches[1]), int(switches[2]))

    def left_core_at(self, switch_ms: float | None) -> bool:
        """Return whether this thread left its core at ``switch_ms``.

        ``switch_ms`` should be the result of :func:`last_switch_ms` for the sampler's own thread. If the times match,
        the probed thread was running until the sampler took over its core.
        """
        own_ms = None if switch_ms is None else last_switch_ms(self._folder)
        return switch_ms is not None and own_ms is not None and abs(switch_ms - own_ms) < _SWITCH_MS

    def waits_on_futex(self) -> bool:
        """Return whether the thread is blocked on a lock or a condition, rather than in a sleep or in I/O."""
        return _read(f"{self._folder}/syscall").partition(b" ")[0] == _FUTEX_SYSCALLS.get(os.uname().machine)

    def children(self) -> list[int]:
        """Return the processes that this thread has started."""
        return [int(pid) for pid in _read(f"{self._folder}/children").split()]


def last_switch_ms(folder: str = "/proc/thread-self") -> float | None:
    """Return when a thread was last switched onto or off a core, or None if the kernel does not report this.

    The time is on that core's clock.
    """
    with suppress(FileNotFoundError):
        if found := _EXEC_START.search(_read(f"{folder}/sched")):
            return float(found[1])
    return None


@contextmanager
def prompt_wakeups() -> Iterator[None]:
    """Give the calling thread real-time scheduling at the lowest priority.

    If that is not permitted, shorten its timeslice. Either setting lets the sampler wake up on time. With normal
    scheduling on a busy machine, the sampler tends to get a core only when the profiled program pauses.
    """
    policy, parameters = os.sched_getscheduler(0), os.sched_getparam(0)
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    except OSError:
        if (number := _SCHED_SETATTR_SYSCALLS.get(os.uname().machine)) is not None:  # has an effect since Linux 6.12
            attributes = _SCHED_ATTR.pack(_SCHED_ATTR.size, policy, os.nice(0), _MIN_SLICE_NS)
            ctypes.CDLL(None).syscall(number, 0, ctypes.create_string_buffer(attributes), 0)
    try:
        yield
    finally:
        with suppress(OSError):
            os.sched_setscheduler(0, policy, parameters)


def _read(path: str) -> bytes:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return b"".join(iter(lambda: os.read(descriptor, 4096), b""))
    finally:
        os.close(descriptor)


def has_scheduler_statistics() -> bool:
    """Return whether this kernel has everything that :class:`ThreadProbe` reads. Sandboxes such as gVisor do not."""
    with suppress(OSError, ValueError):
        probe = ThreadProbe(os.getpid(), os.getpid())
        try:
            probe.status()
            probe.children()
            return probe.counters().timeslices > 0
        finally:
            probe.close()
    return False


def process_cpu_ns(pid: int) -> int:
    """Return the CPU time of a process, including its threads that have ended. Raises OSError."""
    return time.clock_gettime_ns(~pid << 3 | _CPU_CLOCK_SCHED)  # the id that clock_getcpuclockid(3) computes
