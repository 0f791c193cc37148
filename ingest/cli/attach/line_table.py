"""Decodes ``co_linetable`` of CPython 3.11 and later, as described in its ``InternalDocs/code_objects.md``."""

from __future__ import annotations

_FIRST_ONE_LINE_FORM, _NO_COLUMNS_FORM, _LONG_FORM, _NO_LOCATION = 10, 13, 14, 15


def line_of(table: bytes, first_line: int, instruction: int) -> int:
    """Return the source line of the bytecode unit at index ``instruction``, or 0 if that unit has no line."""
    line, end = first_line, 0
    for at, byte in enumerate(table):
        if byte & 0x80:  # only the first byte of an entry has this bit
            form = byte >> 3 & 0xF
            if form in (_NO_COLUMNS_FORM, _LONG_FORM):
                line += _signed_varint(table, at + 1)
            elif _FIRST_ONE_LINE_FORM <= form < _NO_COLUMNS_FORM:
                line += form - _FIRST_ONE_LINE_FORM
            end += (byte & 7) + 1
            if instruction < end:
                return 0 if form == _NO_LOCATION else line
    return 0


def _signed_varint(table: bytes, start: int) -> int:
    value = 0
    for index, byte in enumerate(table[start : start + 6]):
        value |= (byte & 0x3F) << 6 * index
        if not byte & 0x40:
            break
    return -(value >> 1) if value & 1 else value >> 1
