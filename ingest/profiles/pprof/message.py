"""A pprof message as columns. Format converters fill these columns and encode them in one call.

The columns mirror the wire format (https://github.com/google/pprof/blob/main/proto/profile.proto), with indexes instead
of ids: record ``i`` of a table gets the id ``i + 1``. The content is not validated here, because a converter's output
goes through the same validation as any pushed pprof.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np

from ingest.profiles.pprof import encode_kernels as kernels
from ingest.profiles.pprof.encode import function_fields, mapping_fields, scalar_fields, with_type_strings
from ingest.profiles.stacks.columns import I64, U8, U32, U64, SampleType

_SAMPLE_TYPE, _MAPPING, _FUNCTION, _PERIOD_TYPE = 0x0A, 0x1A, 0x2A, 0x5A

#: Maximum size in bytes of a 64-bit varint, a 32-bit varint, and a tag plus length.
_WIDE, _NARROW, _FRAME = 10, 5, 11


def _empty_u32() -> U32:
    return np.zeros(0, np.uint32)


def _empty_u64() -> U64:
    return np.zeros(0, np.uint64)


def _one_offset() -> I64:
    return np.zeros(1, np.int64)


@dataclass(frozen=True, slots=True)
class StringTable:
    """Concatenated strings with their offsets. The first string is empty."""

    offsets: I64  #: int64[S+1], offsets into ``data``; first is 0
    data: U8  #: uint8[total], UTF-8

    @staticmethod
    def of(texts: Sequence[str]) -> StringTable:
        """Build a table from ``texts``, which must start with ``""``. Lone surrogates are replaced with ``?``."""
        encoded = [text.encode("utf-8", "replace") for text in texts]
        offsets = np.zeros(len(encoded) + 1, np.int64)
        np.cumsum([len(text) for text in encoded], out=offsets[1:])
        return StringTable(offsets, np.frombuffer(b"".join(encoded), np.uint8))


@dataclass(frozen=True, slots=True)
class FunctionColumns:
    """The columns of F functions."""

    name: U32  #: uint32[F], string index
    system_name: U32  #: uint32[F], string index
    filename: U32  #: uint32[F], string index
    start_line: I64  #: int64[F]


@dataclass(frozen=True, slots=True)
class MappingColumns:
    """The columns of M mappings."""

    start: U64 = field(default_factory=_empty_u64)  #: uint64[M]
    limit: U64 = field(default_factory=_empty_u64)  #: uint64[M]
    offset: U64 = field(default_factory=_empty_u64)  #: uint64[M]
    filename: U32 = field(default_factory=_empty_u32)  #: uint32[M], string index
    build_id: U32 = field(default_factory=_empty_u32)  #: uint32[M], string index
    flags: U32 = field(default_factory=_empty_u32)  #: uint32[M], ``columns.MAPPING_*`` bits


@dataclass(frozen=True, slots=True)
class LocationColumns:
    """The columns of L locations with K lines in total. The innermost inlined callee comes first."""

    mapping: U32  #: uint32[L], 1 + mapping index; 0 = none
    address: U64  #: uint64[L]
    line_offsets: I64  #: int64[L+1], offsets into the line columns; first is 0
    line_function: U32  #: uint32[K], function index
    line_number: I64  #: int64[K]


@dataclass(frozen=True, slots=True)
class SampleColumns:
    """The columns of N samples. Each sample has T values; all samples together have R locations and P labels."""

    location_offsets: I64  #: int64[N+1], offsets into ``location``; first is 0
    location: U32  #: uint32[R], location index, leaf first
    values: I64  #: int64[T, N]
    label_offsets: I64 = field(default_factory=_one_offset)  #: int64[N+1], offsets into the label columns; or int64[1]
    label_key: U32 = field(default_factory=_empty_u32)  #: uint32[P], string index
    label_str: U32 = field(default_factory=_empty_u32)  #: uint32[P], string index


@dataclass(frozen=True, slots=True)
class PprofMessage:
    """A whole pprof profile as columns.

    ``strings`` does not contain the names of the sample types and the period type; the encoder adds those names.
    """

    sample_types: tuple[SampleType, ...]
    period_type: SampleType  #: both fields empty when the profile has none
    period: int
    time_ns: int
    duration_ns: int
    strings: StringTable
    functions: FunctionColumns
    locations: LocationColumns
    samples: SampleColumns
    mappings: MappingColumns = field(default_factory=MappingColumns)


def encode_message(message: PprofMessage) -> bytes:
    """Encode an uncompressed google.v1.Profile. Raises ValueError if the column lengths are inconsistent.

    An index out of range never causes an out-of-bounds read. Instead, such an index produces a message that validation
    rejects or repairs.
    """
    samples, locations = _consistent_samples(message), _consistent_locations(message.locations)
    offsets, data, types, period = with_type_strings(
        message.strings.offsets, message.strings.data, message.sample_types, message.period_type
    )
    mapping, function = message.mappings, message.functions
    mappings = mapping_fields(
        mapping.start, mapping.limit, mapping.offset, mapping.filename, mapping.build_id, mapping.flags
    )
    functions = function_fields(function.name, function.system_name, function.filename, function.start_line)
    records = (types, period, mappings, functions)
    out = np.empty(
        sum(record.size * _FRAME + len(record) * _FRAME for record in records)
        + samples.values.shape[1] * 3 * _FRAME + len(samples.location) * _NARROW + samples.values.size * _WIDE
        + len(samples.label_key) * 2 * _FRAME
        + len(locations.mapping) * (_FRAME + 3 * _FRAME) + len(locations.line_function) * 3 * _FRAME
        + len(offsets) * _FRAME + len(data),
        np.uint8,
    )  # fmt: skip
    position = kernels.write_records(out, 0, _SAMPLE_TYPE, types)
    position = kernels.write_message_samples(
        out,
        position,
        samples.location_offsets,
        samples.location,
        samples.values,
        samples.label_offsets,
        samples.label_key,
        samples.label_str,
    )
    position = kernels.write_records(out, position, _MAPPING, mappings)
    position = kernels.write_locations(
        out,
        position,
        locations.mapping,
        locations.address,
        np.zeros(len(locations.mapping), np.uint8),
        locations.line_offsets,
        locations.line_function,
        locations.line_number,
    )
    position = kernels.write_records(out, position, _FUNCTION, functions)
    position = kernels.write_strings(out, position, offsets, data)
    if period.any():
        position = kernels.write_records(out, position, _PERIOD_TYPE, period)
    return out[:position].tobytes() + scalar_fields(message.time_ns, message.duration_ns, message.period)


def _consistent_samples(message: PprofMessage) -> SampleColumns:
    """Return the samples with contiguous values and full label offsets. Raises ValueError for inconsistent columns."""
    samples = message.samples
    values = np.ascontiguousarray(samples.values)
    types, count = values.shape
    label_offsets = samples.label_offsets
    if len(label_offsets) == 1 and not len(samples.label_key):
        label_offsets = np.zeros(count + 1, np.int64)
    if types != len(message.sample_types):
        raise ValueError(f"there are {types} rows of values, but {len(message.sample_types)} sample types")
    _check_offsets(samples.location_offsets, count, len(samples.location), "locations of samples")
    _check_offsets(label_offsets, count, len(samples.label_key), "labels of samples")
    if len(samples.label_key) != len(samples.label_str):
        raise ValueError("label keys and values differ in number")
    return SampleColumns(
        samples.location_offsets, samples.location, values, label_offsets, samples.label_key, samples.label_str
    )


def _consistent_locations(locations: LocationColumns) -> LocationColumns:
    """Return the locations unchanged. Raises ValueError for inconsistent columns."""
    _check_offsets(locations.line_offsets, len(locations.mapping), len(locations.line_function), "lines of locations")
    if len(locations.address) != len(locations.mapping) or len(locations.line_number) != len(locations.line_function):
        raise ValueError("columns of locations or lines differ in length")
    return locations


def _check_offsets(offsets: I64, rows: int, items: int, what: str) -> None:
    """Raise ValueError unless ``offsets`` is a valid partition of a list into ranges.

    ``items`` is the length of the list, and ``rows`` is the expected number of ranges.
    """
    fits = (
        len(offsets) == rows + 1
        and offsets[0] == 0
        and offsets[-1] == items
        and bool((offsets[1:] >= offsets[:-1]).all())
    )
    if not fits:
        raise ValueError(f"the offsets of the {what} do not divide their {items} entries into {rows} rows")
