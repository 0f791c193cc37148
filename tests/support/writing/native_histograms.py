"""Native histograms as plain values, in their wire form and their stored form."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Any

import numpy as np

from ingest.metrics.histograms import CUSTOM, KEY_BASE, Histograms
from ingest.storage.metrics.samples import Samples, merged_by_kind
from tests.support.promql.histograms import Histogram, listed, table_of
from tests.support.writing.remote_write import decoded_samples, field, named, varint

SpelledHistograms = dict[str, list[tuple[int, Histogram]]]


def whole(number: int, value: float) -> bytes:
    return varint(number << 3) + varint(int(value))


def real(number: int, value: float) -> bytes:
    return varint(number << 3 | 1) + struct.pack("<d", value)


def zigzag(value: float) -> int:
    return int(2 * value if value >= 0 else -2 * value - 1)


def side(number: int, buckets: Mapping[int, float], *, is_float: bool) -> bytes:
    """Encode the buckets on one side of zero, given by index: first the spans, then the deltas or float counts."""
    indices = sorted(buckets)
    spans: list[list[int]] = []
    for before, index in pairwise([None, *indices]):
        if before is None or index > before + 1:
            spans.append([index if before is None else index - before - 1, 0])
        spans[-1][1] += 1
    written = b"".join(field(number, whole(1, zigzag(gap)) + whole(2, length)) for gap, length in spans)
    counts = [buckets[index] for index in indices]
    if is_float:
        return written + field(number + 2, np.array(counts, "<f8").tobytes())
    return written + field(number + 1, b"".join(varint(zigzag(step)) for step in np.diff([0, *counts]).tolist()))


def sides(one: Histogram) -> tuple[dict[int, float], dict[int, float]]:
    """The negative and the positive buckets by their indices."""
    if one.schema == CUSTOM:
        return {}, {index: count for index, count in enumerate(one.buckets.values()) if count}
    negative = {int(-key) - KEY_BASE: count for key, count in one.buckets.items() if key < 0}
    return negative, {int(key) - KEY_BASE: count for key, count in one.buckets.items() if key > 0}


def message(one: Histogram | str, time_ms: int, *, is_float: bool = False) -> bytes:
    """Encode a remote write ``Histogram``. It is field 4 of a series in version 1, and field 3 in version 2."""
    one = Histogram.parse(one) if isinstance(one, str) else one
    counts = real(2, one.count) + real(7, one.zero) if is_float else whole(1, one.count) + whole(6, one.zero)
    head = real(3, one.sum) + whole(4, zigzag(one.schema)) + real(5, one.threshold) + whole(14, one.hint)
    negative, positive = sides(one)
    bounds = field(16, np.array(list(one.buckets)[:-1], "<f8").tobytes()) if one.schema == CUSTOM else b""
    buckets = side(8, negative, is_float=is_float) + side(11, positive, is_float=is_float)
    return counts + head + buckets + whole(15, time_ms) + bounds


def named_histograms(given: Mapping[str, Sequence[tuple[int, Histogram]]]) -> Samples[Histograms]:
    """The histogram equivalent of :func:`named`."""
    floats = named({name: [(time_ms, 0.0) for time_ms, _ in points] for name, points in given.items()})
    table = table_of([one for points in given.values() for _, one in points])
    return Samples(floats.series, floats.offsets, floats.times_ms, table)


def decoded_samples_by_kind(parts: Iterable[Samples[Any]]) -> dict[str, list[tuple[int, Any]]]:
    """Return the deduplicated samples of all parts. Each series lists its floats, then its histograms."""
    floats, *others = merged_by_kind(parts)
    found: dict[str, list[tuple[int, Any]]] = dict(decoded_samples(floats))
    for one in others:
        values = np.array(listed(one.values), object)
        for name, points in decoded_samples(Samples(one.series, one.offsets, one.times_ms, values)).items():
            found.setdefault(name, []).extend(points)
    return found
