"""Builds Prometheus remote write requests, and converts their samples to plain values."""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
import pyarrow as pa

from ingest.storage.metrics.samples import Samples, identity_of, labels_of

#: A request in which Prometheus 2.42 sent its own metrics: 500 series with one sample each.
RECORDED = Path(__file__).resolve().parents[2] / "recordings" / "prometheus.snappy"
Spelled = dict[str, list[tuple[int, float]]]


def varint(number: int) -> bytes:
    number &= (1 << 64) - 1
    head = bytearray()
    while number > 0x7F:
        head.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*head, number])


def field(number: int, content: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(len(content)) + content


def series(labels: Mapping[str, str], samples: Sequence[tuple[int, float]], more: bytes = b"") -> bytes:
    """Encode one series of a request. ``more`` holds extra encoded fields of the series."""
    pairs = [field(1, field(1, name.encode()) + field(2, value.encode())) for name, value in labels.items()]
    return field(1, b"".join([*pairs, *_points(samples)]) + more)


def exemplar(trace: str, time_ms: int, value: float) -> bytes:
    """An exemplar of a series in version 1."""
    label = field(1, field(1, b"trace_id") + field(2, trace.encode()))
    return field(3, label + b"\x11" + struct.pack("<d", value) + b"\x18" + varint(time_ms))


def _points(samples: Sequence[tuple[int, float]]) -> list[bytes]:
    return [field(2, b"\x09" + struct.pack("<d", value) + b"\x10" + varint(time_ms)) for time_ms, value in samples]


class Request2:
    """A remote write 2.0 request, whose strings are in a symbol table."""

    def __init__(self) -> None:
        self.symbols = {"": 0}
        self.series: list[bytes] = []

    def symbol(self, text: str) -> int:
        return self.symbols.setdefault(text, len(self.symbols))

    def add(
        self,
        labels: Mapping[str, str],
        samples: Sequence[tuple[int, float]],
        kind: int = 0,
        told: str = "",
        more: bytes = b"",
    ) -> Request2:
        """Add a series. ``kind`` and ``told`` are the metric's metadata, and ``more`` are further fields of
        the series.
        """
        refs = b"".join(varint(self.symbol(text)) for pair in labels.items() for text in pair)
        about = field(5, b"\x08" + varint(kind) + b"\x18" + varint(self.symbol(told))) if kind or told else b""
        self.series.append(field(5, field(1, refs) + b"".join(_points(samples)) + more + about))
        return self

    def exemplar(self, trace: str, time_ms: int, value: float) -> bytes:
        """An exemplar, to be added with its series."""
        refs = varint(self.symbol("trace_id")) + varint(self.symbol(trace))
        return field(4, field(1, refs) + b"\x11" + struct.pack("<d", value) + b"\x18" + varint(time_ms))

    def encoded(self) -> bytes:
        return b"".join([*(field(4, text.encode()) for text in self.symbols), *self.series])


def snappy(message: bytes) -> bytes:
    packed: bytes = pa.Codec("snappy").compress(message, asbytes=True)
    return packed


def named(spelled: Mapping[str, Sequence[tuple[int, float]]]) -> Samples:
    """Return samples from points keyed by metric name. A key such as ``a;pod=b`` adds a label."""
    columns = [point for points in spelled.values() for point in points]
    return Samples(
        [identity_of(_labels(text)) for text in spelled],
        np.cumsum([0, *map(len, spelled.values())]),
        np.array([time_ms for time_ms, _ in columns], np.int64),
        np.array([value for _, value in columns], np.float64),
    )


def decoded_samples(samples: Samples) -> Spelled:
    """The inverse of :func:`named`."""
    found: Spelled = {}
    for row, identity in enumerate(samples.series):
        here = slice(*samples.offsets[row : row + 2].tolist())
        name, *others = [value if key == "__name__" else f"{key}={value}" for key, value in labels_of(identity)]
        found[";".join([name, *others])] = list(
            zip(samples.times_ms[here].tolist(), samples.values[here].tolist(), strict=True)
        )
    return found


def _labels(text: str) -> tuple[tuple[str, str], ...]:
    name, *others = text.split(";")
    return tuple(sorted([("__name__", name), *(tuple(one.split("=")) for one in others)]))  # type: ignore[arg-type]
