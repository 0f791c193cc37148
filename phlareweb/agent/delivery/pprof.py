"""Encodes pprof profiles and push requests without the protobuf package, which the profiled program may not have."""

from __future__ import annotations

import gzip
from collections.abc import Collection, Iterable, Mapping
from functools import cache, lru_cache

from phlareweb.agent.delivery.packages import APPLICATION_MAPPING, installed_package
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, ProcessProfile, ValueType

_UINT64_MASK = (1 << 64) - 1
# The tags of the most frequent messages, with a placeholder for each value. Generic encoding takes twice as long.
_FUNCTION = b"\x08%b\x10%b\x18%b\x20%b"  #: id, name, system name, file
_LINE = b"\x08%b\x10%b"  #: function, line
_LOCATION = b"\x08%b%b\x22%c%b"  #: id, mapping field, size of the line, line
_IN_FIRST_MAPPING = b"\x10\x01"


def encode_pprof(
    profile: ProcessProfile, system_names: Mapping[Frame, str] | None = None, packages: Collection[str] = ()
) -> bytes:
    """Return the gzipped ``perftools.profiles.Profile``. Equal profiles give equal bytes.

    The locations of the installed ``packages`` are marked as application code.
    """
    strings = {"": 0}
    functions: dict[tuple[str, str, str], bytes] = {}
    locations: dict[Frame, bytes] = {}  # the id of each, as a varint
    parts = []

    def string(text: str) -> int:
        return strings.setdefault(text, len(strings))

    @cache
    def value_type(pair: ValueType) -> bytes:
        return _integers(string(pair[0]), string(pair[1]))

    @cache
    def add_mapping() -> bytes:
        # The flags say that functions, files and lines are known, so that no tool looks for a binary.
        parts.append(_bytes(3, _integers(1, 0, 0, 0, string(APPLICATION_MAPPING), 0, True, True, True)))
        return _IN_FIRST_MAPPING

    def add_location(frame: Frame) -> bytes:
        name, file, line = frame
        function = name, system_names.get(frame, "") if system_names else "", file
        if function not in functions:
            functions[function] = _varint(len(functions) + 1)
            fields = functions[function], _varint(string(name)), _varint(string(function[1])), _varint(string(file))
            parts.append(_bytes(5, _FUNCTION % fields))
        location = locations[frame] = _varint(len(locations) + 1)
        encoded_line = _LINE % (functions[function], _varint(line))
        mapping = add_mapping() if packages and installed_package(file) in packages else b""
        parts.append(_bytes(4, _LOCATION % (location, mapping, len(encoded_line), encoded_line)))
        return location

    @cache
    def label_fields(labels: LabelPairs) -> bytes:
        return b"".join([_bytes(3, value_type(pair)) for pair in labels])

    schema = profile.schema
    parts += [_bytes(1, value_type(pair)) for pair in schema.sample_types]
    for (stack, labels), values in profile.samples.items():
        sample = _bytes(1, b"".join([locations.get(frame) or add_location(frame) for frame in stack]))
        sample += _bytes(2, b"".join(map(_varint, values)))
        parts.append(_bytes(2, sample + label_fields(labels)))
    parts.append(_integers(profile.start_ns, profile.end_ns - profile.start_ns, first_field=9))
    parts.append(_bytes(11, value_type(schema.period_type)) + _integers(schema.period, first_field=12))
    parts += [_text(6, text) for text in strings]
    return gzip.compress(b"".join(parts), compresslevel=6, mtime=0)


def encode_push_request(series: Iterable[tuple[Mapping[str, str], bytes]]) -> bytes:
    """Encode pprof profiles with their series labels as a ``push.v1.PushRequest``."""
    parts = []
    for labels, pprof in series:
        encoded = b"".join([_bytes(1, _text(1, name) + _text(2, value)) for name, value in labels.items()])
        parts.append(_bytes(1, encoded + _bytes(2, _bytes(1, pprof))))
    return b"".join(parts)


def _integers(*values: int, first_field: int = 1) -> bytes:
    """Encode consecutive integer fields."""
    return b"".join([_varint(field << 3) + _varint(value) for field, value in enumerate(values, first_field) if value])


@lru_cache(maxsize=4096)  # the profiles of a program share most names
def _text(field: int, text: str) -> bytes:
    return _bytes(field, text.encode(errors="backslashreplace"))  # a file name may contain surrogates


def _bytes(field: int, data: bytes) -> bytes:
    return _varint(field << 3 | 2) + _varint(len(data)) + data


@lru_cache(maxsize=4096)  # tags, sizes and ids repeat
def _varint(value: int) -> bytes:
    value &= _UINT64_MASK
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)
