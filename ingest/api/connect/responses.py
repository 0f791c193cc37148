"""Custom encoders for large responses, for which generic protobuf serialization is too slow.

A flame graph can have a million numbers, and a list of series can have a million labels.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from google.protobuf import json_format

from ingest.api.pprof_message import decode_pprof_message
from ingest.api.proto import querier_pb2
from ingest.profiles.flamegraph.diff import FlameGraphDiff
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import TimeSeries
from ingest.scheduling.cancellation import check_wanted
from phlareweb.common.proto import types_pb2

#: Field numbers of SelectMergeStacktracesResponse.pprof, PprofProfile.profile and SeriesResponse.labels_set.
_PPROF_FIELD, _PROFILE_FIELD, _LABELS_SET_FIELD = 5, 1, 2


@dataclass(frozen=True, slots=True)
class FlameGraphBody:
    """A SelectMergeStacktracesResponse, or SelectMergeSpanProfileResponse, with its flame graph."""

    graph: FlameGraph

    def proto(self) -> bytes:
        """Serialize as binary protobuf."""
        response = querier_pb2.SelectMergeStacktracesResponse()
        _fill(response.flamegraph, self.graph)
        encoded: bytes = response.SerializeToString()
        return encoded

    def json(self) -> bytes:
        """Return canonical JSON."""
        return msgspec.json.encode({"flamegraph": _document(self.graph)})


@dataclass(frozen=True, slots=True)
class FlameGraphDiffBody:
    """A DiffResponse."""

    graph: FlameGraphDiff

    def proto(self) -> bytes:
        """Serialize as binary protobuf."""
        response = querier_pb2.DiffResponse()
        _fill(response.flamegraph, self.graph)
        response.flamegraph.leftTicks = self.graph.left_total
        response.flamegraph.rightTicks = self.graph.right_total
        encoded: bytes = response.SerializeToString()
        return encoded

    def json(self) -> bytes:
        """Return canonical JSON."""
        document = _document(self.graph)
        if self.graph.left_total:
            document["leftTicks"] = str(self.graph.left_total)
        if self.graph.right_total:
            document["rightTicks"] = str(self.graph.right_total)
        return msgspec.json.encode({"flamegraph": document})


@dataclass(frozen=True, slots=True)
class PprofBody:
    """An already encoded google.v1.Profile."""

    encoded: bytes  #: uncompressed

    def proto(self) -> bytes:
        """Return the encoded profile unchanged."""
        return self.encoded

    def json(self) -> bytes:
        """Return canonical JSON. Raises QueryRejectedError if the profile is too large, and QueryCancelledError."""
        profile, samples = decode_pprof_message(self.encoded), []
        for sample in profile.sample:  # one by one, because each frame becomes a Python string
            check_wanted()
            samples.append(msgspec.Raw(msgspec.json.encode(json_format.MessageToDict(sample))))
        profile.ClearField("sample")
        return msgspec.json.encode(json_format.MessageToDict(profile) | ({"sample": samples} if samples else {}))


@dataclass(frozen=True, slots=True)
class PprofFieldBody:
    """A SelectMergeStacktracesResponse that wraps an already encoded google.v1.Profile."""

    encoded: bytes  #: uncompressed

    def proto(self) -> bytes:
        """Serialize as binary protobuf, by wrapping the profile in two length-delimited fields."""
        return _field(_PPROF_FIELD, _field(_PROFILE_FIELD, self.encoded))

    def json(self) -> bytes:
        """Return canonical JSON."""
        return b'{"pprof":{"profile":' + PprofBody(self.encoded).json() + b"}}"


@dataclass(frozen=True, slots=True)
class TimelineBody:
    """A SelectSeriesResponse without exemplars."""

    series: Sequence[TimeSeries]

    def message(self) -> querier_pb2.SelectSeriesResponse:
        """Return the response as a message."""
        response = querier_pb2.SelectSeriesResponse()
        for line in self.series:
            series = response.series.add(
                labels=[types_pb2.LabelPair(name=name, value=text) for name, text in line.labels]
            )
            for timestamp_ms, value in zip(line.timestamps_ms, line.values, strict=True):
                series.points.add(value=value, timestamp=timestamp_ms)
        return response

    def proto(self) -> bytes:
        """Serialize as binary protobuf."""
        encoded: bytes = self.message().SerializeToString()
        return encoded

    def json(self) -> bytes:
        """Return canonical JSON."""
        series = [
            _JsonSeries(
                [msgspec.Raw(_label_json(*label)[1:]) for label in line.labels],
                [
                    _JsonPoint(float(value) or None, str(timestamp_ms) if timestamp_ms else None)
                    for timestamp_ms, value in zip(line.timestamps_ms, line.values, strict=True)
                ],
            )
            for line in self.series
        ]
        return msgspec.json.encode({"series": series} if series else {})


class _JsonPoint(msgspec.Struct, omit_defaults=True, gc=False):
    value: float | None = None
    timestamp: str | None = None


class _JsonSeries(msgspec.Struct, omit_defaults=True):
    labels: list[msgspec.Raw] = []
    points: list[_JsonPoint] = []


@dataclass(frozen=True, slots=True)
class NamesBody:
    """A LabelNamesResponse or LabelValuesResponse. Both have the same wire format."""

    names: Sequence[str]

    def proto(self) -> bytes:
        """Serialize as binary protobuf."""
        encoded: bytes = types_pb2.LabelValuesResponse(names=self.names).SerializeToString()
        return encoded

    def json(self) -> bytes:
        """Return canonical JSON."""
        return msgspec.json.encode({"names": self.names} if self.names else {})


@dataclass(frozen=True, slots=True)
class SeriesBody:
    """A SeriesResponse. Each distinct label is encoded only once."""

    series: Sequence[Labels]
    shown: frozenset[str]  #: label names to include; series that differ only in other labels are merged

    def proto(self) -> bytes:
        """Serialize as binary protobuf."""
        return b"".join(_field(_LABELS_SET_FIELD, encoded) for encoded in self._each_once(_label_proto))

    def json(self) -> bytes:
        """Return canonical JSON."""
        found = [b'{"labels":[' + encoded[1:] + b"]}" if encoded else b"{}" for encoded in self._each_once(_label_json)]
        return b'{"labelsSet":[' + b",".join(found) + b"]}" if found else b"{}"

    def _each_once(self, write: Callable[[str, str], bytes]) -> Iterable[bytes]:
        """Return one byte string per distinct series, containing the series' encoded labels."""
        written = _EncodedLabels(lambda name, value: write(name, value) if name in self.shown else b"")
        return dict.fromkeys(b"".join(map(written.__getitem__, labels)) for labels in self.series)


