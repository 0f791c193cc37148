"""Reads the Python stacks of another process from its memory. It never writes to that process."""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple, TypeAlias

from phlareweb.agent.decoding.line_tables import line_at
from phlareweb.agent.layout import Layout, RemoteLayout
from phlareweb.attach.elf import symbol_offsets
from phlareweb.attach.layouts import RUNTIME_HEADER_BYTES, layout_for
from phlareweb.attach.samples import Frame, Stack

#: Deeper stacks lose their outermost frames. The server's default limit is 1000.
MAX_DEPTH = 990
_MAX_LIST_LENGTH = 100_000
_MAX_OBJECT_BYTES = 1 << 20
_MAX_CACHED_FRAMES = 100_000
_SYMBOLS = ("_PyRuntime", "Py_Version", "PyCode_Type")
_POINTER, _INT = struct.Struct("<Q"), struct.Struct("<i")
_OBJECT_TYPE, _OBJECT_LENGTH, _STRING_STATE, _BYTES_DATA = 8, 16, 32, 32
_ENCODINGS = {1: "latin-1", 2: "utf-16-le", 4: "utf-32-le"}
#: A frame whose owner field has at least this value marks a call from C into the interpreter.
_OWNED_BY_INTERPRETER = 3
#: Since 3.14 the low bits of a reference in a frame are tags.
_TAG_BITS = 3

#: Symbol offsets, keyed by a file's device, inode and path. The cache allows a forked process to be sampled
#: immediately.
SymbolCache: TypeAlias = dict[tuple[str, str, str], dict[str, int]]


class UnsupportedPythonError(Exception):
    """The process runs a version or a build of Python whose layout is unknown."""


class RawFrame(NamedTuple):
    """The addresses of a code object and of its current instruction."""

    code: int
    instruction: int


class StackReader:
    """Reads the stacks of one process. Methods raise OSError if the process has exited or its memory changes during a
    read.
    """

    def __init__(self, memory: int, runtime: int, code_type: int, layout: Layout, remote: RemoteLayout) -> None:
        self._memory, self._runtime, self._code_type = memory, runtime, code_type
        self._layout, self._remote = layout, remote
        self._frames: dict[tuple[int, ...], Frame] = {}

    def close(self) -> None:
        """Close the file of the process's memory."""
        os.close(self._memory)

    def thread_states(self) -> dict[int, int]:
        """Return the address of each ``PyThreadState``, keyed by thread id. The ids are from the process's own PID
        namespace.
        """
        layout, remote = self._layout, self._remote
        return {
            self._pointer(state + layout.thread_native_id): state
            for interpreter in self._linked_list(self._runtime + remote.runtime_interpreters, remote.interpreter_next)
            for state in self._linked_list(interpreter + remote.interpreter_threads, remote.thread_next)
        }

    def raw_frames(self, thread_state: int) -> list[RawFrame]:
        """Return a thread's frames, innermost first. The thread must not run during this call."""
        layout, frames = self._layout, list[RawFrame]()
        address = self._pointer(thread_state + layout.thread_frame)
        if address and layout.cframe_frame >= 0:
            address = self._pointer(address + layout.cframe_frame)
        for _ in range(2 * MAX_DEPTH):
            if not address or len(frames) == MAX_DEPTH:
                break
            data = self._read(address, layout.frame_owner + 1)
            if data[layout.frame_owner] < _OWNED_BY_INTERPRETER:
                code = _field(data, layout.frame_code) & ~_TAG_BITS
                frames.append(RawFrame(code, _field(data, layout.frame_instruction)))
            address = _field(data, layout.frame_previous)
        return frames

    def resolve(self, frames: list[RawFrame]) -> Stack:
        """Resolve raw frames to function names and lines, outermost frame first. The thread does not need
        to be paused.
        """
        resolved = {frame: self._resolve(frame) for frame in set(frames)}
        # The specializing interpreter puts a helper frame, without a source file, below each __init__.
        return tuple(resolved[frame] for frame in reversed(frames) if resolved[frame].file != "__init__")

    def _resolve(self, frame: RawFrame) -> Frame:
        layout, remote = self._layout, self._remote
        code = self._read(frame.code, layout.code_instructions)
        if _field(code, _OBJECT_TYPE) != self._code_type:
            raise OSError("not a code object")
        name, file, table = (_field(code, at) for at in (remote.code_name, remote.code_file, remote.code_line_table))
        first_line = _INT.unpack_from(code, layout.code_first_line)[0]
        # The address alone is not a sufficient cache key, because another code object may reuse the address.
        key = (*frame, name, file, table, first_line)
        if key not in self._frames:
            if len(self._frames) >= _MAX_CACHED_FRAMES:
                self._frames.clear()
            offset = frame.instruction - frame.code - layout.code_instructions
            line_table = self._read(table + _BYTES_DATA, self._pointer(table + _OBJECT_LENGTH))
            line = line_at(line_table, first_line, offset)
            self._frames[key] = Frame(self._string(name), self._string(file), line)
        return self._frames[key]

    def _string(self, address: int) -> str:
        header = self._read(address, _STRING_STATE + 1)
        state = header[_STRING_STATE]
        width, is_compact, is_ascii = state >> 2 & 7, state & 0x20, state & 0x40
        if not is_compact or width not in _ENCODINGS:
            return "(unknown)"  # an instance of a subclass of str
        start = address + (self._layout.ascii_data if is_ascii else self._layout.unicode_data)
        return self._read(start, _field(header, _OBJECT_LENGTH) * width).decode(_ENCODINGS[width], "replace")

    def _linked_list(self, head: int, next_offset: int) -> Iterator[int]:
        def nodes() -> Iterator[int]:
            node = self._pointer(head)
            while node:
                yield node
                node = self._pointer(node + next_offset)

        return islice(nodes(), _MAX_LIST_LENGTH)

    def _pointer(self, address: int) -> int:
        return _field(self._read(address, _POINTER.size), 0)

    def _read(self, address: int, size: int) -> bytes:
        return _read(self._memory, address, size)


