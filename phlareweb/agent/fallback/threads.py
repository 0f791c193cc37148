"""Samples the CPU time and the wall time of the program's threads."""

from __future__ import annotations

import sys
import threading
import time
from _thread import get_native_id
from collections import deque
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial
from types import FrameType

from phlareweb.agent import schemas
from phlareweb.agent.calls import now_ns
from phlareweb.agent.delivery.profiles import Frame, Samples, Stack
from phlareweb.agent.extension import IS_FREE_THREADED
from phlareweb.agent.fallback.calls import WorkLabels, work_labels
from phlareweb.agent.fallback.cpu_ledger import Account, CpuLedger, Evidence
from phlareweb.agent.fallback.frames import StackReader
from phlareweb.agent.fallback.links import PythonLinks
from phlareweb.agent.fallback.tasks import TaskSampler
from phlareweb.agent.fallback.wait_channel import is_sleeping
from phlareweb.agent.labels import without_numbers
from phlareweb.agent.names import thread_label
from phlareweb.agent.schemas import SamplesBySchema, add_sample
from phlareweb.agent.stacks import stack_of
from phlareweb.agent.unpatched import unpatched

#: A thread that used less between two rounds has only waited, for example for the GIL.
_MIN_WORK_NS = 100_000
#: A thread that stays at one line and uses this share of the time is working there, without the GIL.
_BUSY_SHARE = 0.97

#: The partial hides the function from mocks and from freezegun.
clock_ns = partial(time.clock_gettime_ns)


@dataclass(slots=True)
class _Thread:
    native_id: int  #: the kernel's id
    ident: int  #: Python's id
    unlabelled: WorkLabels  #: has only the thread's name
    labels: WorkLabels
    booked_ns: int  #: its CPU time so far that is in the ledger
    seen_ns: int  #: its CPU clock in the last round
    #: What the thread itself reports: its CPU clock, its labels from then on, and its stack if the timer has fired.
    events: deque[tuple[int, WorkLabels, Stack]] = field(default_factory=deque)
    visited: Frame | None = None  #: the line of its last CPU sample
    evidence: Evidence = Evidence.UNCLEAR  #: about that visit
    wall: list[int] | None = None  #: the time and the samples at its last stack, as an entry of the wall profile

    @property
    def has_outlived_call(self) -> bool:
        """Whether its call was ended by another thread. One that ends a call itself first reports an event."""
        return self.labels.call is not None and self.labels.call.has_ended and not self.events


