"""Decodes Prometheus remote write requests: snappy-compressed protobuf with series, labels and samples.

See https://prometheus.io/docs/specs/prw/remote_write_spec/ and remote_write_spec_2_0/. Created timestamps of counters
are ignored.

A schema-less kernel (:mod:`ingest.profiles.formats.field_kernels`) locates the fields of many messages at once, and
NumPy extracts the values. The protobuf runtime would create an object per sample. Remote write 1.0 is the most common
protocol, so it has a specialised kernel that needs no table of fields.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import pairwise
from typing import Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.metrics.remote_histograms import read_histograms
from ingest.metrics.sent_samples import MAX_EXEMPLARS, MAX_METADATA_CHARS, Exemplar, Metadata, SentSamples
from ingest.metrics.write_kernels import KEY_BYTES, OTHERS, SAMPLES, read_series
from ingest.profiles.budget import MAX_SERIES, too_many_items
from ingest.profiles.decompression import decompress
from ingest.profiles.formats.field_kernels import TABLE_ROWS
from ingest.profiles.formats.message_fields import MAX_FIELDS, Fields, MalformedMessageError, TooManyFieldsError, walk
from ingest.profiles.pprof.varint_kernels import BYTES, FIXED64, VARINT
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.byte_strings import ByteStrings
from ingest.profiles.stacks.columns import I64, Labels
from ingest.scheduling.bounded_cache import bounded_cache

_SNAPPY: Final = pa.Codec("snappy")
#: Snappy's maximum expansion ratio: a 3-byte copy element yields 64 bytes.
_MAX_GROWTH: Final = 22
#: Maximum size of the length prefix, a 32-bit varint.
_LENGTH_BYTES: Final = 5
#: Limit on the expanded size of all labels. A small request can reference a long string a million times.
_MAX_LABELS_BYTES: Final = 128 << 20
#: This much of a field of metadata has all characters that are stored, also after a suffix is removed.
_METADATA_BYTES: Final = 4 * MAX_METADATA_CHARS + len("_bucket")
#: Indexed by the protocol's metric type.
_TYPES: Final = ("unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset")
#: Metric types that consist of several series, and the name suffixes of those series.
_FAMILIES: Final = frozenset({"histogram", "gaugehistogram", "summary"})
_MEMBER: Final = re.compile("_(bucket|sum|count)$")


def unpack_snappy(body: bytes, max_bytes: int) -> bytes | Rejection:
    """Return the content of a snappy block. A block that declares more than ``max_bytes`` is not decompressed."""
    return decompress(body, _decode_snappy, max_bytes, max_ratio=max_bytes)  # the format itself bounds the ratio


def _decode_snappy(body: bytes, bound: int) -> tuple[int, bytes | Rejection]:
    size_bytes = 0
    for index, byte in enumerate(body[:_LENGTH_BYTES]):
        size_bytes |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            break
    else:
        return 0, Rejection(Reason.BAD_REQUEST, "The body is not compressed with snappy.")
    if size_bytes > bound:
        return size_bytes, b""
    with suppress(OSError, ValueError):
        if size_bytes <= _MAX_GROWTH * len(body):
            return size_bytes, _SNAPPY.decompress(body, size_bytes, asbytes=True)
    return 0, Rejection(Reason.BAD_REQUEST, "The body is not compressed with snappy, or it is damaged.")


def read_version_1(message: bytes) -> SentSamples | Rejection:
    """Return the series of a ``prometheus.WriteRequest``."""
    return _read(_version_1, message, "a Prometheus remote write 1.0 request (WriteRequest)")


def read_version_2(message: bytes) -> SentSamples | Rejection:
    """Return the series of an ``io.prometheus.write.v2.Request``."""
    return _read(_version_2, message, "a Prometheus remote write 2.0 request")


def _read(reader: Callable[[bytes], SentSamples], message: bytes, expected: str) -> SentSamples | Rejection:
    try:
        return reader(message)
    except TooManyFieldsError as error:
        return too_many_items("series, strings or samples", error.limit)
    except MalformedMessageError:
        return Rejection(Reason.BAD_REQUEST, f"The body is not {expected}.")


def _version_1(message: bytes) -> SentSamples:
    fields = Fields.of_message(message, MAX_SERIES)
    keys, offsets, times_ms, values, others = _series(fields.of(1))
    histograms, rejected = read_histograms(others.of(4), len(keys))
    return SentSamples(
        keys,
        _labels_of_messages,
        offsets,
        times_ms,
        values,
        histograms=histograms,
        refused=rejected,
        metadata=[_metadata(message) for message in fields.of(3).texts()],
        exemplars=_exemplars(others.of(3), lambda labels, count: map(_labels_of_messages, labels.runs(count, message))),
    )


def _series(found: Fields) -> tuple[ByteStrings, I64, I64, NDArray[np.float64], Fields]:
    """Return the series' keys, sample offsets, timestamps, values and remaining fields."""
    offsets = np.zeros((2, len(found) + 1), np.int64)  # key offsets and sample offsets
    capacity = np.array([len(found), len(found.raw), 0])  # most series have one sample and no other fields
    while True:
        counts = np.zeros(3, np.int64)
        times_ms, values = np.empty(capacity[SAMPLES], np.int64), np.empty(capacity[SAMPLES], np.uint64)
        keys, others = np.empty(capacity[KEY_BYTES], np.uint8), np.empty((TABLE_ROWS, capacity[OTHERS]), np.int64)
        status = read_series(
            found.raw, found.first, found.end, counts, keys, offsets[0, 1:], offsets[1, 1:], times_ms, values, others
        )
        if status < 0:
            raise MalformedMessageError
        if max(counts[SAMPLES], counts[OTHERS]) > MAX_FIELDS:
            raise TooManyFieldsError(MAX_FIELDS)
        if (counts <= capacity).all():
            break
        capacity = counts
    here = slice(int(counts[SAMPLES]))
    return (
        ByteStrings(keys, offsets[0]),
        offsets[1],
        times_ms[here],
        values[here].view(np.float64),
        Fields(found.raw, others[:, : counts[OTHERS]]),
    )


