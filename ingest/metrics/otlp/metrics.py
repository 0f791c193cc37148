"""Converts OpenTelemetry metrics to series and samples, as Prometheus' OTLP receiver does.

Field numbers are those of ``opentelemetry/proto/metrics/v1/metrics.proto``. A series key consists of these parts,
separated by 0xff: the metric kind, the name, ``job``, ``instance``, one extra label such as ``le=0.5``, and the raw
attributes.
"""

import base64
import hashlib
import heapq
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from ingest.metrics.otlp.collisions import CounterReading
from ingest.metrics.otlp.exponential import read_exponential
from ingest.metrics.otlp.metric_names import label_name, metric_name
from ingest.metrics.sent_histograms import validate_histograms
from ingest.metrics.sent_samples import MAX_EXEMPLARS, STALE, Exemplar, Metadata, SentHistograms, SentSamples
from ingest.profiles.budget import MAX_SERIES, too_many_items
from ingest.profiles.formats.message_fields import (
    Fields,
    MalformedMessageError,
    TooManyFieldsError,
    ranges,
    walk,
    words,
)
from ingest.profiles.pprof.varint_kernels import BYTES, FIXED64, VARINT
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, Labels
from ingest.scheduling.bounded_cache import bounded_cache
from phlareweb.common.time_units import NS_PER_MS

F64 = NDArray[np.float64]

