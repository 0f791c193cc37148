"""Reads the ring buffer that ``native/log.c`` writes."""

from __future__ import annotations

import mmap
import os
from contextlib import suppress

HEADER_SIZE = 64 << 10
#: The 64-bit words of the header.
_WRITTEN, _READ, _LOST_EVENTS, _READER_PID = range(4)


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
            with suppress(OSError):  # gVisor cannot free the pages
                self._memory.madvise(mmap.MADV_REMOVE, first_page, last_page - first_page)
        self._header[_READ] = written
        return data
