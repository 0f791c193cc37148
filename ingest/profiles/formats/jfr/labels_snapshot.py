"""Parses the labels that an agent sends with a JFR recording.

The recording's events refer to these labels by context id and string id. Agents send the labels as the protobuf message
``LabelsSnapshot``::

    map<int64, Context> contexts = 1;    // by the context id of an event
    map<int64, string> strings = 2;
    message Context { map<int64, int64> labels = 1; }    // key and value of a label, both in strings

A map is encoded as repeated messages with a key (field 1) and a value (field 2). The last entry for a key wins.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from ingest.profiles.formats.errors import ConversionError, malformed

#: Limit on contexts, labels and strings combined. Agents send only a few, and the parser is pure Python.
MAX_ENTRIES = 100_000

_VARINT, _FIXED64, _BYTES, _FIXED32 = 0, 1, 2, 5
_FIXED_BYTES = {_FIXED64: 8, _FIXED32: 4}
_MAX_VARINT_BYTES = 10

#: A field value: a number, or the byte range of its content.
_Value = int | tuple[int, int]


@dataclass(frozen=True, slots=True)
class LabelsSnapshot:
    """Labels by context id, and strings by number."""

    contexts: dict[int, tuple[tuple[str, str], ...]] = field(default_factory=dict)  #: sorted by name
    strings: dict[int, str] = field(default_factory=dict)


def read_labels(data: bytes) -> LabelsSnapshot:
    """Parse an uncompressed message. Labels with a missing or empty name or value are dropped. Raises
    ConversionError.
    """
    reader = _Reader(data)
    strings: dict[int, str] = {}
    contexts: dict[int, dict[int, int]] = {}
    for number, value in reader.fields((0, len(data))):
        if number == 1:
            key, content = reader.entry(value)
            contexts[key] = {}
            for inner, label in reader.fields(content if isinstance(content, tuple) else (0, 0)):
                if inner == 1:
                    name, text = reader.entry(label)
                    contexts[key][name] = text if isinstance(text, int) else 0
        elif number == 2:
            key, content = reader.entry(value)
            start, end = content if isinstance(content, tuple) else (0, 0)
            strings[key] = data[start:end].decode("utf-8", "replace")
    named = {
        context: tuple(sorted((strings.get(name, ""), strings.get(text, "")) for name, text in labels.items()))
        for context, labels in contexts.items()
    }
    complete = {context: tuple(pair for pair in labels if all(pair)) for context, labels in named.items()}
    return LabelsSnapshot(complete, strings)


class _Reader:
    """A minimal protobuf reader. Its methods raise ConversionError."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._entries_left = MAX_ENTRIES

    def fields(self, place: tuple[int, int]) -> Iterator[tuple[int, _Value]]:
        """Yield the fields in a byte range, skipping fixed-size fields."""
        position, end = place
        while position < end:
            tag, position = self._varint(position, end)
            number, wire_type = tag >> 3, tag & 7
            if wire_type == _VARINT:
                value, position = self._varint(position, end)
                yield number, value
            elif wire_type == _BYTES:
                size, start = self._varint(position, end)
                position = start + size
                if position > end:
                    raise _damage(start)
                yield number, (start, position)
            elif wire_type in _FIXED_BYTES:
                position += _FIXED_BYTES[wire_type]
            else:
                raise _damage(position)

    def entry(self, value: _Value) -> tuple[int, _Value]:
        """Return the key and value of a map entry. A missing key or value defaults to 0."""
        self._entries_left -= 1
        if self._entries_left < 0:
            raise malformed(f"the labels have more than {MAX_ENTRIES} entries")
        if isinstance(value, int):
            raise malformed("the labels of the recording are not a LabelsSnapshot message")
        found = dict(self.fields(value))
        key = found.get(1, 0)
        return (key if isinstance(key, int) else 0), found.get(2, 0)

    def _varint(self, position: int, end: int) -> tuple[int, int]:
        value = 0
        for index, byte in enumerate(self._data[position : min(end, position + _MAX_VARINT_BYTES)]):
            value |= (byte & 0x7F) << 7 * index
            if byte < 0x80:
                value &= (1 << 64) - 1
                return (value - (1 << 64) if value >> 63 else value), position + index + 1
        raise _damage(position)


def _damage(position: int) -> ConversionError:
    return malformed(f"the labels of the recording are not a LabelsSnapshot message (at byte {position})")