def _version_2(message: bytes) -> SentSamples:
    fields = Fields.of_message(message, 2 * MAX_SERIES)  # series and symbols
    texts, series = fields.of(4).texts(), fields.of(5)
    inner = series.inner()
    labels, samples = inner.of(1), inner.of(2)
    names, bounds = _numbered(texts, labels, len(series))
    histograms, rejected = read_histograms(inner.of(3), len(series))
    return SentSamples(
        _joined(texts, names, bounds),
        _labels_of_texts,
        samples.offsets(len(series)),
        *_points(samples),
        histograms=histograms,
        refused=rejected,
        metadata=list(_distinct_metadata(texts, names, bounds, inner.of(5))),
        exemplars=_exemplars(
            inner.of(4),
            lambda labels, count: map(_labels_of_texts, _joined(texts, *_numbered(texts, labels, count))),
        ),
    )


def _points(samples: Fields) -> tuple[I64, NDArray[np.float64]]:
    """Return times and values of samples."""
    fields = samples.inner()
    times_ms = fields.of(2, VARINT).numbers(len(samples))
    return times_ms, fields.of(1, FIXED64).bits(len(samples)).view(np.float64)


def _exemplars(found: Fields, labels_of: Callable[[Fields, int], Iterable[Labels]]) -> list[Exemplar]:
    """Decode at most ``MAX_EXEMPLARS`` evenly spaced exemplars.

    ``labels_of`` is called with the exemplars' label fields and the number of exemplars, and returns the labels of each
    exemplar.
    """
    if not len(found):
        return []
    some = found.some(MAX_EXEMPLARS)
    fields, count = some.inner(), len(some)
    times_ms, values = fields.of(3, VARINT).numbers(count), fields.of(2, FIXED64).bits(count).view(np.float64)
    own = [
        tuple((_valid_utf8(name), _valid_utf8(value)) for name, value in label_set)
        for label_set in labels_of(fields.of(1), count)
    ]
    return list(map(Exemplar, some.message.tolist(), own, times_ms.tolist(), values.tolist(), strict=True))


