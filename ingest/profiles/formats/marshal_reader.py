"""A safe reader for the subset of Python's marshal format that pstats files use.

In this format (Python/marshal.c, versions 2 to 5), each value is a type byte followed by its little-endian payload. The
top bit of the type byte marks a value that can be referenced later::

    N  None                      T F  True, False
    i  int32                     g    float64
    l  int32 signed count, then that many int16 digits of 15 bits each
    s  int32 length, bytes       z Z  uint8 length, ASCII    a A  int32 length, ASCII    u t  int32 length, UTF-8
    (  int32 count, values       )    uint8 count, values    {    alternating keys and values, terminated by 0
    r  uint32, index of an earlier value

``marshal.loads`` is not safe on untrusted input. Code objects, sets and all other types are rejected.
"""

from __future__ import annotations

import struct
from typing import Any

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.text import name_of

_REFERABLE = 0x80
_MAX_DEPTH = 8
_MAX_LONG_DIGITS = 16
#: Allowed key lengths: (file, line, name), or the sampling profiler's marker.
_KEY_PARTS = (3, 1)
_END = object()


class MarshalReader:
    """Reads one marshalled value. It creates at most one object per input byte."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0
        self._known: list[Any] = []

    def read(self) -> Any:
        """Return the value. Raises ConversionError for unsupported types, or for nesting deeper than pstats
        files have.
        """
        value = self._value(0)
        if value is _END:
            raise self._damage_error("a value is missing")
        return value

    def _value(self, depth: int) -> Any:
        if depth > _MAX_DEPTH:
            raise self._damage_error("values are nested too deep")
        code = self._read_bytes(1)[0]
        kind = chr(code & ~_REFERABLE)
        if kind == "r":
            return self._reference()
        # A container gets its reference index before its contents do.
        index = len(self._known)
        if code & _REFERABLE:
            self._known.append(_END)
        value = self._simple(kind)
        if value is _END and kind != "0":
            value = self._container(kind, depth)
        if code & _REFERABLE:
            self._known[index] = value
        return value

    def _reference(self) -> Any:
        index = self._number("<I")
        if index >= len(self._known) or self._known[index] is _END:
            raise self._damage_error("a reference points to a value that was not read earlier")
        return self._known[index]

    def _simple(self, kind: str) -> Any:
        """Read a scalar, or return ``_END`` if ``kind`` is not a scalar type."""
        match kind:
            case "N":
                return None
            case "T" | "F":
                return kind == "T"
            case "i":
                return self._number("<i")
            case "l":
                return self._long()
            case "g":
                return self._number("<d")
            case "s":
                return self._read_bytes(self._number("<i"))
            case "z" | "Z":
                return self._text(self._number("<B"))
            case "a" | "A" | "u" | "t":
                return self._text(self._number("<i"))
        return _END

    def _container(self, kind: str, depth: int) -> Any:
        match kind:
            case "(":
                return self._tuple(self._number("<i"), depth)
            case ")":
                return self._tuple(self._number("<B"), depth)
            case "{":
                return self._dict(depth)
        raise self._damage_error(f"a value has the marshal type {kind!r}, which does not occur in pstats files")

    def _tuple(self, count: int, depth: int) -> tuple[Any, ...]:
        if not 0 <= count <= len(self._data) - self._position:
            raise self._damage_error("a tuple is longer than the file")
        values = tuple([self._value(depth + 1) for _ in range(count)])
        if any(value is _END for value in values):
            raise self._damage_error("a value is missing")
        return values

    def _dict(self, depth: int) -> dict[Any, Any]:
        pairs: dict[Any, Any] = {}
        while (key := self._value(depth + 1)) is not _END:
            value = self._value(depth + 1)
            if value is _END:
                raise self._damage_error("a value is missing")
            # Hashing nested keys could take exponential time, because values can share references.
            if (
                not isinstance(key, tuple)
                or len(key) not in _KEY_PARTS
                or not all(isinstance(part, str | int) for part in key)
            ):
                raise self._damage_error("a key is not (file, line, name)")
            pairs[key] = value
        return pairs

    def _long(self) -> int:
        count = self._number("<i")
        if abs(count) > _MAX_LONG_DIGITS:
            raise self._damage_error("a number is too long")
        value: int = sum((self._number("<H") & 0x7FFF) << 15 * index for index in range(abs(count)))
        return -value if count < 0 else value

    def _text(self, length: int) -> str:
        return name_of(self._read_bytes(length))

    def _number(self, layout: str) -> Any:
        (value,) = struct.unpack(layout, self._read_bytes(struct.calcsize(layout)))
        return value

    def _read_bytes(self, count: int) -> bytes:
        end = self._position + count
        if count < 0 or end > len(self._data):
            raise self._damage_error("the file is cut off")
        taken = self._data[self._position : end]
        self._position = end
        return taken

    def _damage_error(self, why: str) -> Exception:
        return malformed(f"not the statistics of a Python profiler: {why} (at byte {self._position})")
