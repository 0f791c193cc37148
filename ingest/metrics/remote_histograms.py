"""Reads and writes Prometheus' ``Histogram`` message, which remote write 1.0, 2.0 and remote read share."""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from ingest.metrics.histograms import (
    COUNT,
    F64,
    HEAD_NUMBERS,
    HINT,
    KEY_BASE,
    SCHEMA,
    SUM,
    THRESHOLD,
    ZERO,
    Flags,
    Histograms,
    offsets_of,
)
from ingest.metrics.sent_histograms import BucketSide, UncheckedHistograms, running_sums, signed, validate_histograms
from ingest.metrics.sent_samples import SentHistograms
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError, ranges, words
from ingest.profiles.pprof.varint_kernels import BYTES, FIXED64, VARINT
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64, U8

_COUNT_INT, _COUNT_FLOAT, _SUM, _SCHEMA, _THRESHOLD, _ZERO_INT, _ZERO_FLOAT = range(1, 8)
#: The first field number for the negative and for the positive buckets. Each side has three consecutive fields: spans,
#: integer deltas and float counts.
_NEGATIVE, _POSITIVE = 8, 11
_HINT, _TIME, _BOUNDS = 14, 15, 16
#: The field number of histograms in a remote read ``TimeSeries``.
_IN_SERIES: Final = 4
_LOW_32: Final = 0xFFFF_FFFF


def read_histograms(found: Fields, series: int) -> tuple[SentHistograms | None, list[tuple[Rejection, int]]]:
    """Return the valid histograms, and (rejection, count) pairs for the invalid histograms.

    ``series`` is the number of series in the request. Raises MalformedMessageError.
    """
    if not len(found):
        return None, []
    fields, count = found.inner(), len(found)

    def whole(number: int) -> I64:
        return fields.of(number, VARINT).numbers(count)

    def real(number: int) -> F64:
        return fields.of(number, FIXED64).bits(count).view(np.float64)

    is_float = np.zeros(count, np.bool_)
    is_float[fields.of(_COUNT_FLOAT, FIXED64).message] = True
    heads = np.empty((count, HEAD_NUMBERS))
    heads[:, SCHEMA], heads[:, HINT] = signed(whole(_SCHEMA)), whole(_HINT)
    heads[:, THRESHOLD], heads[:, SUM] = real(_THRESHOLD), real(_SUM)
    heads[:, ZERO] = np.where(is_float, real(_ZERO_FLOAT), whole(_ZERO_INT).view(np.uint64))
    heads[:, COUNT] = np.where(is_float, real(_COUNT_FLOAT), whole(_COUNT_INT).view(np.uint64))
    (negative, is_bad), (positive, is_also_bad) = (_side(fields, number, is_float) for number in (_NEGATIVE, _POSITIVE))
    rows, bounds = _floats(fields, _BOUNDS)
    draft = UncheckedHistograms(
        found.message, whole(_TIME), heads, negative, positive, rows, bounds, ~is_float, is_bad | is_also_bad
    )
    return validate_histograms(draft, series)


def _floats(fields: Fields, number: int) -> tuple[I64, F64]:
    """Decode a repeated double field. Return two arrays: each element's histogram index, and each element's value."""
    found = fields.repeated(number, FIXED64)
    sizes, rests = np.divmod(found.end - found.first, 8)
    if rests.any():
        raise MalformedMessageError
    positions = np.repeat(found.first, sizes) + 8 * ranges(np.zeros_like(sizes), sizes)
    return np.repeat(found.message, sizes), words(found.raw, positions).view(np.float64)


def _side(fields: Fields, number: int, is_float: Flags) -> tuple[BucketSide, Flags]:
    """Decode the positive or the negative buckets of each histogram.

    Also returns a mask of the histograms whose spans do not match their bucket counts. No buckets are returned for
    those histograms.
    """
    count = len(is_float)
    differences, offsets = fields.repeated(number + 1).lists(count)
    of_integers = np.repeat(np.arange(count), np.diff(offsets))
    of_floats, floats = _floats(fields, number + 2)
    rows = np.concatenate((of_integers, of_floats))
    counts = np.concatenate((running_sums(signed(differences), offsets), floats))
    spans = fields.of(number)
    gaps, lengths = (spans.inner().columns(len(spans), 2) & _LOW_32).T
    gaps, firsts = signed(gaps), spans.offsets(count)
    is_bad = np.bincount(spans.message, lengths, count) != np.bincount(rows, minlength=count)
    is_bad[spans.message[(gaps < 0) & (np.arange(len(spans)) > firsts[spans.message])]] = True
    is_bad[of_integers[is_float[of_integers]]] = is_bad[of_floats[~is_float[of_floats]]] = True
    starts = running_sums(gaps + lengths, firsts) - lengths
    order = np.argsort(rows, kind="stable")
    order = order[~is_bad[rows[order]]]
    return BucketSide(rows[order], ranges(starts, np.where(is_bad[spans.message], 0, lengths)), counts[order]), is_bad


