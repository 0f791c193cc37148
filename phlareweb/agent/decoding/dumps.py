"""Assembles the dumps that ``native/dumps.c`` and ``native/tasks.c`` log, and finds the holders of locks.

An asyncio lock does not know its holder, and a hook would slow every acquisition. But ``async with`` leaves the lock
on its frame's stack, so the holder is the task that has it there and is not still entering the block.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from itertools import dropwhile
from typing import Any, NamedTuple

from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.events import SamplerEvent
from phlareweb.agent.decoding.ring import CallSlot
from phlareweb.agent.decoding.symbols import is_profiler_frame
from phlareweb.agent.delivery.dumps import (
    DumpedLock,
    DumpEntry,
    EntryKind,
    EntryState,
    LockHolder,
    LockKind,
    ProcessDump,
)
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.labels import suspended_task_name

# Bits and values of `detail`, as in native/dumps.c and native/tasks.c.
HOLDS_GIL, RUNS_LOOP, IS_IN_CALLBACK = 8, 16, 32
HAS_BLOCK, IS_FROM_PARENT = 1, 2
TASKS_FOLLOW, LACKS_HOLDS = 1, 2
AWAITS_ONE_TASK, AWAITS_TASKS, IS_READY, IS_GREENLET = 1, 2, 3, 4

#: Enough to reach back before a Ctrl-C, although the program takes seconds to clean up.
_MAX_ROUTINE_DUMPS = 16
_STATES = {0: EntryState.UNKNOWN, events.RUNNABLE: EntryState.RUNNING, events.WAITS_FOR_GIL: EntryState.WAITING_FOR_GIL}
_ASYNCIO_LOCKS = {"Lock.acquire": LockKind.ASYNCIO, "Semaphore.acquire": LockKind.SEMAPHORE}
_ASYNCIO_LOCKS_FILE = "/asyncio/locks.py"


class DumpPart(NamedTuple):
    """The events of all threads, or of all tasks."""

    end: SamplerEvent
    items: Sequence[SamplerEvent]


class DumpLog:
    """Retains the latest requested dump of one process, and its recent routine ones."""

    def __init__(self) -> None:
        self._thread_events: list[SamplerEvent] = []
        self._task_events: list[SamplerEvent] = []
        self.threads: DumpPart | None = None  #: of the latest request
        self.tasks: DumpPart | None = None
        self.routine_threads: deque[DumpPart] = deque(maxlen=_MAX_ROUTINE_DUMPS)
        self._routine_tasks: deque[DumpPart] = deque(maxlen=_MAX_ROUTINE_DUMPS)

    @property
    def is_receiving_tasks(self) -> bool:
        """Whether the tasks of a dump have begun to arrive."""
        return bool(self._task_events)

    def add(self, dump_events: Iterable[SamplerEvent]) -> None:
        """Add events in the order of the log. Two threads write them, so those of threads and tasks may alternate."""
        for event in dump_events:
            if event.kind == events.DUMP_THREADS_END:
                part, self._thread_events = DumpPart(event, self._thread_events), []
                if event.reference:
                    self.threads = part
                else:
                    self.routine_threads.append(part)
            elif event.kind == events.DUMP_TASKS_END:
                part, self._task_events = DumpPart(event, self._task_events), []
                if event.reference:
                    self.tasks = part
                else:
                    self._routine_tasks.append(part)
            else:
                (self._task_events if event.kind >= events.DUMP_TASK else self._thread_events).append(event)

    def before_interruption(self, traceback: Stack) -> tuple[DumpPart, DumpPart | None] | None:
        """Return the threads and tasks of the last routine dump, or None if there is none.

        ``traceback`` is that of a KeyboardInterrupt, after its class. The program has released locks since, so a dump
        with a thread at that very line is preferred.
        """
        if not self.routine_threads:
            return None
        raised_at = next((frame for frame in traceback if frame[1]), None)
        matching = (
            part
            for part in reversed(self.routine_threads)
            if any(raised_at in event.stack and event.name == "MainThread" for event in _threads_of(part))
        )
        threads = next(matching, self.routine_threads[-1])
        if not threads.end.detail & TASKS_FOLLOW:
            return threads, None
        is_last = threads is self.routine_threads[-1]
        earlier = (part for part in reversed(self._routine_tasks) if is_last or part.end.value <= threads.end.value)
        return threads, next(earlier, None)


def build_dump(
    threads: DumpPart, tasks: DumpPart | None, definitions: Mapping[int, Any], slots: Sequence[CallSlot]
) -> ProcessDump:
    """Return a dump without its pid and service. ``slots`` has the calls that are running."""
    builder = _DumpBuilder(threads.end.value, definitions, slots)
    builder.add_threads(threads.items)
    if tasks is not None:
        builder.add_tasks(tasks.items)
    builder.add_thread_locks()
    notes = []
    if threads.end.detail & LACKS_HOLDS:
        notes.append("On free-threaded Python, the holders of threading's locks are unknown.")
    if len(builder.entries) < threads.end.weight + (0 if tasks is None else tasks.end.weight):
        notes.append("Some threads or tasks are missing, because the profiler could not record them.")
    return ProcessDump(0, "", threads.end.value, builder.entries, builder.locks, notes)


class _DumpBuilder:
    def __init__(self, taken_ns: int, definitions: Mapping[int, Any], slots: Sequence[CallSlot]) -> None:
        self.entries: list[DumpEntry] = []
        self.locks: list[DumpedLock] = []
        self._taken_ns, self._definitions = taken_ns, definitions
        self._slots = {slot.call: slot for slot in slots}
        self._lock_waits: list[tuple[int, SamplerEvent]] = []  #: each with the index of its thread
        self._by_thread: dict[int, int] = {}
        self._by_context: dict[int, int] = {}  #: of tasks

    def add_threads(self, items: Sequence[SamplerEvent]) -> None:
        for event in items:
            if event.kind == events.DUMP_THREAD:
                self._by_thread[event.thread] = len(self.entries)
                self.entries.append(self._thread(event))
            elif event.kind == events.DUMP_SYSTEM_CALL:
                self.entries[-1] = self.entries[-1]._replace(system_call=event.name)
            elif self.entries[-1].state not in (EntryState.RUNNING, EntryState.WAITING_FOR_GIL):
                self._lock_waits.append((len(self.entries) - 1, event))

    def add_tasks(self, items: Sequence[SamplerEvent]) -> None:
        tasks: list[tuple[SamplerEvent, list[SamplerEvent]]] = []  # each with its `async with` blocks
        for event in items:
            if event.kind == events.DUMP_TASK:
                tasks.append((event, []))
            elif tasks:
                tasks[-1][1].append(event)
        first = len(self.entries)
        by_address = {task.value: index for index, (task, _) in enumerate(tasks, first)}
        # No task has run since its loop last did anything else than wait, or run one callback.
        loops = [entry for entry in self.entries if entry.runs_loop]
        duration_ns = min((_stillness_ns(entry) for entry in loops), default=0)
        blocks: defaultdict[int, list[LockHolder]] = defaultdict(list)
        lock_indexes: dict[tuple[int, LockKind], int] = {}
        for index, (task, entered) in enumerate(tasks, first):
            lock = None
            if (kind := _awaited_lock_kind(task)) is not None:
                lock = lock_indexes.setdefault((task.weight, kind), len(self.locks) + len(lock_indexes))
            for block in _held_blocks(task, entered):
                blocks[block.reference].append(
                    LockHolder(index, block.stack, block_index=block.value, block_count=block.weight)
                )
            self._by_context[task.reference] = index
            self.entries.append(
                DumpEntry(
                    EntryKind.GREENLET if task.detail == IS_GREENLET else EntryKind.TASK,
                    self._task_name(task),
                    task.stack,
                    EntryState.READY if task.detail == IS_READY else EntryState.WAITING,
                    0 if task.detail in (IS_READY, IS_GREENLET) else duration_ns,
                    lock=lock,
                    awaits_tasks=task.detail in (AWAITS_ONE_TASK, AWAITS_TASKS),
                    awaited_task=by_address.get(task.weight) if task.detail == AWAITS_ONE_TASK else None,
                    **self._call_of(task),
                )
            )
        for address, kind in lock_indexes:
            # A task may release a lock inside its block. Then the holder is one of several.
            is_known = kind is LockKind.SEMAPHORE or len(blocks[address]) == 1
            self.locks.append(DumpedLock(kind, blocks[address] if is_known else ()))

    def add_thread_locks(self) -> None:
        lock_indexes: dict[int, int] = {}
        for index, wait in self._lock_waits:
            entry = self.entries[index]._replace(duration_ns=self._taken_ns - wait.value)
            if wait.weight or not _waits_for_signal(entry.stack):
                if wait.reference not in lock_indexes:
                    lock_indexes[wait.reference] = len(self.locks)
                    self.locks.append(DumpedLock(LockKind.THREADING, [self._holder(wait)] if wait.weight else ()))
                entry = entry._replace(lock=lock_indexes[wait.reference])
            self.entries[index] = entry

    def _thread(self, event: SamplerEvent) -> DumpEntry:
        return DumpEntry(
            EntryKind.THREAD,
            event.name,
            _without_hooks(event.stack),
            _STATES.get(event.detail & events.ACTIVITY_BITS, EntryState.WAITING),
            max(self._taken_ns - event.value, 0),
            event.thread,
            holds_gil=bool(event.detail & HOLDS_GIL),
            runs_loop=bool(event.detail & RUNS_LOOP),
            callback_ns=event.weight if event.detail & IS_IN_CALLBACK else None,
            **self._call_of(event),
        )

    def _holder(self, wait: SamplerEvent) -> LockHolder:
        index, stack = self._by_thread.get(wait.thread), _without_hooks(wait.stack)
        task = self._by_context.get(wait.call) if wait.call else None
        # The context may be a new one at the same address, so the task must also be in the code that took the lock.
        functions = {frame[:2] for frame in stack}
        if index is not None and task is not None and any(frame[:2] in functions for frame in self.entries[task].stack):
            if self.entries[index].callback_ns is not None:
                self.entries[task] = self.entries[task]._replace(blocking_thread=index)
            index = task
        has_block, is_from_parent = bool(wait.detail & HAS_BLOCK), bool(wait.detail & IS_FROM_PARENT)
        return LockHolder(index, stack, self._taken_ns - wait.weight, has_block, is_from_parent)

    def _call_of(self, event: SamplerEvent) -> dict[str, Any]:
        if not event.call:
            return {}
        slot = self._slots.get(event.call)
        return {
            "call": self._definitions.get(slot.labels if slot else event.call_labels, ()),
            "call_id": event.call,
            "call_age_ns": max(self._taken_ns - slot.start_ns, 0) if slot else 0,
        }

    def _task_name(self, task: SamplerEvent) -> str:
        """A name may be made from a variable, so this is the part that a profile would show."""
        pairs, is_task_name = self._definitions.get(task.labels & ~events.ENCLOSES_CALL) or ((), False)
        name = suspended_task_name(task.name, dict(pairs).get("task", "") if is_task_name else "") if task.name else ""
        return "" if name in ("Task-_", "Greenlet-_") else name


def _threads_of(part: DumpPart) -> Iterable[SamplerEvent]:
    return (event for event in part.items if event.kind == events.DUMP_THREAD)


def _without_hooks(stack: Stack) -> Stack:
    return tuple(dropwhile(is_profiler_frame, stack))


def _stillness_ns(loop: DumpEntry) -> int:
    if loop.callback_ns is not None:
        return loop.callback_ns
    return loop.duration_ns if loop.state is EntryState.WAITING else 0


def _waits_for_signal(stack: Stack) -> bool:
    """Conditions, events, queues and joins wait on a lock that nothing holds in the usual sense."""
    return bool(stack) and stack[0][1].endswith("/threading.py") and not stack[0][0].endswith("__enter__")


def _awaited_lock_kind(task: SamplerEvent) -> LockKind | None:
    if task.detail or not task.stack or not task.stack[0][1].endswith(_ASYNCIO_LOCKS_FILE):
        return None
    return _ASYNCIO_LOCKS.get(task.stack[0][0])


def _held_blocks(task: SamplerEvent, entered: Sequence[SamplerEvent]) -> Sequence[SamplerEvent]:
    """Return a task's blocks without the one that it is still entering. A condition's wait has released a lock."""
    functions = [name for name, file, _ in task.stack[:3] if file.endswith(_ASYNCIO_LOCKS_FILE)] if entered else []
    if "Condition.wait" in functions:
        return ()
    return entered[:-1] if any(name.endswith(".__aenter__") for name in functions) else entered
