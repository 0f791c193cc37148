"""The field offsets that are needed to read a stack from CPython's structures, for 64-bit builds with a GIL."""

from __future__ import annotations

import struct
from typing import NamedTuple


class StructLayout(NamedTuple):
    """Byte offsets, named after the structure and the field."""

    runtime_interpreters: int
    interpreter_next: int
    interpreter_threads: int
    thread_next: int
    thread_native_id: int
    thread_frame: int  #: before 3.13 this points to a ``_PyCFrame``
    frame_previous: int
    frame_code: int
    frame_instruction: int
    frame_owner: int
    code_file: int
    code_name: int
    code_line_table: int
    code_first_line: int
    code_instructions: int
    cframe_frame: int | None = None
    ascii_data: int = 40
    unicode_data: int = 56


#: These versions get security fixes only, and their structures no longer change.
_FIXED = {
    11: StructLayout(40, 0, 16, 8, 160, 56, 48, 32, 56, 69, 112, 120, 136, 72, 184, 8, 48, 72),
    12: StructLayout(40, 0, 72, 8, 144, 56, 8, 0, 56, 70, 112, 120, 136, 68, 192, 0),
}
#: Since 3.13 ``_PyRuntime`` begins with ``_Py_DebugOffsets``, a table of offsets for debuggers that is stable within a
#: minor version. These are the positions of the first 15 fields of :class:`StructLayout` in that table.
_DEBUG_OFFSETS = {
    13: (40, 64, 72, 168, 200, 184, 232, 240, 248, 264, 280, 288, 304, 312, 344),
    14: (40, 64, 72, 192, 224, 208, 256, 264, 272, 288, 320, 328, 344, 352, 384),
    15: (40, 64, 72, 192, 248, 208, 320, 328, 336, 352, 384, 392, 408, 416, 448),
}
_COOKIE, _FREE_THREADED, _FINAL_RELEASE = b"xdebugpy", 16, 0xF0
#: How much of ``_PyRuntime`` :func:`layout_for` needs.
RUNTIME_HEADER_BYTES = 512


def layout_for(hex_version: int, runtime: bytes) -> StructLayout | None:
    """Return the struct layout of a Python version, or None if that Python is not supported.

    ``hex_version`` is its ``sys.hexversion``, and ``runtime`` holds the first bytes of its ``_PyRuntime``.
    """
    minor = hex_version >> 16 & 0xFF
    if hex_version & 0xFF != _FINAL_RELEASE:
        return None
    if minor in _DEBUG_OFFSETS and runtime.startswith(_COOKIE) and not runtime[_FREE_THREADED]:
        return StructLayout(*(struct.unpack_from("<Q", runtime, at)[0] for at in _DEBUG_OFFSETS[minor]))
    return _FIXED.get(minor)
