"""Decodes the event log of the C extension."""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import Frame, Stack

# The values of `enum event_kind` in native/native.h. Most events also have a thread, labels and a stack.
_RESET = 0  #: all function ids are invalid from here on
_TEXT = 1  #: payload: characters of `value` bytes each, or bytes if that is 0
_FUNCTION = 2  #: follows its name, file and line table as texts; value: id, count: first line, detail: co_flags
#: value: nanoseconds since the last such event; labels: the meter, or 0; detail: the thread has ended.
#: Thread 0 stands for unknown threads.
CPU_TIME = 3
#: value: the meter, or 0; count: nanoseconds that the sample represents, 0 if it is void; detail: the garbage collector
#: ran
CPU = 4
CALLER = 5  #: precedes NATIVE; value: nanoseconds since the thread last ran; detail: its `CallerState`
NATIVE = 6  #: a CPU sample of a thread without Python code; value: CALLER events that belong to it; count: as CPU
WALL = 7  #: value: nanoseconds; count: samples
ALLOCATION = 8  #: value: bytes; count: objects; detail: the address, or 0 if its FREE will not be recorded
FREE = 9  #: detail: the address
LOCK_WAIT = 10  #: value: nanoseconds; count: waits
LOCK_HOLD = 11  #: value: nanoseconds; count: releases
_EXCEPTION_TYPE = 12  #: precedes EXCEPTION; payload: UTF-8
EXCEPTION = 13  #: count: exceptions
STALL = 14  #: value: nanoseconds blocked since the last one; count: identifies the callback; detail: its `StallCause`

_HEADER = struct.Struct("=IIQQqqQ24s")
_CO_COROUTINE = 0x80
_EMPTY_CODE = (lambda: None).__code__


class SamplerEvent(NamedTuple):
    """An event from the C extension's event log. The meaning of the numeric fields depends on the event's kind."""

    kind: int
    thread: int
    labels: int  #: the address of an ``ActiveLabels``, or 0
    value: int
    weight: int  #: the field ``count``
    detail: int
    span: bytes  #: a value of ``spans.current_span``
    stack: Stack
    is_in_coroutine: bool
    exception_type: str


@lru_cache(maxsize=4096)
def _line_ranges(table: bytes, first_line: int) -> tuple[list[int], list[int]]:
    """Return the start offset and the source line number of each range of bytecode instructions."""
    starts, lines = [0], [first_line]
    for start, _, line in _EMPTY_CODE.replace(co_linetable=table, co_firstlineno=first_line).co_lines():
        if line and line != lines[-1]:
            starts.append(start)
            lines.append(line)
    return starts, lines


class _Locations(dict[int, Frame]):
    """Maps encoded frames to decoded frames. The event log encodes a frame as a function id and a 32-bit instruction
    offset.
    """

    def __init__(self) -> None:
        self.functions: dict[int, tuple[str, str, bytes, int, int]] = {}  #: name, file, line table, first line, flags
        self.in_coroutines: set[int] = set()

    def __missing__(self, location: int) -> Frame:
        name, file, table, first_line, flags = self.functions[location >> 32]
        starts, lines = _line_ranges(table, first_line)
        if flags & _CO_COROUTINE:
            self.in_coroutines.add(location)
        frame = self[location] = (name, file, lines[bisect_right(starts, location & 0xFFFFFFFF) - 1])
        return frame


class EventDecoder:
    """Decodes the event logs of one process. Logs must be decoded in order, since earlier logs define the functions."""

    def __init__(self) -> None:
        self._locations = _Locations()

    def decode(self, log: bytes) -> Iterator[SamplerEvent]:
        """Yield the events of a log. Kinds below ``CPU_TIME`` only update the decoder's state and are not yielded."""
        stacks: dict[bytes, tuple[Stack, bool]] = {}
        texts: list[tuple[bytes, int]] = []
        exception_type, position = "", 0
        while position < len(log):
            kind, size, thread, labels, value, count, detail, span = _HEADER.unpack_from(log, position)
            position += _HEADER.size
            payload = log[position : position + size]
            position += size + -size % 8
            if kind == _RESET:
                self._locations = _Locations()
                stacks.clear()
            elif kind == _TEXT:
                texts.append((payload, value))
            elif kind == _FUNCTION:
                name, file, (table, _) = texts[-3:]
                self._locations.functions[value] = (_string(*name) or "[unknown]", _string(*file), table, count, detail)
            elif kind == _EXCEPTION_TYPE:
                exception_type = payload.decode(errors="replace")
            else:
                if (stack := stacks.get(payload)) is None:
                    stack = stacks[payload] = self._stack(payload)
                yield SamplerEvent(kind, thread, labels, value, count, detail, span, *stack, exception_type)

    def _stack(self, payload: bytes) -> tuple[Stack, bool]:
        locations = memoryview(payload).cast("Q").tolist()
        stack = tuple(map(self._locations.__getitem__, locations))
        return stack, not self._locations.in_coroutines.isdisjoint(locations)


def _string(data: bytes, character_size: int) -> str:
    """Decode the characters of a ``str``. Lone surrogates, as in file names that are not UTF-8, are replaced."""
    if character_size not in (2, 4):
        return data.decode("latin-1")
    points = memoryview(data).cast("H" if character_size == 2 else "I").tolist()
    return "".join([chr(one) if one < 0xD800 or 0xDFFF < one <= 0x10FFFF else "\ufffd" for one in points])
