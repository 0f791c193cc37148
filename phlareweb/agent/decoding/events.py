"""Splits the event log of the C extension into intervals of about one second."""

from __future__ import annotations

import marshal
import re
import struct
from collections import OrderedDict
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple

from phlareweb.agent.decoding.symbols import CodeInfo, HashedStack, SymbolTable, is_profiler_frame
from phlareweb.agent.delivery.profiles import Samples, Stack
from phlareweb.agent.spans import NO_SPAN

# The values of `enum event_kind` in native/log.h. Times are nanoseconds.
RESET = 0  #: all function ids are invalid from here on
TEXT = 1  #: payload: characters of `value` bytes each, or bytes if that is 0
NAME = 2  #: as TEXT; the name of the next thread, task or exception class
#: Follows its name, file and line table as texts. value: id; count: first line; detail: co_flags; reference: template
FUNCTION = 3
DEFINITION = 4  #: reference: id; payload: the value, in marshal's format
SITE = 5  #: a stack that issues queries or awaits a greenlet; reference: id
#: A call has ended. value: duration; count: as METER; reference: the duration of nested calls; payload: its failure;
#: detail: the call was inherited through a fork; labels: its status
CALL = 6
#: value: duration; count: the definitions of the outcome and the statement; reference: the awaiting and issuing sites
QUERY = 7
METER = 8  #: count: CPU time that the thread used while its meter ran for the call
INTERVAL = 9  #: value: the monotonic time at which one interval ends and the next begins
THREAD_NAME = 10
CPU_TIME = 11  #: value: CPU time outside meters; detail: the thread has ended. Thread 0 stands for unknown threads.
SHRINK = 12  #: reference: the block; value: its new size, 0 if it was freed; count: its old size
WALL_AGAIN = 13  #: as WALL, with the stack and labels of the thread's previous WALL
IMPORTS = 14  #: payload: a sample of `schemas.IMPORTS`, in marshal's format
#: The preceding WALL or TASK is on a path of the call. value: the sample's number; reference: that of the sample before
#: it on the path; detail: the bits from IS_MAIN_THREAD on. Of a TASK, thread: see `PathStep.blocker`;
#: count: `PathStep.polled_after`
PATH_STEP = 15
PATH_END = 16  #: precedes the end of the call; reference: the number of the last sample on its critical path
# The rest are samples. Their payload is a stack.
CPU = 17  #: count: the time that it represents; reference: the call of the meter; detail: the garbage collector ran
CALLER = 18  #: precedes NATIVE; value: time since the thread last ran; detail: its `CallerState`
NATIVE = 19  #: a CPU sample of a thread without Python code; value: CALLER events that belong to it; count: as CPU
#: value: time; count: samples; reference: identifies the sampling cycle; detail: the bit WAITS_FOR_TASKS and, above it
#: for a thread in a call, its `enum thread_activity`
WALL = 20
TASK = 21  #: as WALL, of a suspended task; detail: the bits WAITS_FOR_TASKS and HAS_BUSY_THREAD
STALL = 22  #: value: time blocked since the last one; reference: identifies the callback; detail: its `StallCause`
ALLOCATION = 23  #: value: bytes; count: objects; reference: the block, or 0 if it is not tracked
LOCK_WAIT = 24  #: value: time; count: waits
LOCK_HOLD = 25  #: as LOCK_WAIT; count: releases
EXCEPTION = 26  #: count: exceptions
CRASH = 27  #: the thread has received a fatal signal
#: reference: its context; value: when it last ran; count: the time in its loop's running callback; detail: its
#: `enum thread_activity` and the bits of `dumps.py`
DUMP_THREAD = 28
DUMP_SYSTEM_CALL = 29  #: follows its thread; payload: the text of `/proc/<pid>/task/<tid>/syscall`
#: Follows the thread that waits for it. reference: the lock; value: when the wait began. If the holder is known, count:
#: when it took the lock; thread: its id, or 0 if it has ended; call: its context; stack: where it took the lock
DUMP_LOCK = 30
DUMP_THREADS_END = 31  #: reference: the request, or 0; value: when the dump began; count: the number of threads
#: reference: its context; value: its address; count: the task that it awaits, or else its innermost frame's `self`
DUMP_TASK = 32
#: Follows its task. reference: the manager; stack: the frame; value: its index among the `count` blocks of that frame
DUMP_ASYNC_WITH = 33
DUMP_TASKS_END = 34  #: as DUMP_THREADS_END