def open_stack_reader(pid: int, cache: SymbolCache) -> StackReader | None:
    """Return a stack reader, or None if the process has not loaded Python.

    Raises UnsupportedPythonError and OSError.
    """
    symbols = _python_symbols(pid, cache)
    if not symbols:
        return None
    if len(symbols) < len(_SYMBOLS):
        raise UnsupportedPythonError
    runtime, version, code_type = (symbols[name] for name in _SYMBOLS)
    memory = os.open(f"/proc/{pid}/mem", os.O_RDONLY)
    try:
        layouts = layout_for(_field(_read(memory, version, 8), 0), _read(memory, runtime, RUNTIME_HEADER_BYTES))
        if layouts is None:
            raise UnsupportedPythonError
    except BaseException:
        os.close(memory)
        raise
    return StackReader(memory, runtime, code_type, *layouts)


def _python_symbols(pid: int, cache: SymbolCache) -> dict[str, int]:
    """Return the addresses of Python's runtime symbols, from the executable or else from libpython."""
    executable = os.readlink(f"/proc/{pid}/exe")
    found: dict[str, int] = {}
    with open(f"/proc/{pid}/maps", encoding="utf-8", errors="surrogateescape") as maps:
        for line in maps:
            if "/libpython" not in line and executable not in line:
                continue
            span, _, offset, device, inode, path = line.rstrip("\n").split(maxsplit=5)
            if int(offset, 16) == 0:
                file = f"/proc/{pid}/exe" if path == executable else f"/proc/{pid}/root{path}"
                start = int(span.partition("-")[0], 16)
                if (key := (device, inode, path)) not in cache:
                    cache[key] = symbol_offsets(file, _SYMBOLS)
                found = {name: start + distance for name, distance in cache[key].items()} | found
    return found


def _read(memory: int, address: int, size: int) -> bytes:
    if size > _MAX_OBJECT_BYTES or address >> 62 or len(data := os.pread(memory, size, address)) < size:
        raise OSError("the memory is not readable")
    return data


def _field(data: bytes, offset: int) -> int:
    return int(_POINTER.unpack_from(data, offset)[0])
