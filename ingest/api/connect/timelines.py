"""Querier methods that return time series and heatmaps.

A heatmap takes two queries: one finds the minimum and maximum value, and one counts the values per bucket. The values
are not fetched, because a tenant may have millions of them.

A timeline may have one point after the end of the range, so that no row is lost when times are rounded to steps.
"""

import math
import uuid
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from ingest.api.connect.responses import TimelineBody
from ingest.api.connect.selection import selection_of
from ingest.api.connect.stacktraces import profiles_header
from ingest.api.proto import querier_pb2
from ingest.api.rpc.codec import Body, MessageBody
from ingest.api.rpc.errors import invalid
from ingest.api.rpc.method import RpcCall, RpcResponse
from ingest.profiles.sample_filter import ExemplarKind
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import ProfileExemplar, TimeSeries
from ingest.wiring import processes
from phlareweb.common.proto import types_pb2

#: Smallest step of a timeline.
_MIN_STEP_SECONDS = 0.001

#: Largest step. Ranges are bounded, so a larger step could only cause an overflow.
_MAX_STEP_SECONDS = 1e9

_EXEMPLARS = {
    types_pb2.EXEMPLAR_TYPE_UNSPECIFIED: ExemplarKind.NONE,
    types_pb2.EXEMPLAR_TYPE_NONE: ExemplarKind.NONE,
    types_pb2.EXEMPLAR_TYPE_INDIVIDUAL: ExemplarKind.INDIVIDUAL,
    types_pb2.EXEMPLAR_TYPE_SPAN: ExemplarKind.SPAN,
}
_COUNTED = {
    querier_pb2.HEATMAP_QUERY_TYPE_UNSPECIFIED: ExemplarKind.INDIVIDUAL,
    querier_pb2.HEATMAP_QUERY_TYPE_INDIVIDUAL: ExemplarKind.INDIVIDUAL,
    querier_pb2.HEATMAP_QUERY_TYPE_SPAN: ExemplarKind.SPAN,
}
#: A label that is added to all series when a source was unavailable, so that chart legends show that the data is
#: incomplete.
_INCOMPLETE = ("incomplete", "true")
_MAX_INT32 = 2**31 - 1


def select_series(call: RpcCall, request: querier_pb2.SelectSeriesRequest) -> RpcResponse:
    """Return one time series of totals per group.

    If the request enables exemplars, each point includes its largest profile or span.
    """
    result = processes.get_querier().select_series(
        selection_of(call, request),
        _step_ms(request.step),
        tuple(request.group_by),
        _limit(request),
        request.aggregation == types_pb2.TIME_SERIES_AGGREGATION_TYPE_AVERAGE,
        _EXEMPLARS[request.exemplar_type],
    )
    lines = result.value
    if not result.sources.complete:
        lines = tuple(replace(line, labels=(*line.labels, _INCOMPLETE)) for line in lines)
    body = _with_exemplars(lines) if any(line.exemplars for line in lines) else TimelineBody(lines)
    return RpcResponse(body, result.sources, profiles_header(result), shows_gaps=bool(lines))


def _with_exemplars(lines: Sequence[TimeSeries]) -> Body:
    response = TimelineBody(lines).message()
    for line, series in zip(lines, response.series, strict=True):
        for point, exemplar in zip(series.points, line.exemplars or (), strict=True):
            if exemplar is not None:
                _add_exemplar(point, exemplar)
    return MessageBody(response)


def select_heatmap(call: RpcCall, request: querier_pb2.SelectHeatmapRequest) -> RpcResponse:
    """Return a heatmap that counts profiles or spans by time and value."""
    if request.start >= request.end:
        raise invalid("start must be before end.")
    with_exemplars = _EXEMPLARS[request.exemplar_type] is not ExemplarKind.NONE
    result = processes.get_querier().heatmap(
        selection_of(call, request),
        _step_ms(request.step),
        tuple(request.group_by),
        _limit(request),
        _COUNTED[request.query_type],
        with_exemplars,
    )
    response = querier_pb2.SelectHeatmapResponse()
    floors = [float(floor) for floor in result.value.floors]
    for line in result.value.series:
        series_message = response.series.add()
        _add_labels(series_message, line.labels)
        for slot in line.slots:
            counts = [min(count, _MAX_INT32) for count in slot.counts]
            target = series_message.slots.add(timestamp=slot.timestamp_ms, y_min=floors, counts=counts)
            for exemplar in slot.exemplars:
                _add_exemplar(target, exemplar)
    return RpcResponse(MessageBody(response), result.sources, profiles_header(result))


def _limit(request: Any) -> int | None:
    if request.limit < 0:
        raise invalid("limit must not be negative.")
    return request.limit or None


def _step_ms(step_seconds: float) -> int:
    if not math.isfinite(step_seconds) or not _MIN_STEP_SECONDS <= step_seconds <= _MAX_STEP_SECONDS:
        raise invalid("step must be a number of seconds, at least 0.001.")
    # Truncate as clients do (to nanoseconds, then milliseconds), so that a step equal to the range does not exceed it.
    return int(step_seconds * 1e9) // 1_000_000


def _add_exemplar(target: Any, exemplar: ProfileExemplar) -> None:
    message = target.exemplars.add(
        timestamp=exemplar.time_ms, profile_id=str(uuid.UUID(bytes=exemplar.profile_id)), value=exemplar.value
    )
    if exemplar.span:
        message.span_id = f"{exemplar.span:016x}"
    if any(exemplar.trace):
        message.trace_id = exemplar.trace.hex()
    _add_labels(message, exemplar.labels)


def _add_labels(target: Any, labels: Labels) -> None:
    for name, value in labels:
        target.labels.add(name=name, value=value)