class _EncodedLabels(dict[tuple[str, str], bytes]):
    """Cache of encoded labels, filled on first access."""

    def __init__(self, write: Callable[[str, str], bytes]) -> None:
        super().__init__()
        self._write = write

    def __missing__(self, label: tuple[str, str]) -> bytes:
        self[label] = written = self._write(*label)
        return written


def _label_proto(name: str, value: str) -> bytes:
    encoded: bytes = types_pb2.Labels(labels=[types_pb2.LabelPair(name=name, value=value)]).SerializeToString()
    return encoded


def _label_json(name: str, value: str) -> bytes:
    """Encode a label as a JSON list item with a leading comma. Canonical JSON omits empty strings."""
    return b"," + msgspec.json.encode({key: text for key, text in (("name", name), ("value", value)) if text})


def _field(number: int, content: bytes) -> bytes:
    """Encode a length-delimited protobuf field."""
    head = bytearray([number << 3 | 2])
    length = len(content)
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    head.append(length)
    return bytes(head) + content


def _fill(target: Any, graph: FlameGraph | FlameGraphDiff) -> None:
    target.names.extend(graph.names)
    for level in graph.levels:
        # The protobuf runtime reads a list eight times faster than a NumPy array.
        target.levels.add().values.extend(level.tolist())
    target.total = graph.total
    target.max_self = graph.max_self


def _document(graph: FlameGraph | FlameGraphDiff) -> dict[str, Any]:
    """Return the canonical JSON document of a flame graph, in which 64-bit integers are strings."""
    document: dict[str, Any] = {
        "names": graph.names,
        "levels": [{"values": _quoted(level.tolist())} for level in graph.levels],
    }
    if graph.total:
        document["total"] = str(graph.total)
    if graph.max_self:
        document["maxSelf"] = str(graph.max_self)
    return document


def _quoted(numbers: list[int]) -> msgspec.Raw:
    if not numbers:
        return msgspec.Raw(b"[]")
    return msgspec.Raw(b'["' + msgspec.json.encode(numbers)[1:-1].replace(b",", b'","') + b'"]')
