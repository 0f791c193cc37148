"""Reads the ring buffer that ``native/log.c`` writes."""

from __future__ import annotations

import mmap
import os
import struct
from contextlib import suppress
from typing import NamedTuple

HEADER_SIZE = 1 << 20
#: The 64-bit words of ``struct log_header``.
_WRITTEN, _READ, _LOST_EVENTS, _READER_PID, _FATAL_SIGNAL, _IS_DELIVERED, _CALL_SLOTS, _FIRST_SLOT = range(8)
_SLOT = struct.Struct("=QIIQqq")
_MAX_SLOTS = (HEADER_SIZE - 8 * _FIRST_SLOT) // _SLOT.size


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
    def fatal_signal(self) -> int:
        """The signal with which the process has crashed, or 0."""
        return self._header[_FATAL_SIGNAL]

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
