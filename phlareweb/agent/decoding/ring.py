"""Reads the ring buffer that ``native/log.c`` writes."""

from __future__ import annotations

import mmap
import os
import struct
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from phlareweb.agent.decoding.budget import HandlerPlan
from phlareweb.agent.extension import check_extension

HEADER_SIZE = 1 << 20
#: The 64-bit words of ``struct log_header``.
_WRITTEN, _READ, _LOST_EVENTS, _READER_PID, _FATAL_SIGNAL, _IS_DELIVERED = range(6)
_DUMP_REQUEST, _WANTS_ROUTINE_DUMPS, _IS_SAMPLER_WOKEN, _CALL_SLOTS, _FIRST_SLOT = range(6, 11)
_SLOT = struct.Struct("=QIIQqq")
_MAX_SLOTS, _MAX_PLANNED_HANDLERS = 25_000, 256
_SAMPLER_CPU_NS = _FIRST_SLOT + _MAX_SLOTS * _SLOT.size // 8
_IS_SERVER, _HAS_PHASE_LOCK_ON_ONE_CORE, _PLAN = range(_SAMPLER_CPU_NS + 1, _SAMPLER_CPU_NS + 4)


class CallSlot(NamedTuple):
    """A running call, as ``struct call_slot``."""

    call: int
    labels: int  #: a definition
    outer_labels: int
    parent: int  #: the enclosing call, or 0
    start_ns: int
    nested_ns: int  #: the duration of the nested calls that have ended


class RingReader:
    """The reading end of one process's event log."""

    def __init__(self, descriptor: int) -> None:
        """Map the log. The caller closes ``descriptor``. Raises OSError."""
        self._memory = mmap.mmap(descriptor, 0)
        self._header = memoryview(self._memory).cast("Q")
        self._header[_READER_PID] = os.getpid()
        self._size = len(self._memory) - HEADER_SIZE

    @property
    def lost_events(self) -> int:
        """The number of events that did not fit."""
        return self._header[_LOST_EVENTS]

    @property
    def has_phase_lock_on_one_core(self) -> bool:
        """Whether the CPU samples of a thread may be biased, see ``native/phase_lock.c``."""
        return bool(self._header[_HAS_PHASE_LOCK_ON_ONE_CORE])

    @property
    def fatal_signal(self) -> int:
        """The signal with which the process has crashed, or 0."""
        return self._header[_FATAL_SIGNAL]

    @property
    def sampler_cpu_ns(self) -> int:
        """The CPU time that the profiler's threads have used."""
        return self._header[_SAMPLER_CPU_NS]

    def write_plan(self, other_cpu_period_ns: int, handlers: Mapping[int, HandlerPlan]) -> None:
        """Set ``struct sampling_plan``. The handlers with the shortest periods are left out if there are too many."""
        words = [1, other_cpu_period_ns]
        for labels in sorted(handlers, key=handlers.__getitem__, reverse=True)[: _MAX_PLANNED_HANDLERS - 1]:
            words += labels, *handlers[labels]
        for index, word in enumerate([*words, 0], _PLAN):  # one by one, so that the process never reads half a word
            self._header[index] = word

    def clear_plan(self) -> None:
        """Return the process to the full rate."""
        self._header[_PLAN] = 0

    def set_server(self, is_server: bool) -> None:
        """A server is sampled rarely while it is idle, which would be too imprecise for a script."""
        self._header[_IS_SERVER] = is_server

    def enable_routine_dumps(self) -> None:
        """Have the process take dumps by itself, so that there is a recent one if a signal ends it."""
        self._header[_WANTS_ROUTINE_DUMPS] = 1

    def request_dump(self, request: int) -> None:
        """Have the process log a dump with the positive number ``request``."""
        self._header[_DUMP_REQUEST] = request
        # `phlare run` may have another Python than the program. The sampler then responds at its next cycle.
        with suppress(ImportError):
            check_extension()
            from phlareweb.agent import _native

            _native.wake_futex(self._header[_IS_SAMPLER_WOKEN : _IS_SAMPLER_WOKEN + 1])

    def acknowledge_crash(self) -> None:
        """Let a process 1 end, which waits in its signal handler for the upload."""
        self._header[_IS_DELIVERED] = 1

    def running_calls(self) -> list[CallSlot]:
        """Return the calls that are running. The next :meth:`read` includes the definitions of their labels."""
        start = 8 * _FIRST_SLOT
        end = start + _SLOT.size * min(self._header[_CALL_SLOTS], _MAX_SLOTS)
        first, second = (_SLOT.iter_unpack(self._memory[start:end]) for _ in range(2))
        # A slot that has the same id twice was not given to another call in between.
        return [CallSlot(*slot) for slot, again in zip(first, second, strict=True) if slot[0] and slot[0] == again[0]]

    def read(self) -> bytes:
        """Return the unread events and free their memory. Raises ValueError if the header is damaged."""
        position, written = self._header[_READ], self._header[_WRITTEN]
        if not 0 <= written - position <= self._size:
            raise ValueError("the log's positions are inconsistent")
        data = b""
        while position < written:
            start = HEADER_SIZE + position % self._size
            end = min(start + written - position, len(self._memory))
            data += self._memory[start:end]
            position += end - start
            first_page, last_page = start - start % mmap.PAGESIZE, end - end % mmap.PAGESIZE
            if last_page > first_page:
                with suppress(OSError):  # gVisor cannot free the pages
                    self._memory.madvise(mmap.MADV_REMOVE, first_page, last_page - first_page)
        self._header[_READ] = written
        return data