def _numbered(texts: list[bytes], labels: Fields, messages: int) -> tuple[I64, I64]:
    """Return the symbol table indexes of all label names and values, as one flat array.

    Also returns the offset in that array at which each message's indexes begin.
    """
    names, bounds = labels.lists(messages)
    if (np.diff(bounds) % 2).any() or (names.view(np.uint64) >= len(texts)).any():
        raise MalformedMessageError
    return names, bounds


def _joined(texts: list[bytes], names: I64, bounds: I64) -> list[bytes]:
    """Build each series' key by concatenating its symbols, each terminated by 0xff."""
    closed = [text + b"\xff" for text in texts]
    sizes = np.array([len(text) for text in closed], np.int64)
    if sizes[names].sum() > _MAX_LABELS_BYTES or b"".join(closed).count(b"\xff") != len(closed):
        raise MalformedMessageError  # too large, or a symbol contains 0xff, which is invalid UTF-8
    numbers = names.tolist()
    return [b"".join([closed[name] for name in numbers[begin:end]]) for begin, end in pairwise(bounds.tolist())]


def _distinct_metadata(texts: list[bytes], names: I64, bounds: I64, metadata: Fields) -> Iterator[Metadata]:
    """Yield the distinct metadata of a request. In remote write 2.0, every series repeats the metadata of
    its metric.
    """
    fields, count = metadata.inner(), len(metadata)
    about = [fields.of(number, VARINT).numbers(count) for number in (1, 3, 4)]
    named = np.concatenate(about[1:])
    if not count or b"__name__" not in texts or named.min() < 0 or named.max() >= len(texts):
        return
    is_name = names[::2] == texts.index(b"__name__")
    metrics = np.zeros(len(bounds) - 1, np.int64)
    metrics[np.repeat(np.arange(len(metrics)), np.diff(bounds) // 2)[is_name]] = names[1::2][is_name]
    columns = [column.tolist() for column in (metrics[metadata.message], *about)]
    starts = [text[:_METADATA_BYTES] for text in texts]  # all metrics may refer to one long text
    for metric, kind, help_text, unit in dict.fromkeys(zip(*columns, strict=True)):
        if kind or help_text or unit:
            yield _family(starts[metric], kind, starts[help_text], starts[unit])


@bounded_cache(8 << 20)
def _family(metric: bytes, kind: int, help_text: bytes, unit: bytes) -> Metadata:
    """Return the metadata of the metric family that a series belongs to."""
    name, word = _lossy_text(metric), _word(kind)
    return Metadata(
        _MEMBER.sub("", name) if word in _FAMILIES else name, word, _lossy_text(help_text), _lossy_text(unit)
    )


def _metadata(message: bytes) -> Metadata:
    """Decode a ``MetricMetadata``. Prometheus sends metadata separately from samples, once a minute."""
    found = {field: (start, message[start:end]) for field, _, start, end in walk(message, 0, len(message))}
    name, help_text, unit = (_lossy_text(found.get(number, (0, b""))[1]) for number in (2, 4, 5))
    return Metadata(name, _word(found.get(1, (0, b""))[0]), help_text, unit)


def _lossy_text(raw: bytes) -> str:
    return raw.decode("utf-8", "replace")


def _word(kind: int) -> str:
    return _TYPES[kind] if 0 <= kind < len(_TYPES) else _TYPES[0]


def _labels_of_messages(key: bytes) -> Labels:
    """Decode the labels in a slice of an encoded ``TimeSeries``."""
    pairs = []
    for field, kind, start, end in walk(key, 0, len(key)):
        if (field, kind) == (1, BYTES):
            texts = {number: key[first:last] for number, wire, first, last in walk(key, start, end) if wire == BYTES}
            pairs.append((texts.get(1, b""), texts.get(2, b"")))
    return _sorted(pairs)


def _labels_of_texts(key: bytes) -> Labels:
    texts = key.split(b"\xff")
    return _sorted(list(zip(texts[:-1:2], texts[1::2], strict=True)))


def _sorted(pairs: list[tuple[bytes, bytes]]) -> Labels:
    return tuple(sorted((_text(name), _text(value)) for name, value in pairs if value))


def _valid_utf8(text: str) -> str:
    return _lossy_text(text.encode("utf-8", "surrogateescape"))


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")
