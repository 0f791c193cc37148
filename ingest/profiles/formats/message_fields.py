"""Columnar protobuf parsing: reads the fields of thousands of messages with a few vectorized operations."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.formats import field_kernels as kernels
from ingest.profiles.pprof.varint_kernels import (
    BAD_FIELD,
    BAD_LENGTH,
    BAD_VARINT,
    BAD_WIRE_TYPE,
    BYTES,
    FIXED32,
    FIXED64,
    VARINT,
)
from ingest.profiles.stacks.columns import I64, U8, U64

#: Maximum number of fields per nesting level; each takes 40 bytes. Real requests have tens of thousands.
MAX_FIELDS: Final = 1 << 22
_MAX_VARINT_BYTES: Final = 10
#: Error messages by kernel status.
_DAMAGES: Final = {
    BAD_VARINT: "a number is cut off or longer than 64 bits",
    BAD_LENGTH: "a field's length runs past the end of the message",
    BAD_WIRE_TYPE: "a field has an invalid wire type",
    BAD_FIELD: "a field number is not valid",
}


class MalformedMessageError(Exception):
    """The bytes are not a valid protobuf message, or have too many fields."""


class TooManyFieldsError(MalformedMessageError):
    """The messages contain more than ``limit`` fields or list elements at one nesting level."""

    def __init__(self, limit: int) -> None:
        super().__init__(f"the message has more than {limit} fields or numbers")
        self.limit = limit


@dataclass(frozen=True, slots=True)
class Fields:
    """The fields of many messages, in the order in which they occur in ``raw``."""

    raw: U8
    table: I64  #: int64[TABLE_ROWS, n], see :mod:`ingest.profiles.formats.field_kernels`

    @classmethod
    def of_message(cls, data: bytes, max_fields: int = MAX_FIELDS) -> Fields:
        """Return the fields of one message. Raises MalformedMessageError."""
        return cls.inside(np.frombuffer(data, np.uint8), np.array([[0], [len(data)]]), max_fields)

    @classmethod
    def inside(cls, raw: U8, spans: I64, max_fields: int = MAX_FIELDS) -> Fields:
        """Return the fields of the messages at ``spans``, int64[2, n] (starts and ends). Raises
        MalformedMessageError.
        """
        starts, ends = spans
        count = kernels.read_fields(raw, starts, ends, np.zeros((kernels.TABLE_ROWS, 0), np.int64))
        _check(count, max_fields)
        table = np.empty((kernels.TABLE_ROWS, count), np.int64)
        kernels.read_fields(raw, starts, ends, table)
        return cls(raw, table)

    def __len__(self) -> int:
        return len(self.message)

    @property
    def message(self) -> I64:
        """The index of the message that each field belongs to, in ascending order."""
        column: I64 = self.table[kernels.MESSAGE]
        return column

    @property
    def begin(self) -> I64:
        """Start of each field's tag."""
        column: I64 = self.table[kernels.BEGIN]
        return column

    @property
    def first(self) -> I64:
        """For each field, the offset at which its content starts. For a varint field, the entry is the value itself."""
        column: I64 = self.table[kernels.FIRST]
        return column

    @property
    def end(self) -> I64:
        """End of each field."""
        column: I64 = self.table[kernels.END]
        return column

    def of(self, number: int, wire_type: int = BYTES) -> Fields:
        """Return the fields with this number and wire type."""
        return self.at(self.places(number, wire_type))

    def places(self, number: int, wire_type: int = BYTES) -> I64:
        """Return the positions of the fields with this number."""
        found: I64 = (self.table[kernels.TAG] == number << 3 | wire_type).nonzero()[0]
        return found

    def at(self, places: I64) -> Fields:
        """Return the fields at these positions."""
        return Fields(self.raw, self.table.take(places, axis=1))

    def kinds(self) -> set[tuple[int, int]]:
        """Return the (field number, wire type) pairs that occur."""
        return {(tag >> 3, tag & 7) for tag in np.unique(self.table[kernels.TAG]).tolist()}

    def some(self, most: int) -> Fields:
        """Return an evenly spaced sample of the fields. ``most`` is the maximum number of fields to return."""
        return self.at(np.arange(0, len(self), max(1, -(-len(self) // most))))

    def inner(self, max_fields: int = MAX_FIELDS) -> Fields:
        """Parse these fields as nested messages, and return their fields. Raises MalformedMessageError."""
        return self.inside(self.raw, self.spans, max_fields)

    def offsets(self, messages: int) -> I64:
        """Return the index of each message's first field, followed by the index after the last message's fields."""
        return self.message.searchsorted(np.arange(messages + 1))

    def numbers(self, messages: int) -> I64:
        """Return one varint value per message, 0 where the field is absent. ``messages`` is the number of messages."""
        found = np.zeros(messages, np.int64)
        found[self.message] = self.first
        return found

    def bits(self, messages: int) -> U64:
        """Return the raw bits of one fixed64 value per message, 0 where the field is absent."""
        found = np.zeros(messages, np.uint64)
        found[self.message] = words(self.raw, self.first)
        return found

    def runs(self, messages: int, data: bytes) -> list[bytes]:
        """Return one slice of ``data`` per message, covering that message's selected fields.

        A slice extends from the tag of the first selected field to the end of the last selected field.
        """
        bounds = self.offsets(messages)
        begins, ends = np.append(self.begin, 0), np.append(self.end, 0)
        spans = np.where(np.diff(bounds) > 0, (begins[bounds[:-1]], ends[bounds[1:] - 1]), 0)
        return [data[begin:end] for begin, end in spans.T.tolist()]

    def texts(self) -> list[bytes]:
        """Return the content of each field."""
        whole = self.raw.tobytes() if len(self) else b""
        return [whole[first:end] for first, end in zip(self.first.tolist(), self.end.tolist(), strict=True)]

    @property
    def spans(self) -> I64:
        """Start and end of each field's content: int64[2, n]."""
        rows: I64 = self.table[kernels.FIRST : kernels.END + 1]
        return rows

    def spans_of(self, messages: int) -> I64:
        """Return the start and end of the field's content in each message, as int64[2, messages].

        Both are 0 for a message in which the field is absent.
        """
        found = np.zeros((2, messages), np.int64)
        found[:, self.message] = self.spans
        return found

    def columns(self, messages: int, numbers: int) -> I64:
        """Return the values of the varint fields as an int64 matrix with one row per message and one column per field
        number.

        ``messages`` is the number of messages, and ``numbers`` is the highest field number. Field numbers start at 1.
        """
        tags = self.table[kernels.TAG]
        places = ((tags & 7 == VARINT) & (tags < numbers + 1 << 3)).nonzero()[0]
        found = np.zeros((messages, numbers), np.int64)
        found[self.message[places], (tags[places] >> 3) - 1] = self.first[places]
        return found

    def repeated(self, number: int, wire_type: int = VARINT) -> Fields:
        """Return the occurrences of a repeated numeric field, packed or not."""
        tags = self.table[kernels.TAG]
        return self.at(((tags == number << 3 | BYTES) | (tags == number << 3 | wire_type)).nonzero()[0])

    def lists(self, messages: int) -> tuple[I64, I64]:
        """Return the values of these repeated varints, and the offsets at which each message's values begin.

        Raises MalformedMessageError.
        """
        numbers = np.empty((self.end - self.begin).sum(), np.int64)
        offsets = np.zeros(len(self) + 1, np.int64)
        count = kernels.read_lists(self.raw, self.table[kernels.TAG], self.first, self.end, numbers, offsets)
        _check(count)
        return numbers[:count], offsets[self.offsets(messages)]


def _check(count: int, limit: int = MAX_FIELDS) -> None:
    """Raise MalformedMessageError if a kernel returned an error status or a count above ``limit``."""
    if count < 0:
        raise MalformedMessageError(_DAMAGES[-count])
    if count > limit:
        raise TooManyFieldsError(limit)


def words(raw: U8, places: I64) -> U64:
    """Read a little-endian uint64 at each offset."""
    found: U64 = raw[places[:, None] + np.arange(8)].view("<u8")[:, 0]
    return found


def ranges(starts: NDArray[np.integer], sizes: NDArray[np.integer]) -> I64:
    """Return the concatenation of ``range(starts[i], starts[i] + sizes[i])`` for all i."""
    ends = np.cumsum(sizes)
    total = int(ends[-1]) if len(ends) else 0
    result: I64 = np.arange(total) + np.repeat(starts - (ends - sizes), sizes)
    return result


def walk(data: bytes, position: int, end: int) -> Iterator[tuple[int, int, int, int]]:
    """Yield (field, wire type, start, end) for each field of one small message. For a varint, ``start`` is its value.

    Raises MalformedMessageError.
    """
    while position < end:
        tag, position = _varint(data, position, end)
        field, kind = tag >> 3, tag & 7
        if kind == VARINT:
            value, position = _varint(data, position, end)
            yield field, kind, value, 0
            continue
        size = {FIXED64: 8, FIXED32: 4}.get(kind, -1)
        if kind == BYTES:
            size, position = _varint(data, position, end)
        if size < 0 or size > end - position:
            raise MalformedMessageError
        yield field, kind, position, position + size
        position += size


def _varint(data: bytes, position: int, end: int) -> tuple[int, int]:
    """Decode a varint. Return its value and the position of the next byte."""
    value = shift = 0
    for index in range(position, min(end, position + _MAX_VARINT_BYTES)):
        byte = data[index]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            if value >> 64:
                raise MalformedMessageError
            return value, index + 1
        shift += 7
    raise MalformedMessageError