class ThreadSampler:
    """The threads of one process. :meth:`sample` and :meth:`drain` must not run concurrently."""

    def __init__(self, period_ns: int, reader: StackReader, tasks: TaskSampler, links: PythonLinks) -> None:
        self._period_ns, self._reader, self._tasks, self._links = period_ns, reader, tasks, links
        self._get_ident = unpatched("_thread", "get_ident")
        self._cpu = CpuLedger()
        self._wall: list[tuple[Stack, WorkLabels, list[int]]] = []
        self._threads: dict[int, _Thread] = {}  #: by the kernel's id
        self._sampled_at_ns = now_ns()
        self._explained_ns = clock_ns(time.CLOCK_PROCESS_CPUTIME_ID)
        for thread in threading.enumerate():
            self._add(thread.native_id or 0, thread.ident or 0, thread_label(thread))
        # In a fork, `threading` may have the id of the parent's thread. Under gevent, it has that of a greenlet.
        self.register("MainThread").ident = self._get_ident()
        self.note_labels()

    def register(self, name: str = "unnamed") -> _Thread:
        """Register the calling thread, unless it is known."""
        native_id = get_native_id()
        return self._threads.get(native_id) or self._add(native_id, self._get_ident(), name)

    def note_labels(self, frame: FrameType | None = None) -> None:
        """Publish the calling thread's labels, which no other thread can read. ``frame`` makes this a CPU sample."""
        thread = self.register()
        labels = work_labels(copy_context(), thread.unlabelled.defaults)
        thread.events.append((clock_ns(time.CLOCK_THREAD_CPUTIME_ID), labels, stack_of(frame) if frame else ()))

    def sample(self, delay_ns: int, timed_thread: int) -> bool:
        """Sample all threads, and return whether one without a timer has worked since the last round.

        ``delay_ns`` is how long the caller has waited for the GIL. ``timed_thread`` takes its own CPU samples.
        """
        elapsed_ns = now_ns() - self._sampled_at_ns
        self._sampled_at_ns += elapsed_ns
        moved = self._moved_threads(elapsed_ns)
        on_core = {native_id for native_id, _, cpu_ns in moved if _cpu_time(native_id) != cpu_ns}
        positions, has_worked = self._reader.read([thread.ident for _, thread, _ in moved]), False
        for native_id, thread, cpu_ns in moved:
            account, labels = self._book(thread, cpu_ns, is_timed=native_id == timed_thread)
            used_ns, position = cpu_ns - thread.seen_ns, positions.get(thread.ident)
            if position:
                position = position._replace(stack=self._links.of_thread(position.stack, native_id, labels.call))
            thread.seen_ns, thread.wall = cpu_ns, [elapsed_ns, 1]
            self._wall.append((position.stack if position else (schemas.NO_PYTHON_FRAME,), labels, thread.wall))
            if position and labels.call:
                labels.call.stack = position.stack
            if position and used_ns >= _MIN_WORK_NS and native_id != timed_thread:
                is_busy = position.stack[0] == thread.visited and used_ns >= _BUSY_SHARE * elapsed_ns
                is_sure = is_busy or not position.can_block
                self._end_visit(thread)
                thread.visited, has_worked = position.stack[0], True
                thread.evidence = Evidence.WORKING if is_sure or native_id in on_core else _evidence(delay_ns, used_ns)
                if not is_sure and thread.evidence is not Evidence.BLOCKED and is_sleeping(native_id):
                    thread.evidence = Evidence.BLOCKED
                # Without a GIL, rounds come at random times, so one that finds work also stands for those that miss it.
                weight_ns = elapsed_ns if IS_FREE_THREADED else used_ns
                self._cpu.add_sample(account, labels, position.stack, weight_ns, is_sure)
        return has_worked

    def exclude(self, cpu_ns: int) -> None:
        """Leave the sampler thread's own CPU time out of the profile."""
        self._explained_ns += cpu_ns

    def drain(self, is_last: bool) -> SamplesBySchema:
        """Return the samples since the last call."""
        process_ns, pending_ns = clock_ns(time.CLOCK_PROCESS_CPUTIME_ID), 0
        for native_id, thread in self._threads.copy().items():
            if is_last:
                self._book(thread, _cpu_time(native_id) or 0, is_timed=False)
            pending_ns += (_cpu_time(native_id) or thread.booked_ns) - thread.booked_ns
            self._end_visit(thread)
            thread.wall = None
        cpu = self._cpu.drain()
        # Native threads, and the end of each thread that has exited.
        if (unexplained_ns := process_ns - pending_ns - self._explained_ns) > self._period_ns:
            add_sample(cpu, ((schemas.NOT_SAMPLED,), ()), unexplained_ns, 0)
            self._explained_ns += unexplained_ns
        wall: Samples = {}
        while self._wall:
            stack, labels, values = self._wall.pop()
            add_sample(wall, (stack, labels.pairs), *values)
        return {schemas.CPU: cpu, schemas.WALL: wall}

    def _add(self, native_id: int, ident: int, name: str) -> _Thread:
        labels, cpu_ns = WorkLabels((("thread", without_numbers(name)),)), _cpu_time(native_id) or 0
        return self._threads.setdefault(native_id, _Thread(native_id, ident, labels, labels, cpu_ns, cpu_ns))

    def _moved_threads(self, elapsed_ns: int) -> list[tuple[int, _Thread, int]]:
        """Return the threads whose stack must be read, with their CPU clocks. Account for all others."""
        moved = []
        for native_id, thread in self._threads.copy().items():
            if (cpu_ns := _cpu_time(native_id)) is None:
                self._book(thread, 0, is_timed=False)
                self._end_visit(thread)
                del self._threads[native_id]
            elif cpu_ns == thread.seen_ns and thread.wall is not None and not thread.has_outlived_call:
                thread.evidence = Evidence.BLOCKED
                thread.wall[0] += elapsed_ns
                thread.wall[1] += 1
            else:
                moved.append((native_id, thread, cpu_ns))
        return moved

    def _book(self, thread: _Thread, cpu_ns: int, is_timed: bool) -> tuple[Account, WorkLabels]:
        """Move a thread's events and CPU time to the ledger. Return its current account and its current labels.

        An event loop changes labels without an event, so all its time goes to one account and is divided by samples.
        """
        of_task = self._tasks.running_labels(thread.native_id, thread.unlabelled)
        for _ in range(len(thread.events)):
            event_ns, labels, stack = thread.events.popleft()
            if stack and (used_ns := self._charge(thread, thread.unlabelled, event_ns)):
                self._cpu.add_sample((thread.native_id, thread.unlabelled), labels, stack, used_ns, is_sure=True)
            elif not (is_timed or of_task):
                self._charge(thread, thread.labels, event_ns)
            thread.labels = labels
        if thread.has_outlived_call:
            thread.labels = thread.labels._replace(call=None)
        account = thread.unlabelled if of_task else thread.labels
        if not is_timed:
            self._charge(thread, account, cpu_ns)
        return (thread.native_id, account), of_task or thread.labels

    def _end_visit(self, thread: _Thread) -> None:
        if thread.visited is not None:
            self._cpu.add_visit(thread.visited, thread.evidence)
            thread.visited = None

    def _charge(self, thread: _Thread, account: WorkLabels, cpu_ns: int) -> int:
        if (used_ns := cpu_ns - thread.booked_ns) <= 0:
            return 0
        self._cpu.add_time((thread.native_id, account), used_ns)
        self._explained_ns += used_ns
        thread.booked_ns = cpu_ns
        return used_ns


def _evidence(delay_ns: int, used_ns: int) -> Evidence:
    """Classify a thread by its CPU time in this round and the sampler's wait for the GIL."""
    interval_ns = sys.getswitchinterval() * 1e9
    if not IS_FREE_THREADED and delay_ns < interval_ns:
        return Evidence.BLOCKED
    # On a crowded machine, the sampler is also late because it waits for a core.
    return Evidence.WORKING if used_ns >= interval_ns / 2 else Evidence.UNCLEAR


def _cpu_time(native_id: int) -> int | None:
    """Return the CPU time of a thread, or None if it is not running."""
    try:
        return clock_ns(~native_id << 3 | 6) if native_id else None
    except OSError:
        return None
