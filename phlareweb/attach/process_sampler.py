"""Samples a process on each tick, taking one stack from every thread that has run since the previous tick."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass, field

from phlareweb.attach.cpu_ledger import CpuLedger
from phlareweb.attach.ptrace import paused
from phlareweb.attach.samples import Frame, Stack
from phlareweb.attach.scheduler import RunState, ThreadCounters, ThreadProbe, ThreadStatus, run_state
from phlareweb.attach.stack_reader import StackReader, SymbolCache, UnsupportedPythonError, open_stack_reader

#: The frame that represents a library's native threads. If a Python call is waiting for those threads, the frame is
#: placed under that call.
NATIVE_THREADS = Frame("(native threads)")
#: A thread that is blocked in one of these modules waits for another Python thread, not for a library.
_SYNCHRONIZATION = ("/threading.py", "/queue.py", "/concurrent/futures/thread.py", "/multiprocessing/pool.py")
#: A process without a readable Python interpreter is checked again after this many ticks, because the process may still
#: be starting or may call exec.
_RETRY_TICKS = 10
_FULL_SCAN_TICKS = 100
#: A call that was already blocked for more than this many ticks when native threads began to work is not considered the
#: cause of that work.
_CALL_TICKS = 20
_RUNNING = (RunState.ON_CPU, RunState.DISPLACED)


@dataclass(slots=True, eq=False)
class _Thread:
    probe: ThreadProbe
    counters: ThreadCounters = field(default_factory=ThreadCounters)
    status: ThreadStatus | None = None
    state: RunState = RunState.BLOCKED
    active_tick: int = -1  #: the latest tick at which it had run
    call: Stack = ()  #: the stack at which the thread may be waiting for native threads or working with them
    last_sample: Stack = ()


class ProcessSampler:
    """The sampler of one process."""

    def __init__(self, pid: int, ledger: CpuLedger, blocking_lines: set[Frame], symbols: SymbolCache) -> None:
        """Create the sampler of one process.

        ``blocking_lines`` collects the source lines at which threads were seen blocked. Forked processes share this
        set.
        """
        self._pid, self._ledger, self._blocking_lines, self._symbols = pid, ledger, blocking_lines, symbols
        self._threads: dict[int, _Thread] = {}
        self._reader: StackReader | None = None
        self._tick = self._retry_tick = 0
        self._native_start_tick = self._native_tick = 0  #: the first and the latest tick of native threads' work

    def close(self) -> None:
        """Close all files, and record in the CPU ledger that the threads have ended."""
        for tid in list(self._threads):
            self._remove(tid)
        self._ledger.end(self)
        if self._reader is not None:
            self._reader.close()

    def skip_past_time(self) -> None:
        """Discard the CPU time that the process has used so far. Raises OSError if the process has ended."""
        self._update_threads()
        for thread in self._threads.values():
            with suppress(OSError):
                thread.counters = thread.probe.counters()

    def children(self) -> list[int]:
        """Return the child processes of the threads that have just run.

        On the first tick, and periodically afterwards, the children of idle threads are included too. That is necessary
        because an idle thread may have forked before the sampler started, or may have adopted an orphaned process.
        """
        found = []
        for thread in self._threads.values():
            if thread.active_tick >= self._tick - 1 or self._tick % _FULL_SCAN_TICKS == 1:
                with suppress(OSError):
                    found += thread.probe.children()
        return found

    def sample(self, switch_ms: float | None) -> None:
        """Sample the threads for one tick. Raises OSError if the process has exited.

        ``switch_ms`` is the time at which the sampler's own thread was scheduled onto its core for this tick.
        """
        self._tick += 1
        self._update_threads()
        states: dict[int, int] | None = None
        native: list[RunState] = []
        for tid, thread in self._threads.items():
            with suppress(OSError):  # the thread has just ended, or its stack changed during the read
                if thread.probe.counters() == thread.counters:
                    continue
                states = self._thread_states() if states is None else states
                used_ns = self._observe(thread, switch_ms)
                if (thread_state := self._find_state(tid, thread, states)) or not states:
                    self._ledger.charge(thread, used_ns)
                    self._sample_python(tid, thread, thread_state)
                else:
                    self._ledger.charge(self, used_ns)
                    native.append(thread.state)
        self._sample_native(native)

    def _update_threads(self) -> None:
        tids = set(map(int, os.listdir(f"/proc/{self._pid}/task")))
        for tid in self._threads.keys() - tids:
            self._remove(tid)
        for tid in tids - self._threads.keys():
            with suppress(OSError):
                self._threads[tid] = _Thread(ThreadProbe(self._pid, tid))

    def _remove(self, tid: int) -> None:
        thread = self._threads.pop(tid)
        thread.probe.close()
        self._ledger.end(thread)

    def _observe(self, thread: _Thread, switch_ms: float | None) -> int:
        """Update the state of a thread; return the CPU time that it has used since the previous update."""
        status, counters = thread.probe.status(), thread.probe.counters()
        used_ns = max(counters.cpu_ns - thread.counters.cpu_ns, 0)
        thread.state = run_state(counters, status, thread.status)
        if thread.state in (RunState.PREEMPTED, RunState.RUNNABLE) and thread.probe.left_core_at(switch_ms):
            thread.state = RunState.DISPLACED
        thread.counters, thread.status, thread.active_tick = counters, status, self._tick
        return used_ns

    def _thread_states(self) -> dict[int, int]:
        if self._reader is None and self._tick >= self._retry_tick:
            self._retry_tick = self._tick + _RETRY_TICKS
            with suppress(OSError, UnsupportedPythonError):
                self._reader = open_stack_reader(self._pid, self._symbols)
        if self._reader is None:
            return {}
        try:
            return self._reader.thread_states()
        except OSError:  # after exec, the file refers to the memory of the previous program
            self._reader.close()
            self._reader, self._retry_tick = None, 0
            return {}

    def _find_state(self, tid: int, thread: _Thread, states: dict[int, int]) -> int:
        """Return the address of the thread's ``PyThreadState``, or 0 if the thread has no Python state."""
        if thread.status is not None and thread.status.inner_tid in states:
            return states[thread.status.inner_tid]
        # After a fork, the state of the only thread may still have the thread id from the parent. That state is the
        # oldest in the list.
        return next(reversed(states.values()), 0) if tid == self._pid else 0

    def _sample_python(self, tid: int, thread: _Thread, thread_state: int) -> None:
        call, thread.call = thread.call, ()
        if self._reader is None or not thread_state:
            return
        if thread.state is RunState.ON_CPU:
            with paused(tid):
                frames, counters = self._reader.raw_frames(thread_state), thread.probe.counters()
        else:
            frames, counters = self._reader.raw_frames(thread_state), thread.probe.counters()
        # If the thread has had another timeslice, the observed state is stale: a running thread may have gone to sleep,
        # or a sleeping thread may have woken.
        if counters.timeslices != thread.counters.timeslices or not (stack := self._reader.resolve(frames)):
            return
        if thread.state is RunState.BLOCKED:
            self._blocking_lines.add(stack[-1])
            if not stack[-1].file.endswith(_SYNCHRONIZATION) and thread.probe.waits_on_futex():
                thread.call = stack
        elif thread.state is RunState.RUNNABLE and stack[-1] in self._blocking_lines:
            thread.call = call if call == stack else ()  # the thread has woken but is still inside that call
        else:
            self._ledger.sample(thread, stack, thread.state in _RUNNING)
            # The caller of a BLAS routine does not block. It does part of the work itself, and stays at the same stack
            # for many ticks.
            thread.call, thread.last_sample = stack if stack == thread.last_sample else (), stack

    def _sample_native(self, states: list[RunState]) -> None:
        """Sample all native threads as a group, and attribute their time to the Python call that started their work."""
        if not (active := [state for state in states if state in (*_RUNNING, RunState.PREEMPTED)]):
            return
        if self._tick - self._native_tick > _CALL_TICKS:
            self._native_start_tick = self._tick
        self._native_tick, earliest = self._tick, self._native_start_tick - _CALL_TICKS
        callers = [thread for thread in self._threads.values() if thread.call and thread.active_tick >= earliest]
        caller = max(callers, key=lambda thread: (thread.state is RunState.BLOCKED, thread.active_tick), default=None)
        for state in active:
            self._ledger.sample(self, (*(caller.call if caller else ()), NATIVE_THREADS), state in _RUNNING)