def written_histograms(times_ms: I64, histograms: Histograms) -> list[bytes]:
    """Encode each histogram as a field of a ``TimeSeries``.

    Varints are padded to a fixed width and each bucket gets its own span, so that encoding can be vectorized.
    """
    heads, keys, rows, count = histograms.heads, histograms.keys, histograms.rows, len(histograms)
    is_custom = histograms.is_custom[rows]
    indices = np.where(is_custom, np.arange(len(rows)) - histograms.offsets[rows], np.abs(keys) - KEY_BASE)
    head = [
        *(_real(*pair) for pair in zip((_COUNT_FLOAT, _SUM), heads.T[[COUNT, SUM]], strict=True)),
        *(_real(*pair) for pair in zip((_THRESHOLD, _ZERO_FLOAT), heads.T[[THRESHOLD, ZERO]], strict=True)),
        _whole(_SCHEMA, _zigzag(heads[:, SCHEMA].astype(np.int64)), 1),
        _whole(_HINT, heads[:, HINT].astype(np.int64), 1),
        _whole(_TIME, times_ms, 7),
    ]
    bounds = np.flatnonzero(is_custom & (keys < np.inf))
    parts = [_by_row(head, np.arange(count), count), _by_row([_real(_BOUNDS, keys[bounds])], rows[bounds], count)]
    is_negative = ~is_custom & (keys < 0)
    for number, is_here in ((_NEGATIVE, is_negative), (_POSITIVE, ~is_negative)):
        here = np.flatnonzero(is_here)
        here = here[np.lexsort((indices[here], rows[here]))]
        gaps = indices[here].astype(np.int64)
        gaps[1:] -= np.where(np.diff(rows[here]) == 0, gaps[:-1] + 1, 0)
        span = np.hstack((_whole(1, _zigzag(gaps), 4), _whole(2, np.ones_like(gaps), 1)))
        size = _whole(number, np.full_like(gaps, span.shape[1]), 1, BYTES)
        parts.append(_by_row([size, span, _real(number + 2, histograms.counts[here])], rows[here], count))
    sizes = sum(pc.binary_length(part).to_numpy() for part in parts)
    tags = _by_row([_whole(_IN_SERIES, np.asarray(sizes), 4, BYTES)], np.arange(count), count)
    found: list[bytes] = pc.binary_join_element_wise(tags, *parts, pa.scalar(b"", tags.type)).to_pylist()
    return found


def _zigzag(numbers: I64) -> I64:
    return (numbers << 1) ^ (numbers >> 63)


def _varints(numbers: I64, width: int) -> U8:
    """Encode numbers as varints padded to ``width`` bytes: uint8[n, width]."""
    septets = (numbers[:, None] >> np.arange(0, 7 * width, 7)) & 0x7F
    found: U8 = (septets | ([0x80] * (width - 1) + [0])).astype(np.uint8)
    return found


def _tagged(number: int, wire_type: int, content: U8) -> U8:
    tag = number << 3 | wire_type
    return np.hstack((_varints(np.full(len(content), tag), 1 if tag < 0x80 else 2), content))


def _whole(number: int, values: I64, width: int, wire_type: int = VARINT) -> U8:
    return _tagged(number, wire_type, _varints(values, width))


def _real(number: int, values: F64) -> U8:
    return _tagged(number, FIXED64, values.astype("<f8").view(np.uint8).reshape(-1, 8))


def _by_row(columns: Sequence[U8], rows: I64, count: int) -> Any:
    """Return an Arrow array with the encoded bytes of each of ``count`` histograms.

    ``rows`` gives, for each encoded row, the index of the histogram that the row belongs to.
    """
    lines = np.hstack(columns)
    offsets = offsets_of(np.bincount(rows, minlength=count)) * lines.shape[1]
    return pa.Array.from_buffers(pa.large_binary(), count, [None, pa.py_buffer(offsets), pa.py_buffer(lines.tobytes())])