#: `struct event`. Calls and queries are frequent, so they stay plain tuples of these fields.
HEADER = struct.Struct("=BBHIIIQIIqqQ")
Header = tuple[int, ...]
KIND, HAS_SPAN, DETAIL, SIZE, THREAD, LABELS, CALL_ID, CALL_LABELS, OUTER_LABELS, VALUE, COUNT, REFERENCE = range(12)

#: Consecutive calls, queries and meters without a payload. They are most of a log, and are unpacked in batches.
_COUNTED_RUN = re.compile(rb"(?s)(?:[%c%c%c]...\0{4}.{%d}){1,1000}" % (CALL, QUERY, METER, HEADER.size - 8))

#: Of `enum thread_activity` in native/interpreter.h.
RUNNABLE, WAITS_FOR_GIL, ACTIVITY_BITS = 1, 2, 7
WAITS_FOR_TASKS = 1
#: A thread was in the task's call, and did not just wait for its tasks. In a run: the task has yet to start.
HAS_BUSY_THREAD = 2
IS_MAIN_THREAD, CONTINUES_WAIT, IS_BETWEEN_CALLBACKS = 1, 2, 4
#: In place of a call's id, for the path of a program that may be a run.
RUN_ID = (1 << 64) - 1
#: In place of a sample's number, at the start of a path.
NO_SAMPLE = 0
#: A bit of the field LABELS: the call began inside that block.
ENCLOSES_CALL = 1 << 31

#: The extension starts a new table after half as many sites. A running coroutine may still refer to the previous one.
_MAX_SITES = 2 * 8192
_NO_STACK = HashedStack()


class SamplerEvent(NamedTuple):
    """An event with its stack. The meaning of most numbers depends on its kind."""

    kind: int
    has_span: int
    detail: int
    size: int
    thread: int
    labels: int  #: a definition, like the labels of the call
    call: int
    call_labels: int
    outer_labels: int
    value: int
    weight: int  #: the field ``count``
    reference: int
    span: bytes  #: a value of ``spans.current_span``
    stack: HashedStack
    name: str  #: from the latest NAME event


#: Like ``SamplerEvent._make``, but runs no Python code.
_new_event: Callable[[Iterable[Any]], SamplerEvent] = partial(tuple.__new__, SamplerEvent)


class PathStep(NamedTuple):
    """A wall sample that may be on the critical path of a call."""

    call: int  #: or ``RUN_ID``
    number: int
    previous: int
    is_main_thread: bool
    sample: SamplerEvent
    blocker: SamplerEvent | None = None  #: of a task, the sample of other code of its call that blocks its event loop
    continues_wait: bool = False  #: the previous sample is of the same task, which has not been woken since
    #: Of a task, the number of a sample after which its event loop is known to have polled for timers and sockets.
    polled_after: int = NO_SAMPLE
    is_between_callbacks: bool = False  #: the thread runs an event loop, which is running no task or callback


class Interval:
    """The events between two readings of all threads' clocks."""

    def __init__(self) -> None:
        self.end_ns = 0
        self.events: list[SamplerEvent] = []
        self.calls: dict[int, Header] = {}  #: those that ended, by id
        self.failures: dict[int, Stack] = {}
        self.steps: list[PathStep] = []
        self.path_ends: dict[int, int] = {}  #: the number of the last sample on the path, by call
        self.meters: list[Header] = []
        self.queries: list[Header] = []
        self.imports: Samples = {}
        #: The issuing and the awaiting stack, by the reference of a query.
        self.sites: dict[int, tuple[Stack, Stack]] = {}


