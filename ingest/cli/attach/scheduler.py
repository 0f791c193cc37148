"""What the kernel's scheduler reports about a thread of another process."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from enum import Enum, auto
from typing import NamedTuple

_STATUS = re.compile(
    rb"\nState:\t(.).*\nNSpid:[^\n]*\t(\d+)\n.*\nvoluntary_ctxt_switches:\t(\d+)\nnonvoluntary_ctxt_switches:\t(\d+)",
    re.DOTALL,
)
_FUTEX_SYSCALLS = {"x86_64": b"202", "aarch64": b"98"}
_CPU_CLOCK_SCHED = 2


class RunState(Enum):
    """Whether the stack of a thread is one that uses the CPU."""

    ON_CPU = auto()
    PREEMPTED = auto()  #: lost its core in the middle of its work
    RUNNABLE = auto()  #: waits for a core; either preempted, or woken and still inside the call in which it slept
    BLOCKED = auto()


class ThreadCounters(NamedTuple):
    """The scheduler's counters of one thread since it started."""

    cpu_ns: int = 0
    timeslices: int = 0  #: how often it got a core


class ThreadStatus(NamedTuple):
    """The slower half of what the scheduler reports."""

    is_runnable: bool
    inner_tid: int  #: its id in its own PID namespace
    voluntary_switches: int
    involuntary_switches: int


def run_state(counters: ThreadCounters, status: ThreadStatus, previous: ThreadStatus | None) -> RunState:
    """Classify a thread. ``/proc`` shows every runnable thread as running, but the counters distinguish them."""
    if not status.is_runnable:
        return RunState.BLOCKED
    if counters.timeslices > status.voluntary_switches + status.involuntary_switches:
        return RunState.ON_CPU  # it got a core once more than it left one
    if previous is not None and previous.voluntary_switches == status.voluntary_switches:
        return RunState.PREEMPTED
    return RunState.RUNNABLE


class ThreadProbe:
    """Reads the files of one thread. Raises OSError once the thread has ended."""

    def __init__(self, pid: int, tid: int) -> None:
        self._folder = f"/proc/{pid}/task/{tid}"
        self._schedstat = os.open(f"{self._folder}/schedstat", os.O_RDONLY)  # read at every tick

    def close(self) -> None:
        """Close the open file."""
        os.close(self._schedstat)

    def counters(self) -> ThreadCounters:
        """Return the counters. The CPU time of a running thread lags by up to one scheduler tick."""
        cpu_ns, _, timeslices = os.pread(self._schedstat, 128, 0).split()
        return ThreadCounters(int(cpu_ns), int(timeslices))

    def status(self) -> ThreadStatus:
        """Return the state and the numbers of context switches."""
        if (found := _STATUS.search(self._read("status"))) is None:
            raise ProcessLookupError(self._folder)
        return ThreadStatus(found[1] == b"R", int(found[2]), int(found[3]), int(found[4]))

    def waits_on_futex(self) -> bool:
        """Return whether the thread is blocked on a lock or a condition, rather than in a sleep or in I/O."""
        return self._read("syscall").partition(b" ")[0] == _FUTEX_SYSCALLS.get(os.uname().machine)

    def children(self) -> list[int]:
        """Return the processes that this thread has started."""
        return [int(pid) for pid in self._read("children").split()]

    def _read(self, name: str) -> bytes:
        with open(f"{self._folder}/{name}", "rb", buffering=0) as file:
            return file.readall()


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