_GAUGE, _SUM, _HISTOGRAM, _EXPONENTIAL, _SUMMARY = 5, 7, 9, 10, 11  # field numbers in Metric
_ATTRIBUTES: Final = {_GAUGE: 7, _SUM: 7, _HISTOGRAM: 9, _EXPONENTIAL: 1, _SUMMARY: 7}  # field numbers in data points
_FLAGS: Final = {_GAUGE: 8, _SUM: 8, _HISTOGRAM: 10, _EXPONENTIAL: 10, _SUMMARY: 8}
_TYPES: Final = {_GAUGE: "gauge", _HISTOGRAM: "histogram", _EXPONENTIAL: "histogram", _SUMMARY: "summary"}
_ATTRIBUTES_OF_RESOURCE: Final = 1
#: The pseudo metric kind in the key of ``target_info``.
_RESOURCE: Final = 0
_DELTA, _CUMULATIVE = 1, 2
#: Resource attributes that become ``job`` and ``instance``. All other attributes become labels of ``target_info``.
_NAMING: Final = ("service.namespace", "service.name", "service.instance.id")
#: A resource without an instance id gets one from these attributes: the first present one of each row, joined by "/".
#: The name of a pod is unique only within its namespace and cluster.
_IDENTIFYING: Final = (
    ("k8s.cluster.name", "k8s.cluster.uid"),
    ("k8s.namespace.name",),
    ("k8s.pod.name", "k8s.pod.uid", "faas.instance", "host.name", "host.id"),
    ("k8s.container.name", "container.id"),
    ("process.pid",),
)
#: Precedes such an id in a series key. It does not replace a data point's own attribute ``instance``.
_DERIVED: Final = b"\xfe"
_MAX_NESTED: Final = 16
#: Memory limit for all series keys of a request. A key typically takes 200 bytes, but a small request can expand to a
#: million bucket series with long attributes.
_MAX_KEYS_BYTES: Final = 128 << 20
_KEY_BYTES: Final = 64
#: Readings per resource and metric kind that are checked for colliding senders.
_MAX_READINGS: Final = 16
_NOT_SUMMED: Final = Rejection(
    Reason.BAD_REQUEST,
    "Delta temporality is supported only for monotonic metrics. In the SDK, set "
    "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=cumulative.",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class OtlpSamples(SentSamples):
    """The samples of an OTLP request."""

    #: Some data points of senders without an instance id, by the index of their resource, each with its series' name.
    readings: Mapping[int, Mapping[CounterReading, str]]


def read_metrics(message: bytes, colliding: Mapping[int, str] | None = None) -> OtlpSamples | Rejection:
    """Return the series of an ``ExportMetricsServiceRequest``.

    ``colliding`` has the indexes of resources that write to another sender's series, each with the name of one. Their
    data points are rejected, except for deltas, which add up correctly.
    """
    try:
        return _Conversion(message, colliding or {}).samples()
    except TooManyFieldsError as error:
        return too_many_items("series, metrics or attributes", error.limit)
    except MalformedMessageError:
        return Rejection(Reason.BAD_REQUEST, "The body is not an OpenTelemetry ExportMetricsServiceRequest.")


class _Metric(NamedTuple):
    name: str
    owner: bytes  #: the ``job`` and ``instance`` part of its series keys
    metadata: Metadata
    may_collide: bool  #: whether its sender has no instance id
    resource: int  #: index in the request

    @property
    def owner_bytes(self) -> int:
        """Combined length of ``name`` and ``owner``."""
        return len(self.name) + len(self.owner)


@dataclass(frozen=True, slots=True)
class _Points:
    """The data points of all metrics of one kind."""

    kind: int
    metrics: Sequence[_Metric]  #: each point's metric
    fields: Fields
    attributes: Sequence[bytes]
    key_bytes: I64  #: estimated memory per series key of each point
    times_ms: I64
    is_stale: NDArray[np.bool_]
    deltas: I64  #: see :class:`SentSamples`

    def __len__(self) -> int:
        return len(self.metrics)


class _Conversion:
    """Converts one request, accumulating its series."""

    def __init__(self, message: bytes, colliding: Mapping[int, str]) -> None:
        self._message = message
        self._colliding = colliding
        self._keys: list[bytes] = []
        self._keys_bytes = 0
        self._times_ms: list[I64] = [np.zeros(0, np.int64)]
        self._values: list[F64] = [np.zeros(0)]
        self._deltas: list[I64] = [np.zeros(0, np.int64)]
        self._rejected: list[tuple[Rejection, int]] = []
        self._metadata: list[Metadata] = []
        self._exemplars: list[Exemplar] = []
        self._readings: dict[int, dict[CounterReading, str]] = {}

    def samples(self) -> OtlpSamples:
        """Read the request. Raises MalformedMessageError."""
        resources = Fields.of_message(self._message, MAX_SERIES).of(1)
        inner = resources.inner(MAX_SERIES)
        scopes = inner.of(2)
        metrics = scopes.inner(MAX_SERIES).of(2)
        of_resource = scopes.message[metrics.message]
        described = inner.of(1)
        targets = dict(zip(described.message.tolist(), map(_Target, described.texts()), strict=True))
        no_target = _Target(b"")
        owners = [(row, targets.get(row, no_target)) for row in of_resource.tolist()]
        newest_ms = np.zeros(len(resources), np.int64)
        fields = metrics.inner()
        texts = [_by_message(fields.of(number), len(metrics)) for number in (1, 2, 3)]

        def points_of(kind: int) -> _Points:
            data = fields.of(kind)
            points, rows = self._points(kind, data, texts, owners)
            np.maximum.at(newest_ms, of_resource[data.message[rows]], points.times_ms)
            return points

        for kind, add in (
            (_GAUGE, self._add_numbers),
            (_SUM, self._add_numbers),
            (_HISTOGRAM, self._add_histograms),
            (_SUMMARY, self._add_summaries),
        ):
            add(points_of(kind))
        exponential = points_of(_EXPONENTIAL)
        self._add_targets(targets, newest_ms)
        times_ms = np.concatenate(self._times_ms)
        histograms = self._add_exponential(exponential) if len(exponential) else None
        deltas = np.concatenate(self._deltas)
        return OtlpSamples(
            self._keys,
            _labels_of,
            np.minimum(np.arange(len(self._keys) + 1), len(times_ms)),
            times_ms,
            np.concatenate(self._values),
            self._rejected,
            self._metadata,
            self._exemplars,
            histograms,
            deltas if deltas.any() else None,
            readings=self._readings,
        )

    def _points(
        self, kind: int, data: Fields, texts: Sequence[Sequence[str]], owners: Sequence[tuple[int, _Target]]
    ) -> tuple[_Points, I64]:
        """Return the supported data points of one metric kind.

        Also returns, for each point, the index of its metric in ``data``.
        """
        inner = data.inner(2 * MAX_SERIES)
        is_counter = inner.of(3, VARINT).numbers(len(data)) > 0
        metrics = [
            _metric(kind, bool(counts), *owners[row], *(column[row] for column in texts))
            for row, counts in zip(data.message.tolist(), is_counter.tolist(), strict=True)
        ]
        points = inner.of(1)
        self._check_series(len(points))
        is_delta = np.zeros(len(data), np.bool_)
        if kind not in (_GAUGE, _SUMMARY):
            temporality = inner.of(2, VARINT).numbers(len(data))
            # Deltas of non-monotonic sums are rejected: one missing delta would make the total permanently wrong.
            is_delta = (temporality == _DELTA) & (is_counter | (kind != _SUM))
            is_taken = (is_delta | (temporality == _CUMULATIVE))[points.message]
            self._rejected.append((_NOT_SUMMED, int((~is_taken).sum())))
            points = points.at(np.flatnonzero(is_taken))
        if self._colliding:
            is_colliding = np.array([metric.resource in self._colliding for metric in metrics], np.bool_)
            is_rejected = (is_colliding & ~is_delta)[points.message]
            self._rejected.append((_collision(next(iter(self._colliding.values()))), int(is_rejected.sum())))
            points = points.at(np.flatnonzero(~is_rejected))
        fields, count = points.inner(), len(points)
        is_stale = (fields.of(_FLAGS[kind], VARINT).numbers(count) & 1).astype(np.bool_)
        begins_ns, ends_ns = (fields.of(number, FIXED64).bits(count) for number in (2, 3))
        periods = ((ends_ns << 1) ^ (begins_ns << 32) | 1).view(np.int64)
        used = dict.fromkeys(points.message.tolist())
        self._metadata += [metrics[row].metadata for row in used]
        of_points = [metrics[row] for row in points.message.tolist()]
        attributes = fields.of(_ATTRIBUTES[kind]).runs(count, self._message)
        sizes = [len(run) + metric.owner_bytes for run, metric in zip(attributes, of_points, strict=True)]
        supported = _Points(
            kind,
            of_points,
            fields,
            attributes,
            np.array(sizes, np.int64) + _KEY_BYTES,
            (ends_ns // NS_PER_MS).astype(np.int64),
            is_stale,
            np.where(is_delta[points.message] & ~is_stale, periods, 0),
        )
        return supported, points.message

    def _add(self, points: _Points, rows: I64, values: F64, ending: str = "", more: Sequence[bytes] = ()) -> None:
        """For each of ``rows``, add a series with a single float sample.

        If ``more`` is given, it contains one extra label per row.
        """
        self._add_series(points, rows, ending, more)
        self._times_ms.append(points.times_ms[rows])
        self._values.append(np.where(points.is_stale[rows], STALE.view(np.float64), values))

    def _add_readings(self, points: _Points, values: F64) -> None:
        """Choose readings among the series that were added last, which are one per point.

        The series with the smallest keys are chosen, so that the senders of a job choose the same ones.
        """
        starts_ms = points.fields.of(2, FIXED64).bits(len(points)) // NS_PER_MS
        keys = self._keys[len(self._keys) - len(points) :]
        cumulative = np.flatnonzero((points.deltas == 0) & ~points.is_stale & (starts_ms > 0)).tolist()
        rows_by_resource: dict[int, list[int]] = {}
        for row in cumulative:
            if points.metrics[row].may_collide:
                rows_by_resource.setdefault(points.metrics[row].resource, []).append(row)
        for resource, rows in rows_by_resource.items():
            readings = self._readings.setdefault(resource, {})
            for row in heapq.nsmallest(_MAX_READINGS, rows, key=keys.__getitem__):
                series = int.from_bytes(hashlib.blake2b(keys[row], digest_size=8).digest()) >> 1
                count = float(values[row]) if points.metrics[row].metadata.type in ("counter", "histogram") else 0.0
                reading = CounterReading(series, int(starts_ms[row]), int(points.times_ms[row]), count)
                _, name, job, _ = keys[row].split(b"\xff", 3)
                readings[reading] = f"{name.decode():.100} of the job {job.decode()[:100]!r}"

    def _check_series(self, count: int) -> None:
        """Raise TooManyFieldsError if adding ``count`` series would exceed the limit. Called before the series are
        built.
        """
        if len(self._keys) + count > MAX_SERIES:
            raise TooManyFieldsError(MAX_SERIES)

    def _add_series(self, points: _Points, rows: I64, ending: str = "", more: Sequence[bytes] = ()) -> None:
        self._check_series(len(rows))
        self._keys_bytes += int(points.key_bytes[rows].sum())
        if self._keys_bytes > _MAX_KEYS_BYTES:
            raise MalformedMessageError
        row_list = rows.tolist()
        field, end = b"%d\xff" % points.kind, ending.encode() + b"\xff"
        metrics = [points.metrics[row] for row in row_list]
        labels = more or [b""] * len(row_list)
        self._keys += [
            b"".join((field, metric.name.encode(), end, metric.owner, label, b"\xff", points.attributes[row]))
            for metric, label, row in zip(metrics, labels, row_list, strict=True)
        ]
        self._deltas.append(points.deltas[rows])

    def _add_exponential(self, points: _Points) -> SentHistograms:
        """Add a series for each exponential histogram, and return the native histograms.

        These series must be added after all other series.
        """
        first, every = len(self._keys), np.arange(len(points))
        self._add_exemplars(points.fields.of(11), lambda row, value: first + row)
        self._add_series(points, every)
        self._add_readings(points, points.fields.of(4, FIXED64).bits(len(points)).astype(np.float64))
        draft = read_exponential(points.fields, first + every, points.times_ms, points.is_stale)
        histograms, rejected = validate_histograms(draft, len(self._keys))
        self._rejected += rejected
        return histograms

    def _add_numbers(self, points: _Points) -> None:
        values = points.fields.of(4, FIXED64).bits(len(points)).view(np.float64)
        whole = points.fields.of(6, FIXED64)
        values[whole.message] = words(whole.raw, whole.first).view(np.int64)
        first = len(self._keys)
        self._add_exemplars(points.fields.of(5), lambda row, value: first + row)
        self._add(points, np.arange(len(points)), values)
        self._add_readings(points, values)

    def _add_histograms(self, points: _Points) -> None:
        every = np.arange(len(points))
        counts = self._add_sums(points)
        (buckets, size), (bounds, limit) = (_lists(points.fields.of(number), len(points)) for number in (6, 7))
        size = np.minimum(size, limit)
        self._check_series(int(size.sum()))
        rows = np.repeat(every, size)
        within = ranges(np.zeros(len(points), np.int64), size)
        raw = points.fields.raw
        added = np.cumsum(words(raw, buckets[rows] + 8 * within))
        starts = np.cumsum(size) - size
        before = np.concatenate((np.zeros(1, np.uint64), added))[starts]
        limits = words(raw, bounds[rows] + 8 * within).view(np.float64)
        first = len(self._keys)

        def bucket_of(row: int, value: float) -> int:
            place = int(np.searchsorted(limits[starts[row] : starts[row] + size[row]], value))
            return first + (int(starts[row]) + place if place < size[row] else len(limits) + row)

        self._add_exemplars(points.fields.of(8), bucket_of)
        self._add(points, rows, (added - before[rows]).astype(np.float64), "_bucket", _with_numbers(b"le=", limits))
        self._add(points, every, counts, "_bucket", [b"le=+Inf"] * len(points))

    def _add_summaries(self, points: _Points) -> None:
        self._add_sums(points)
        quantiles = points.fields.of(6)
        self._check_series(len(quantiles))
        fields, count = quantiles.inner(), len(quantiles)
        parts, values = (fields.of(number, FIXED64).bits(count).view(np.float64) for number in (1, 2))
        self._add(points, quantiles.message, values, more=_with_numbers(b"quantile=", parts))

    def _add_sums(self, points: _Points) -> F64:
        """Add the ``_count`` and ``_sum`` series of histograms or summaries, and return each point's count."""
        every = np.arange(len(points))
        counts = points.fields.of(4, FIXED64).bits(len(points)).astype(np.float64)
        self._add(points, every, counts, "_count")
        self._add_readings(points, counts)
        sums = points.fields.of(5, FIXED64)
        with_sum = every if points.kind == _SUMMARY else np.unique(sums.message)  # optional for histograms
        self._add(points, with_sum, sums.bits(len(points)).view(np.float64)[with_sum], "_sum")
        return counts

    def _add_exemplars(self, exemplars: Fields, series_of: Callable[[int, float], int]) -> None:
        """Add a limited selection of the exemplars. Exemplars without a trace id are skipped.

        ``series_of`` takes a data point and an exemplar's value, and returns the index of the series that gets the
        exemplar.
        """
        some = exemplars.some(MAX_EXEMPLARS)
        for row, data in zip(some.message.tolist(), some.texts(), strict=True):
            fields = walk(data, 0, len(data))
            parts = {(field, kind): data[start:end] for field, kind, start, end in fields if kind != VARINT}
            if trace := parts.get((5, BYTES)):
                whole, part = parts.get((6, FIXED64)), parts.get((3, FIXED64), bytes(8))
                value = float(int.from_bytes(whole, "little", signed=True) if whole else np.frombuffer(part, "<f8")[0])
                ids = {"span_id": parts.get((4, BYTES), b"").hex(), "trace_id": trace.hex()}
                time_ms = int.from_bytes(parts.get((2, FIXED64), b""), "little") // NS_PER_MS
                own = tuple((name, text) for name, text in ids.items() if text)
                self._exemplars.append(Exemplar(series_of(row, value), own, time_ms, value))

    def _add_targets(self, targets: dict[int, _Target], newest_ms: I64) -> None:
        """Add a ``target_info`` series for each resource that has attributes beyond its job and instance."""
        rows = [row for row, target in targets.items() if newest_ms[row] and target.has_target_info]
        start = b"%d\xfftarget_info\xff" % _RESOURCE
        self._keys += [b"".join((start, targets[row].owner, b"\xff", targets[row].attributes)) for row in rows]
        self._times_ms.append(newest_ms[rows])
        self._values.append(np.ones(len(rows)))
        self._deltas.append(np.zeros(len(rows), np.int64))


class _Target:
    """An OTLP resource, with its ``job`` and ``instance``."""

    def __init__(self, attributes: bytes) -> None:
        self.attributes = attributes
        values = dict(_attributes(attributes, _ATTRIBUTES_OF_RESOURCE))
        namespace, service, instance_id = (_text(values.pop(name, "")) for name in _NAMING)
        job = f"{namespace}/{service}" if namespace and service else service
        instance = instance_id.encode("utf-8", "replace") or _derived_instance(values)
        self.owner = job.encode("utf-8", "replace") + b"\xff" + instance + b"\xff"
        self.has_instance_id = bool(instance_id)
        self.has_target_info = bool(values and (job or instance))


def _derived_instance(attributes: Mapping[str, Any]) -> bytes:
    """Return an instance such as ``web-3/4711`` for a series key, or nothing if no attribute identifies the sender."""
    parts = (next(filter(None, (_text(attributes.get(name)) for name in names)), "") for names in _IDENTIFYING)
    instance = "/".join(filter(None, parts))
    return _DERIVED + instance.encode("utf-8", "replace") if instance else b""


def _collision(series: str) -> Rejection:
    return Rejection(
        Reason.BAD_REQUEST,
        f"Another sender writes to {series}, and mixing the two would give wrong values. Give each process its own "
        "service.instance.id.",
    )


def _metric(
    kind: int, is_counter: bool, resource: int, owner: _Target, name: str, description: str, unit: str
) -> _Metric:
    word = _TYPES.get(kind, "counter" if is_counter else "")
    full = metric_name(name, unit, word)
    metadata = Metadata(full, word or "gauge", description, unit)
    return _Metric(full, owner.owner, metadata, not owner.has_instance_id, resource)


def _by_message(fields: Fields, messages: int) -> list[str]:
    """Return one string field per message, replacing invalid UTF-8."""
    texts = [""] * messages
    for row, text in zip(fields.message.tolist(), fields.texts(), strict=True):
        texts[row] = text.decode("utf-8", "replace")
    return texts


def _lists(fields: Fields, messages: int) -> tuple[I64, I64]:
    """Locate each message's packed fixed64 list. Return the lists' start offsets and their numbers of elements."""
    starts, sizes = np.zeros((2, messages), np.int64)
    starts[fields.message], sizes[fields.message] = fields.first, (fields.end - fields.first) // 8
    return starts, sizes


def _with_numbers(start: bytes, numbers: F64) -> list[bytes]:
    """Return one byte string per number, consisting of the prefix ``start`` and the formatted number.

    Each distinct number is formatted only once.
    """
    distinct, inverse = np.unique(numbers, return_inverse=True)
    texts = [start + _number(value).encode() for value in distinct.tolist()]
    return [texts[index] for index in inverse.tolist()]


def _number(value: float) -> str:
    """Format a number as a label value, without an exponent."""
    if value in (float("inf"), float("-inf")):
        return "+Inf" if value > 0 else "-Inf"
    return np.format_float_positional(value, trim="-")


def _labels_of(key: bytes) -> Labels:
    """Decode a series key to labels."""
    kind, name, job, instance, more, attributes = key.split(b"\xff", 5)
    labels = _attribute_labels(int(kind), attributes)
    if instance.startswith(_DERIVED):
        instance = b"" if labels.get("instance") else instance.removeprefix(_DERIVED)
    extra, _, value = more.decode().partition("=")
    given = {"job": job.decode(), "instance": instance.decode(), extra: value, "__name__": name.decode()}
    labels = labels | {called: value for called, value in given.items() if value}
    return tuple(sorted((called, value) for called, value in labels.items() if value))


@bounded_cache(4 << 20)  # the buckets of a histogram share their attributes
def _attribute_labels(kind: int, attributes: bytes) -> dict[str, str]:
    """Decode the attributes of a series key. Values that map to the same label name are joined with ``;``."""
    field = _ATTRIBUTES.get(kind, _ATTRIBUTES_OF_RESOURCE)
    values: dict[str, list[str]] = {}
    for attribute, value in sorted(_attributes(attributes, field), key=lambda pair: pair[0]):
        if kind != _RESOURCE or attribute not in _NAMING:
            values.setdefault(label_name(attribute), []).append(_text(value))
    return {called: ";".join(texts) for called, texts in values.items()}


def _attributes(data: bytes, wanted: int) -> Iterator[tuple[str, Any]]:
    """Yield the attributes in a protobuf field. ``wanted`` is the field number. Raises MalformedMessageError.

    ``data`` may be a whole message or a slice of a message's fields.
    """
    for field, kind, start, end in walk(data, 0, len(data)):
        if (field, kind) == (wanted, BYTES):
            yield _pair(data, start, end, 0)


def _pair(data: bytes, start: int, end: int, depth: int) -> tuple[str, Any]:
    """Decode a ``KeyValue``."""
    key, value = "", None
    for field, _, first, last in walk(data, start, end):
        if field == 1:
            key = data[first:last].decode("utf-8", "replace")
        elif field == 2:
            value = _value(data, first, last, depth + 1)
    return key, value


def _value(data: bytes, start: int, end: int, depth: int) -> Any:
    """Decode an ``AnyValue``. Raises MalformedMessageError."""
    if depth > _MAX_NESTED:
        raise MalformedMessageError
    value: Any = None
    for field, kind, first, last in walk(data, start, end):
        match field, kind:
            case 1, 2:
                value = data[first:last].decode("utf-8", "replace")
            case 2, 0:
                value = first != 0
            case 3, 0:
                value = first - (1 << 64) if first >> 63 else first
            case 4, 1:
                value = float(np.frombuffer(data, "<f8", 1, first)[0])
            case 5, 2:
                inner = walk(data, first, last)
                value = [_value(data, begin, stop, depth + 1) for number, _, begin, stop in inner if number == 1]
            case 6, 2:
                inner = walk(data, first, last)
                value = dict(_pair(data, begin, stop, depth + 1) for number, _, begin, stop in inner if number == 1)
            case 7, 2:
                value = base64.b64encode(data[first:last]).decode()
    return value


def _text(value: Any) -> str:
    """Format an attribute value as a label value. Lists and maps become JSON."""
    if isinstance(value, str):
        return value
    if isinstance(value, float):
        return _number(value)
    return "" if value is None else msgspec.json.encode(value).decode()
