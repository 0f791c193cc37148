"""Decodes pprof bytes into columns. Only the wire format is validated here."""

from dataclasses import dataclass

import numpy as np

from ingest.profiles.pprof import varint_kernels as varint
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, U8

#: Maximum size of the decoded columns per byte of input. A profile that consists of location references needs 8 bytes
#: per input byte. Empty records, which no profiler writes, need up to 28 bytes and take seconds to read.
MAX_BYTES_PER_RAW_BYTE = 12
#: Columns up to this total size are exempt from the ratio.
FREE_BYTES = 1 << 20

#: Number of columns in each table, in the order of the record counts in the header.
COLUMNS = (
    wire.TYPE_COLUMNS,
    wire.SAMPLE_COLUMNS,
    1,  # references
    1,  # values
    wire.LABEL_COLUMNS,
    wire.MAPPING_COLUMNS,
    wire.LOCATION_COLUMNS,
    wire.LINE_COLUMNS,
    wire.FUNCTION_COLUMNS,
    wire.STRING_COLUMNS,
)
#: The reader packs byte positions into 32 bits.
_MAX_RAW_BYTES = (1 << 31) - 1

_MESSAGES = {
    varint.BAD_VARINT: "a number is cut off or longer than 64 bits",
    varint.BAD_LENGTH: "a field's length runs past the end of the message",
    varint.BAD_WIRE_TYPE: "a field has an invalid wire type",
    varint.BAD_FIELD: "a field number is not valid",
}


@dataclass(frozen=True, slots=True)
class DecodedProfile:
    """The tables of a profile as received. Ids and string indices are the sender's and have not been validated.

    All arrays except ``raw`` are int64, with the columns described in :mod:`ingest.profiles.pprof.wire_kernels`.
    Validation and normalisation modify the tables in place, so a decoded profile can be used only once.
    """

    raw: U8  #: uint8[n], read-only view of the message
    header: I64  #: int64[HEADER_SIZE]
    types: I64  #: int64[T, 2]
    samples: I64  #: int64[n + 1, 3]
    refs: I64  #: int64[R], location ids, leaf first
    values: I64  #: int64[V]
    labels: I64  #: int64[L, 2], key and str; numeric labels have str 0
    mappings: I64  #: int64[M, 7]
    locations: I64  #: int64[L + 1, 5]
    lines: I64  #: int64[K, 2]
    functions: I64  #: int64[F, 5]
    strings: I64  #: int64[S, 2]

    @property
    def type_count(self) -> int:
        """Number of sample types."""
        return len(self.types)

    @property
    def sample_count(self) -> int:
        """Number of samples."""
        return len(self.samples) - 1

    def string(self, index: int) -> str:
        """Return a string by index, with invalid UTF-8 replaced by U+FFFD. An index out of range gives an
        empty string.
        """
        if not 0 <= index < len(self.strings):
            return ""
        offset, size = self.strings[index].tolist()
        return self.raw[offset : offset + size].tobytes().decode("utf-8", "replace")


def decode_pprof(data: bytes) -> DecodedProfile | Rejection:
    """Decode an uncompressed pprof message.

    The message is rejected if the decoded columns would be larger than ``FREE_BYTES``, and also more than
    ``MAX_BYTES_PER_RAW_BYTE`` times as large as the message.
    """
    if len(data) > _MAX_RAW_BYTES:
        return Rejection(Reason.PROFILE_SIZE_LIMIT, f"a profile of {len(data)} bytes is too large to decode")
    raw = np.frombuffer(data, np.uint8)
    header = np.zeros(wire.HEADER_SIZE, np.int64)
    status = wire.count_records(raw, header)
    if status != varint.OK:
        return _reject_malformed(status, header)
    types, samples, refs, values, labels, mappings, locations, lines, functions, strings = header.tolist()[:10]
    if _column_bytes(header.tolist()[:10]) > max(FREE_BYTES, MAX_BYTES_PER_RAW_BYTE * len(data)):
        return Rejection(Reason.MALFORMED_PROFILE, "not a pprof message of a profiler: most of its records are empty")
    zeros, empty, i64 = np.zeros, np.empty, np.int64
    decoded = DecodedProfile(
        raw=raw,
        header=header,
        types=zeros((types, wire.TYPE_COLUMNS), i64),
        samples=zeros((samples + 1, wire.SAMPLE_COLUMNS), i64),
        refs=empty(refs, i64),
        values=empty(values, i64),
        labels=empty((labels, wire.LABEL_COLUMNS), i64),
        mappings=empty((mappings, wire.MAPPING_COLUMNS), i64),
        locations=zeros((locations + 1, wire.LOCATION_COLUMNS), i64),
        lines=empty((lines, wire.LINE_COLUMNS), i64),
        functions=zeros((functions, wire.FUNCTION_COLUMNS), i64),
        strings=empty((strings, wire.STRING_COLUMNS), i64),
    )
    status = wire.fill_records(
        raw,
        header,
        decoded.types,
        decoded.samples,
        decoded.refs,
        decoded.values,
        decoded.labels,
        decoded.mappings,
        decoded.locations,
        decoded.lines,
        decoded.functions,
        decoded.strings,
        zeros(wire.SCRATCH_SIZE, i64),
    )
    return decoded if status == varint.OK else _reject_malformed(status, header)


def _column_bytes(counts: list[int]) -> int:
    return 8 * sum(count * columns for count, columns in zip(counts, COLUMNS, strict=True))


def _reject_malformed(status: int, header: I64) -> Rejection:
    """Return the rejection for a wire format error, with the position of the invalid field."""
    position = int(header[wire.ERROR_POSITION])
    return Rejection(
        Reason.MALFORMED_PROFILE, f"not a pprof message: {_MESSAGES[status]} (in the field at byte {position})"
    )