class EventDecoder:
    """Decodes the log of one process, from its beginning."""

    def __init__(self, has_free_text: bool = True) -> None:
        self._has_free_text = has_free_text
        self.definitions: dict[int, Any] = {0: ()}
        self.current = Interval()  #: has not ended yet
        self.crash: SamplerEvent | None = None
        self._sites: OrderedDict[int, Stack] = OrderedDict()
        self._symbols = SymbolTable(self.definitions, self._sites, self._has_free_text)
        self._texts: list[tuple[bytes, int]] = []
        self._name = ""
        self._last_wall: dict[int, SamplerEvent] = {}  #: by thread
        self._last_steps: dict[int, PathStep] = {}  #: of those in `_last_wall`, if they have one
        self._running_calls: set[int] = set()  #: includes those in `_last_wall` that have not ended
        self.dump_events: list[SamplerEvent] = []  #: they belong to no interval; the caller removes them
        self._thread_names: dict[int, str] = {}  #: unlike those of samples, with their numbers
        self._arrivals: dict[int, int] = {}  #: when each thread was first seen at its stack in `_last_wall`

    @property
    def last_wall_samples(self) -> Iterable[SamplerEvent]:
        """The latest wall sample of each thread that has not ended."""
        return self._last_wall.values()

    def decode(self, log: bytes) -> list[Interval]:
        """Decode whole events, and return the intervals that they complete. Raises ValueError for a damaged log."""
        try:
            return self._decode(log)
        except (struct.error, LookupError, TypeError, EOFError) as error:
            raise ValueError(f"the event log is damaged: {error!r}") from error

    def _decode(self, log: bytes) -> list[Interval]:
        complete, position = [], 0
        while position < len(log):
            if CALL <= log[position] <= METER and (run := _COUNTED_RUN.match(log, position)):
                self._add_counted(HEADER.iter_unpack(run[0]))
                position = run.end()
                continue
            header = HEADER.unpack_from(log, position)
            kind, size, start = header[KIND], header[SIZE], position + HEADER.size
            payload, position = log[start : start + size], start + (size + 7 & ~7)
            if kind == IMPORTS:
                self.current.imports[marshal.loads(payload)] = [1]
            elif kind == PATH_STEP:
                self._add_step(header)
            elif kind == PATH_END:
                self.current.path_ends[header[CALL_ID]] = header[REFERENCE]
            elif kind > INTERVAL:
                self._add_event(header, payload)
            elif kind < CALL:
                self._add_symbol(header, payload)
            elif kind == INTERVAL:
                self.current.end_ns = header[VALUE]
                complete.append(self.current)
                self.current = Interval()
                self._running_calls &= {event.call for event in self._last_wall.values()}
            else:
                self._add_counted([header])
                if kind == CALL:
                    self.current.failures[header[CALL_ID]] = _without_profiler(marshal.loads(payload))
        if position > len(log):
            raise EOFError("the last event is incomplete")
        return complete

    def _add_counted(self, headers: Iterable[Header]) -> None:
        interval = self.current
        for header in headers:
            if (kind := header[KIND]) == METER:
                interval.meters.append(header)
            elif kind == CALL:
                interval.calls[header[CALL_ID]] = header
                self._running_calls.discard(header[CALL_ID])
            else:
                interval.queries.append(header)
                if (sites := header[REFERENCE]) not in interval.sites:
                    interval.sites[sites] = self._sites.get(sites & 0xFFFFFFFF, ()), self._sites.get(sites >> 32, ())

    def _add_symbol(self, header: Header, payload: bytes) -> None:
        kind = header[KIND]
        if kind == TEXT:
            self._texts = [*self._texts[-2:], (payload, header[VALUE])]
        elif kind == NAME:
            self._name = _string(payload, header[VALUE])
        elif kind == FUNCTION:
            name, file, (table, _) = self._texts
            code = CodeInfo(_string(*name), _string(*file), table, header[COUNT], header[DETAIL], header[REFERENCE])
            self._symbols.functions[header[VALUE]] = code
        elif kind == DEFINITION:
            self.definitions[header[REFERENCE]] = marshal.loads(payload)
        elif kind == SITE:
            self._sites[header[REFERENCE]] = _without_profiler(self._symbols.site(payload))
            if len(self._sites) > _MAX_SITES:
                self._sites.popitem(last=False)
        elif kind == RESET:
            self._symbols.retire()
            self._symbols = SymbolTable(self.definitions, self._sites, self._has_free_text)

    def _add_event(self, header: Header, payload: bytes) -> None:
        kind, thread, span = header[KIND], header[THREAD], NO_SPAN
        if kind == WALL_AGAIN:
            self._repeat_wall_sample(header)
            return
        if header[HAS_SPAN]:
            span, payload = payload[: len(NO_SPAN)], payload[len(NO_SPAN) :]
        if kind == DUMP_SYSTEM_CALL:
            self.dump_events.append(_new_event((*header, span, _NO_STACK, payload.decode("latin-1"))))
            return
        event = _new_event((*header, span, self._symbols.stack(payload) if payload else _NO_STACK, self._name))
        if kind >= DUMP_THREAD:
            self._add_dump_event(event)
            return
        if kind == WALL:
            if (last := self._last_wall.get(thread)) is None or last.call != event.call or last.stack != event.stack:
                self._arrivals[thread] = event.reference
            self._last_wall[thread] = event
            self._last_steps.pop(thread, None)
            self._running_calls.add(event.call)
        elif kind == CPU_TIME and event.detail:
            self._last_wall.pop(thread, None)
            self._last_steps.pop(thread, None)
            self._arrivals.pop(thread, None)
            self._thread_names.pop(thread, None)
        elif kind == CRASH:
            self.crash = self._last_wall[thread] = event
        elif kind == THREAD_NAME:
            self._thread_names.setdefault(thread, event.name)
        self.current.events.append(event)

    def _add_dump_event(self, event: SamplerEvent) -> None:
        """A thread gets its name. If it runs or waits for the GIL, ``value`` becomes its arrival at its line."""
        if event.kind == DUMP_THREAD:
            event = event._replace(name=self._thread_names.get(event.thread, "unnamed"))
            last = self._last_wall.get(event.thread)
            if event.detail & ACTIVITY_BITS in (RUNNABLE, WAITS_FOR_GIL) and last and last.stack == event.stack:
                event = event._replace(value=self._arrivals.get(event.thread, event.value))
        self.dump_events.append(event)

    def _add_step(self, header: Header) -> None:
        sample = self.current.events[-1]
        blocking = self._last_steps.get(header[THREAD]) if sample.kind == TASK else None
        step = PathStep(
            header[CALL_ID],
            header[VALUE],
            header[REFERENCE],
            bool(header[DETAIL] & IS_MAIN_THREAD),
            sample,
            blocking.sample if blocking and blocking.call == header[CALL_ID] else None,
            bool(header[DETAIL] & CONTINUES_WAIT),
            header[COUNT],
            bool(header[DETAIL] & IS_BETWEEN_CALLBACKS),
        )
        self.current.steps.append(step)
        if sample.kind == WALL:
            self._last_steps[sample.thread] = step

    def _repeat_wall_sample(self, header: Header) -> None:
        if (last := self._last_wall.get(header[THREAD])) is not None:  # or else it was in the previous log
            fields = list(last)
            fields[CALL_ID] = last.call if last.call in self._running_calls else 0
            fields[VALUE : REFERENCE + 1] = header[VALUE:]
            self.current.events.append(sample := _new_event(fields))
            if (step := self._last_steps.get(last.thread)) is not None and step.call == (sample.call or RUN_ID):
                self.current.steps.append(step._replace(sample=sample))


def _without_profiler(stack: Stack) -> Stack:
    return HashedStack([frame for frame in stack if not is_profiler_frame(frame)])


def _string(data: bytes, character_size: int) -> str:
    """Decode the characters of a ``str``. Lone surrogates, as in file names that are not UTF-8, are replaced."""
    if character_size not in (2, 4):
        return data.decode("latin-1")
    points = memoryview(data).cast("H" if character_size == 2 else "I").tolist()
    return "".join([chr(point) if point < 0xD800 or 0xDFFF < point <= 0x10FFFF else "\ufffd" for point in points])
