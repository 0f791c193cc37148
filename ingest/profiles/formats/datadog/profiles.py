"""Splits a Datadog pprof file, which has about a dozen sample types, into one profile per family of types.

Datadog's samples are individually timestamped, so a file has very many samples. Samples with equal stacks and labels
are summed before any limit is checked. As for all agents, sample labels become series labels, so only low-cardinality
labels are preserved and numbers are removed from thread and task names.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.formats.datadog.sample_types import CPU, LOCK_FAMILIES, Family, meaning_of
from ingest.profiles.formats.datadog.upload import DatadogUpload
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.jfr.rows import distinct, offsets_of, rows_of
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile, decode_pprof
from ingest.profiles.pprof.message import SampleColumns
from ingest.profiles.pprof.rewrite import with_samples, with_time, without_samples
from ingest.profiles.pprof.varint_kernels import VARINT
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64, SampleType

_SPAN: Final = "span_id"
_SENT_SPAN: Final = "span id"
#: Maps the labels that Datadog's profilers set to the names under which they are stored.
_LABELS: Final = {
    "thread name": "thread",
    "task name": "task",
    "trace endpoint": "endpoint",
    _SENT_SPAN: _SPAN,
    "exception type": "exception",
    "lock name": "lock",
    "event": "event",
}
#: Other labels set by the profilers. They are dropped when the upload does not list its custom labels.
_NOT_OF_THE_PROGRAM: Final = frozenset({"local root span id"})
#: Labels whose values may contain a serial number.
_NUMBERED: Final = frozenset({"thread", "task"})
_NUMBER: Final = re.compile(r"[0-9]+")
#: Numbers of the pprof fields Profile.sample, Sample.label and Label.num.
_SAMPLE_FIELD, _LABEL_FIELD, _NUMBER_FIELD = 2, 3, 3
_ID_BYTES: Final = 8
_MAX_SPAN: Final = 1 << 64
_MAX_LOCATION: Final = 1 << 32


@dataclass(frozen=True, slots=True)
class _Samples:
    """N samples with distinct stacks and labels, each with one value per sample type of the file."""

    member: I64  #: int64[N], a sample of the file that has this stack
    labels: Sequence[bytes]  #: per sample: alternating int64 string indexes of name and value
    values: I64  #: int64[N, T]


def convert_file(data: bytes, name: str, upload: DatadogUpload) -> list[tuple[Family, bytes]]:
    """Split an uncompressed pprof file into one pprof message per family of sample types.

    Families whose values are all zero are skipped. If the whole file has only zeros, return one empty profile. Raises
    ConversionError.
    """
    decoded = decode_pprof(data)
    if isinstance(decoded, Rejection):
        raise ConversionError(decoded)
    texts: dict[str, int] = {}
    samples = _sum_equal_samples(decoded, *_label_rows(decoded, upload, texts))
    bare = without_samples(decoded.raw)
    if not decoded.header[wire.TIME_NANOS]:
        bare = with_time(bare, upload.start_ns)
    messages = []
    families = _families(decoded, name)
    for family, columns in families.items():
        if family in LOCK_FAMILIES and upload.lock_capture_percent < 100:
            samples.values[:, [*columns]] = _scaled(samples.values[:, [*columns]], 100 / upload.lock_capture_percent)
        rows = np.flatnonzero((samples.values[:, [*columns]] != 0).any(axis=1))
        if len(rows):
            messages.append((family, _message(decoded, bare, samples, rows, family, columns, list(texts))))
    if not messages:
        family, columns = next(iter(families.items()), (CPU, {}))
        messages = [(family, _message(decoded, bare, samples, np.zeros(0, np.int64), family, columns, []))]
    return messages


def _scaled(values: I64, factor: float) -> I64:
    scaled: NDArray[np.float64] = np.rint(values * factor)
    if np.abs(scaled).max(initial=0) >= float(1 << 63):
        raise malformed("malformed profile: the values are too large to be scaled")
    return scaled.astype(np.int64)


def _families(decoded: DecodedProfile, name: str) -> dict[Family, dict[int, SampleType]]:
    """Group the value columns by family, and map each column to the sample type under which it is stored."""
    families: dict[Family, dict[int, SampleType]] = {}
    for column, (kind, unit) in enumerate(decoded.types.tolist()):
        sent = SampleType(decoded.string(kind), decoded.string(unit))
        family, known = meaning_of(sent, name)
        columns = families.setdefault(family, {})
        columns[column] = known if known not in columns.values() else sent
    return families


def _message(
    decoded: DecodedProfile,
    bare: bytes,
    samples: _Samples,
    rows: I64,
    family: Family,
    columns: Mapping[int, SampleType],
    texts: Sequence[str],
) -> bytes:
    member = samples.member[rows]
    starts, ends = decoded.samples[member, 0], decoded.samples[member + 1, 0]
    labels = [samples.labels[row] for row in rows.tolist()]
    pairs = np.frombuffer(b"".join(labels), np.int64).reshape(-1, 2).astype(np.uint32)
    columns_of = SampleColumns(
        location_offsets=offsets_of(ends - starts),
        location=(decoded.refs[rows_of(starts, ends)] - 1).astype(np.uint32),
        values=np.ascontiguousarray(samples.values[np.ix_(rows, np.array([*columns]))].T),
        label_offsets=offsets_of(np.array([len(label_set) // (2 * _ID_BYTES) for label_set in labels], np.int64)),
        label_key=np.ascontiguousarray(pairs[:, 0]),
        label_str=np.ascontiguousarray(pairs[:, 1]),
    )
    kinds = list(columns.values())
    return with_samples(
        bare, len(decoded.strings), kinds, family.period_type, _period(decoded, family), columns_of, texts
    )


def _period(decoded: DecodedProfile, family: Family) -> int:
    """Return the file's sampling period if it applies to this family of sample types, otherwise 0.

    Datadog writes a time period of 1 ns to mean that the period is unset.
    """
    kind, unit = (decoded.string(int(decoded.header[part])) for part in (wire.PERIOD_TYPE, wire.PERIOD_UNIT))
    period = int(decoded.header[wire.PERIOD])
    is_about = meaning_of(SampleType(kind, unit), "")[0].period_type == family.period_type
    return period if is_about and (period > 1 or unit == "count") else 0


def _label_rows(decoded: DecodedProfile, upload: DatadogUpload, texts: dict[str, int]) -> tuple[I64, I64]:
    """Convert the file's sample labels. Return the new labels, and the number of new labels per original label.

    The new labels are int64[K, 2] pairs of name and value. New strings are added to ``texts``, and are numbered after
    the last entry of the file's string table.
    """

    def index_of(text: str) -> int:
        return len(decoded.strings) + texts.setdefault(text, len(texts))

    sent = np.column_stack((decoded.labels, _numeric_spans(decoded)))
    unique, inverse = np.unique(sent, axis=0, return_inverse=True)
    labels = [
        _stored_label(decoded.string(key), str(span % _MAX_SPAN) if span else decoded.string(value), upload)
        for key, value, span in unique.tolist()
    ]
    pairs = np.array([(index_of(label[0]), index_of(label[1])) if label else (0, 0) for label in labels], np.int64)
    is_stored = np.array([label is not None for label in labels], np.bool_)[inverse.reshape(-1)]
    return pairs.reshape(-1, 2)[inverse.reshape(-1)[is_stored]], is_stored.astype(np.int64)


def _numeric_spans(decoded: DecodedProfile) -> I64:
    """Return each label's numeric span id, or 0 if the label has no such id.

    The ids are read in a second pass over the file, because the decoder reads only string values.
    """
    spans = np.zeros(len(decoded.labels), np.int64)
    keys = [key for key in np.unique(decoded.labels[:, 0]).tolist() if decoded.string(key) == _SENT_SPAN]
    positions = np.flatnonzero(np.isin(decoded.labels[:, 0], keys) & (decoded.labels[:, 1] == 0))
    if len(positions):
        try:
            labels = Fields.of_message(decoded.raw.tobytes()).of(_SAMPLE_FIELD).inner().of(_LABEL_FIELD)
            spans[positions] = labels.at(positions).inner().of(_NUMBER_FIELD, VARINT).numbers(len(positions))
        except MalformedMessageError as error:
            raise malformed(f"malformed profile: {error}") from error
    return spans


def _stored_label(sent: str, text: str, upload: DatadogUpload) -> tuple[str, str] | None:
    """Return the name and value under which a sample label is stored, or None if it is dropped."""
    name = _name_of(sent, upload.own_labels)
    value = _value_of(name, text) if name and text else ""
    return (name, value) if value else None


def _name_of(sent: str, own: frozenset[str] | None) -> str:
    """Return the stored name of a label, or "" if it is dropped."""
    known = _LABELS.get(sent)
    if known:
        return known
    is_own = sent in own if own is not None else sent not in _NOT_OF_THE_PROGRAM
    return sent if is_own and not sent.startswith("__") else ""


def _value_of(name: str, text: str) -> str:
    """Return the normalized value of a label, or "" if it carries no information."""
    if name == _SPAN:
        is_id = text.isascii() and text.isdigit() and len(text) <= len(str(_MAX_SPAN)) and int(text) < _MAX_SPAN
        return f"{int(text):016x}" if is_id else ""
    if name in _NUMBERED:
        return "" if text.isdigit() else _NUMBER.sub("_", text)
    return text


def _sum_equal_samples(decoded: DecodedProfile, labels: I64, counts: I64) -> _Samples:
    """Sum the samples that have equal stacks and labels."""
    count, types = decoded.sample_count, decoded.type_count
    if (np.diff(decoded.samples[:, 1]) != types).any():
        raise malformed("malformed profile: a sample does not have a value for each sample type")
    if len(decoded.refs) and not (decoded.refs.min() > 0 and decoded.refs.max() <= _MAX_LOCATION):
        raise malformed("malformed profile: a location id is 0 or does not fit in 32 bits")
    values = decoded.values.reshape(count, types)
    if float(np.abs(values.astype(np.float64)).sum(axis=0, initial=0).max(initial=0)) >= float(1 << 63):
        raise malformed("malformed profile: the values are too large to be summed")
    stack, _ = _number_slices(decoded.refs, decoded.samples[:, 0])
    label_set, sets = _number_slices(labels, offsets_of(counts)[decoded.samples[:, 2]])
    distinct_keys, sample = distinct(stack * max(1, len(sets)) + label_set)
    sums = np.zeros((len(distinct_keys), types), np.int64)
    np.add.at(sums, sample, values)
    member = np.zeros(len(distinct_keys), np.int64)
    member[sample] = np.arange(count)
    return _Samples(member, [sets[index] for index in label_set[member].tolist()], sums)


def _number_slices(rows: I64, offsets: I64) -> tuple[I64, list[bytes]]:
    """Split ``rows`` into slices at ``offsets``, and deduplicate the slices.

    Returns an id for each slice, and a list of the distinct slices as bytes, indexed by id.
    """
    data, width = np.ascontiguousarray(rows).tobytes(), _ID_BYTES * (rows.shape[1] if rows.ndim > 1 else 1)
    numbers: dict[bytes, int] = {}
    bounds = pairwise((offsets * width).tolist())
    slice_ids = [numbers.setdefault(data[start:end], len(numbers)) for start, end in bounds]
    return np.array(slice_ids, np.int64), list(numbers)
