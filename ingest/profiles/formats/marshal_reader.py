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

import struct
from typing import Any

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.text import name_of

_REFERABLE = 0x80
_MAX_DEPTH = 8
_MAX_LONG_DIGITS = 16
#: Allowed key lengths: (file, line, name), or the sampling profiler's marker.
_KEY_PARTS = (3, 1)
_KEY_TYPES = frozenset({str, int, bool})
_END = object()

_REFERENCE, _LONG, _BYTES, _DICT = b"rls{"
_CONSTANTS = {ord("N"): None, ord("T"): True, ord("F"): False, ord("0"): _END}
_TEXTS, _TUPLES = frozenset(b"zZaAut"), frozenset(b"()")
_INT32, _UINT8, _DIGIT = struct.Struct("<i"), struct.Struct("<B"), struct.Struct("<H")
_NUMBERS = frozenset(b"ig")
#: The number that follows a type byte: the value itself, an index or a length.
_OPERANDS = {
    _REFERENCE: struct.Struct("<I"),
    ord("g"): struct.Struct("<d"),
    **dict.fromkeys(b"ilsaAut(", _INT32),
    **dict.fromkeys(b"zZ)", _UINT8),
}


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
        try:
            (value,) = self._values(1, 0)
        except IndexError, struct.error:
            raise self._damage_error("the file is cut off") from None
        if value is _END:
            raise self._damage_error("a value is missing")
        return value

    def _values(self, count: int, depth: int) -> list[Any]:
        """Read ``count`` values, or fewer if the last is ``_END``. Most are numbers, which need no further call."""
        if count and depth > _MAX_DEPTH:
            raise self._damage_error("values are nested too deep")
        data, known, values = self._data, self._known, []
        for _ in range(count):
            code = data[self._position]
            kind = code & ~_REFERABLE
            self._position += 1
            value: Any = 0
            if layout := _OPERANDS.get(kind):
                (value,) = layout.unpack_from(data, self._position)
                self._position += layout.size
            if kind in _NUMBERS:
                if code & _REFERABLE:
                    known.append(value)
            elif kind == _REFERENCE:
                if value >= len(known) or (value := known[value]) is _END:
                    raise self._damage_error("a reference points to a value that was not read earlier")
            elif code & _REFERABLE:
                # A container gets its reference index before its contents do.
                index = len(known)
                known.append(_END)
                value = known[index] = self._other(kind, value, depth)
            else:
                value = self._other(kind, value, depth)
            values.append(value)
            if value is _END:
                break
        return values

    def _other(self, kind: int, length: int, depth: int) -> Any:
        """Read the rest of a value that is neither a reference nor a number of fixed size."""
        if kind in _TUPLES:
            return self._tuple(length, depth)
        if kind in _TEXTS:
            return name_of(self._read_bytes(length))
        if kind in _CONSTANTS:
            return _CONSTANTS[kind]
        if kind == _DICT:
            return self._dict(depth)
        if kind == _LONG:
            return self._long(length)
        if kind == _BYTES:
            return self._read_bytes(length)
        raise self._damage_error(f"a value has the marshal type {chr(kind)!r}, which does not occur in pstats files")

    def _tuple(self, count: int, depth: int) -> tuple[Any, ...]:
        if not 0 <= count <= len(self._data) - self._position:
            raise self._damage_error("a tuple is longer than the file")
        values = self._values(count, depth + 1)
        if count and values[-1] is _END:
            raise self._damage_error("a value is missing")
        return tuple(values)

    def _dict(self, depth: int) -> dict[Any, Any]:
        pairs: dict[Any, Any] = {}
        while len(pair := self._values(2, depth + 1)) == 2:
            key, value = pair
            if value is _END:
                raise self._damage_error("a value is missing")
            # Hashing nested keys could take exponential time, because values can share references.
            if type(key) is not tuple or len(key) not in _KEY_PARTS or not _KEY_TYPES.issuperset(map(type, key)):
                raise self._damage_error("a key is not (file, line, name)")
            pairs[key] = value
        return pairs

    def _long(self, count: int) -> int:
        if abs(count) > _MAX_LONG_DIGITS:
            raise self._damage_error("a number is too long")
        digits = _DIGIT.iter_unpack(self._read_bytes(abs(count) * _DIGIT.size))
        value: int = sum((digit & 0x7FFF) << 15 * index for index, (digit,) in enumerate(digits))
        return -value if count < 0 else value

    def _read_bytes(self, count: int) -> bytes:
        end = self._position + count
        if count < 0 or end > len(self._data):
            raise self._damage_error("the file is cut off")
        taken = self._data[self._position : end]
        self._position = end
        return taken

    def _damage_error(self, why: str) -> Exception:
        return malformed(f"not the statistics of a Python profiler: {why} (at byte {self._position})")
