"""Decodes an OpenTelemetry profiles request into columns. References between tables are not validated here.

Field numbers are those of ``opentelemetry/proto/profiles/v1development/profiles.proto``.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise, starmap
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError
from ingest.profiles.formats.otlp.revision import TOO_OLD, RevisionSamples
from ingest.profiles.pprof.varint_kernels import FIXED64, LOW, VARINT
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, U8

#: Exporters send a few hundred kilobytes. A malicious request of the maximum size takes a few hundred megabytes of
#: memory.
MAX_REQUEST_BYTES = 32 << 20
#: Maximum number of profiles per request. An agent sends one or two per process on its host.
MAX_PROFILES = 1 << 14
#: Maximum number of fields in the request, its resources and their scopes. Each level has a few per profile.
_MAX_ENVELOPE_FIELDS = 16 * MAX_PROFILES
#: Maximum number of rows per table, and of samples per request.
MAX_ROWS = 1 << 20
#: Maximum number of dictionary attributes, whose values are parsed one by one in Python.
MAX_ATTRIBUTES = 1 << 17

#: Descriptions of invalid samples, by problem code.
PROBLEMS: Final = ("", "has neither values nor timestamps", "has values that do not fit in 64 bits")
_NO_VALUE, _OVERFLOW = 1, 2

_MAX: Final = (1 << 63) - 1


@dataclass(frozen=True, slots=True)
class Dictionary:
    """The tables that all profiles of a request share. Indexes come from the client and are not validated.

    A span is a start and end offset into the request; arrays of spans are int64[2, n].
    """

    data: bytes  #: the whole request
    raw: U8  #: a read-only view of ``data``
    strings: I64  #: spans
    mappings: I64  #: int64[M, 4]: start, limit, offset, filename
    mapping_attributes: I64
    mapping_attribute_offsets: I64  #: int64[M + 1]
    locations: I64  #: int64[L, 2]: mapping, address
    lines: I64  #: int64[, 2]: function, line
    line_offsets: I64  #: int64[L + 1]
    functions: I64  #: int64[F, 4]: name, system name, filename, start line
    trace_ids: I64  #: spans, one per link
    span_ids: I64  #: spans, one per link
    attribute_keys: I64  #: int64[A]
    attribute_values: I64  #: spans
    stacks: I64  #: locations, leaf first
    stack_offsets: I64  #: int64[K + 1]

    @property
    def attribute_count(self) -> int:
        """Number of attributes."""
        return len(self.attribute_keys)

    @property
    def link_count(self) -> int:
        """Number of links."""
        return len(self.trace_ids.T)

    @property
    def has_first_location(self) -> bool:
        """Whether location 0 is a real location, and not the empty placeholder that means "no location"."""
        return bool(self.locations[:1].any() or self.line_offsets[1:2].any())

    @property
    def has_first_mapping(self) -> bool:
        """Whether mapping 0 is a real mapping and not the empty placeholder."""
        return bool(self.mappings[:1].any())

    def text(self, index: int) -> str:
        """Return a string by index, or "" if the index is out of range. Invalid UTF-8 becomes U+FFFD."""
        if not 0 <= index < len(self.strings.T):
            return ""
        start, end = self.strings[:, index].tolist()
        return self.data[start:end].decode("utf-8", "replace")


class OtlpProfile(NamedTuple):
    """One profile of a request. Strings are indexes into the dictionary."""

    resource: Sequence[int]  #: the span of its message
    scope: Sequence[int]
    sample_type: Sequence[int]  #: name and unit
    period_type: Sequence[int]
    period: int
    time_ns: int
    duration_ns: int
    samples: slice
    attributes: slice  #: a slice of ``DecodedRequest.profile_attributes``


@dataclass(frozen=True, slots=True)
class OtlpSamples:
    """The samples of an OTLP request as columns, with a single value per sample."""

    stack: I64  #: int64[N]
    link: I64  #: int64[N], 0 = none
    value: I64  #: int64[N]
    attributes: I64
    attribute_offsets: I64  #: int64[N + 1]


@dataclass(frozen=True, slots=True)
class DecodedRequest:
    dictionary: Dictionary
    profiles: Sequence[OtlpProfile]
    profile_attributes: I64
    samples: OtlpSamples  #: of all profiles
    problems: I64  #: int64[N], each sample's index into PROBLEMS


def decode_request(data: bytes) -> DecodedRequest | Rejection:
    """Decode an ``ExportProfilesServiceRequest``."""
    if len(data) > MAX_REQUEST_BYTES:
        return Rejection(Reason.BODY_TOO_LARGE, f"The request is larger than {MAX_REQUEST_BYTES} bytes.")
    try:
        return _decode(data)
    except ConversionError as error:
        return error.rejection
    except MalformedMessageError as why:
        return Rejection(Reason.MALFORMED_PROFILE, f"The request is not an ExportProfilesServiceRequest: {why}.")


def _decode(data: bytes) -> DecodedRequest:
    request = Fields.of_message(data, _MAX_ENVELOPE_FIELDS)
    resources = request.of(1)
    of_resources = resources.inner(_MAX_ENVELOPE_FIELDS)
    scopes = of_resources.of(2)
    of_scopes = scopes.inner(_MAX_ENVELOPE_FIELDS)
    profiles = of_scopes.of(2)
    if not len(profiles):
        raise ConversionError(Rejection(Reason.NO_PROFILES, "The request contains no profile."))
    if len(profiles) > MAX_PROFILES:
        why = f"The request has {len(profiles)} profiles, at most {MAX_PROFILES} are allowed."
        raise ConversionError(Rejection(Reason.BODY_TOO_LARGE, why))
    dictionaries = request.of(2)
    if not len(dictionaries):
        raise ConversionError(TOO_OLD)
    dictionary = _dictionary(data, dictionaries.inner())
    fields = profiles.inner()
    samples = fields.of(2)
    if len(samples) > MAX_ROWS:
        why = f"The request has {len(samples)} samples, at most {MAX_ROWS} are allowed."
        raise ConversionError(Rejection(Reason.SAMPLES_LIMIT, why))
    resource = of_resources.of(1).spans_of(len(resources))[:, scopes.message]
    scope = of_scopes.of(1).spans_of(len(scopes))
    spans = np.vstack((resource, scope))[:, profiles.message]
    return DecodedRequest(dictionary, *_profiles(fields, samples, spans), *_samples(samples, dictionary))


def _dictionary(data: bytes, tables: Fields) -> Dictionary:
    """Decode the dictionary. If the field occurs several times, the parts are merged, as protobuf specifies."""

    raw = tables.raw
    names = "mappings", "locations", "functions", "links", "strings", "attributes", "stacks"
    bounds = {"attributes": MAX_ATTRIBUTES}
    sent = [_Table.of(tables, number, name, bounds.get(name, MAX_ROWS)) for number, name in enumerate(names, 1)]
    del tables  # the fields of a table take more memory than its rows
    mappings = _mappings(sent[0])
    locations = _locations(sent[1])
    functions = _columns(sent[2], 4)
    links = _links(sent[3])
    strings = sent[4].spans
    attributes = _attributes(sent[5])
    stacks = _stacks(sent[6])
    return Dictionary(data, raw, strings, *mappings, *locations, functions, *links, *attributes, *stacks)


class _Table(NamedTuple):
    """One table of the dictionary, stored as the byte range of each row.

    Storing ranges takes less memory than storing parsed fields.
    """

    raw: U8
    spans: I64

    @classmethod
    def of(cls, sent: Fields, number: int, name: str, most: int) -> _Table:
        """Select the messages with this field number.

        Raises ConversionError if their count exceeds the limit ``most``.
        """
        positions = sent.places(number)
        if len(positions) > most:
            why = f"The dictionary of the request has {len(positions)} {name}, at most {most} are allowed."
            raise ConversionError(Rejection(Reason.BODY_TOO_LARGE, why))
        return cls(sent.raw, sent.spans.take(positions, axis=1))

    @property
    def rows(self) -> int:
        """Number of rows."""
        return len(self.spans.T)

    def fields(self) -> Fields:
        """Return the fields of all rows. Raises MalformedMessageError."""
        return Fields.inside(self.raw, self.spans)


def _columns(sent: _Table, count: int) -> I64:
    return sent.fields().columns(sent.rows, count)


def _mappings(sent: _Table) -> tuple[I64, I64, I64]:
    fields = sent.fields()
    return fields.columns(sent.rows, 4), *fields.repeated(5).lists(sent.rows)


def _locations(sent: _Table) -> tuple[I64, I64, I64]:
    fields = sent.fields()
    lines = _Table.of(fields, 3, "lines", MAX_ROWS)
    return fields.columns(sent.rows, 2), _columns(lines, 2), fields.of(3).offsets(sent.rows)


def _links(sent: _Table) -> tuple[I64, I64]:
    fields = sent.fields()
    return fields.of(1).spans_of(sent.rows), fields.of(2).spans_of(sent.rows)


def _attributes(sent: _Table) -> tuple[I64, I64]:
    fields = sent.fields()
    return fields.of(1, VARINT).numbers(sent.rows), fields.of(2).spans_of(sent.rows)


def _stacks(sent: _Table) -> tuple[I64, I64]:
    return sent.fields().repeated(1).lists(sent.rows)


def _profiles(fields: Fields, samples: Fields, spans: I64) -> tuple[list[OtlpProfile], I64]:
    """Build the profiles from their protobuf fields. Return the profiles and their attribute indexes.

    ``spans`` has the byte ranges of each profile's resource and scope.
    """
    count = spans.shape[1]
    types, period_types = (
        Fields.inside(fields.raw, fields.of(number).spans_of(count)).columns(count, 2) for number in (1, 5)
    )
    times_ns = fields.of(3, FIXED64).bits(count), fields.of(4, VARINT).numbers(count).view(np.uint64)
    # Until OTLP 1.8 attributes are field 12, and field 8 is an identifier.
    is_old = len(fields.of(8)) or len(fields.repeated(12))
    attributes, offsets = fields.repeated(12 if is_old else 11).lists(count)
    rows = zip(
        spans[:2].T.tolist(),
        spans[2:].T.tolist(),
        types.tolist(),
        period_types.tolist(),
        fields.of(6, VARINT).numbers(count).tolist(),
        *(np.minimum(column, _MAX).tolist() for column in times_ns),
        starmap(slice, pairwise(samples.offsets(count).tolist())),
        starmap(slice, pairwise(offsets.tolist())),
        strict=True,
    )
    return list(starmap(OtlpProfile, rows)), attributes


def _samples(samples: Fields, dictionary: Dictionary) -> tuple[OtlpSamples, I64]:
    """Decode the samples, using the field numbers of the request's OTLP revision.

    Returns the sample columns, and a status for each sample as an index into ``PROBLEMS``.
    """
    count, fields = len(samples), samples.inner()
    times = fields.repeated(5, FIXED64)
    time_bytes = np.diff(times.spans, axis=0)[0]
    if (time_bytes % 8).any():
        raise MalformedMessageError("a field's length runs past the end of the message")
    time_count = np.bincount(times.message, time_bytes // 8, count).astype(np.int64)
    sent = RevisionSamples(
        fields, time_count, dictionary.attribute_count, dictionary.link_count, len(dictionary.stack_offsets) - 1
    )
    revision = sent.revision()
    value, value_count, fits = _sums(*fields.repeated(revision.values).lists(count))
    made = OtlpSamples(
        fields.of(1, VARINT).numbers(count),
        fields.of(revision.link, VARINT).numbers(count),
        np.where(value_count, value, time_count),
        *fields.repeated(revision.attributes).lists(count),
    )
    return made, np.where(fits, np.where(value_count | time_count, 0, _NO_VALUE), _OVERFLOW)


def _sums(numbers: I64, offsets: I64) -> tuple[I64, I64, NDArray[np.bool_]]:
    """Return, for each list of numbers, its sum, its length and whether the sum fits in 64 bits."""
    halves = np.zeros((2, len(numbers) + 1), np.int64)
    np.cumsum((numbers >> 32, numbers & LOW), axis=1, out=halves[:, 1:])
    high, low = np.diff(halves[:, offsets])
    high += low >> 32
    return high << 32 | low & LOW, np.diff(offsets), (high >= -1 << 31) & (high < 1 << 31)
