"""REST query endpoints for scripts and the UI. They use the same querier as the RPCs."""

import gzip
import uuid
from bisect import bisect_right
from collections.abc import Sized
from dataclasses import replace
from typing import Any

from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.http.json_responses import about_values, json_response
from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.application.named_queries import get_cancelled_queries, get_query_progress
from ingest.profiles.sample_filter import EVERY_SAMPLE, ExemplarKind
from ingest.profiles.stacks.frame_options import EVERY_FRAME
from ingest.querier.points import rest_of, total_of
from ingest.querier.tenants import together
from ingest.querier.timeline_step import fitted_step_ms
from ingest.querier.types import ProfileExemplar, Selection, TimeSeries
from ingest.wiring import processes

_ERRORS = {400: shapes.ErrorResponse, 503: shapes.ErrorResponse}


def _selection(tenants: tuple[str, ...], query: dict[str, Any]) -> Selection:
    choice, frames = query.get("choice", EVERY_SAMPLE), query.get("frame_choice", EVERY_FRAME)
    start_ms, end_ms = query["range_ms"]
    return Selection(tenants, query["matchers"], query["profile_type"], start_ms, end_ms, choice, frames=frames)


def _truncation(entries: Sized, limit: int) -> dict[str, bool]:
    """Return the response field that says whether a listing, read up to one entry past ``limit``, is truncated."""
    return {"is_truncated": len(entries) > limit} if limit else {}


class QueryView(ApiView):
    """A running query."""

    counts_for_health = False

    @extend_schema(operation_id="giveUpQuery", responses={204: None, **_ERRORS})
    def delete(self, request: Request, query: uuid.UUID) -> HttpResponse:
        """Cancel the query that was sent with this id in the header `Phlare-Query-Id`."""
        get_cancelled_queries().add(query)
        return HttpResponse(status=204)

    @extend_schema(operation_id="queryProgress", responses={200: shapes.ProgressResponse, **_ERRORS})
    def get(self, request: Request, query: uuid.UUID) -> HttpResponse:
        """Return the progress of the query that was sent with this id in the header `Phlare-Query-Id`."""
        read, blocks = get_query_progress().of(query)
        return json_response({"blocks_read": read, "blocks": blocks})


class ProfileTypesView(ApiView):
    """Profile types."""

    @extend_schema(
        operation_id="profileTypes",
        parameters=[shapes.RangeQuery],
        responses={200: shapes.ProfileTypesResponse, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the profile types with data in the range, sorted by id."""
        query = self.read_query(shapes.RangeQuery)
        result = processes.get_querier().profile_types(self.tenants(), *query["range_ms"])
        types = [
            {
                "id": profile_type.id,
                "name": profile_type.name,
                "sample_type": profile_type.sample_type,
                "sample_unit": profile_type.sample_unit,
                "period_type": profile_type.period_type,
                "period_unit": profile_type.period_unit,
            }
            for profile_type in result.value
        ]
        return self.result_response(result, profile_types=types)


class LabelNamesView(ApiView):
    """Label names."""

    @extend_schema(
        operation_id="labelNames", parameters=[shapes.SelectorQuery], responses={200: shapes.NamesResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """List the sorted label names of the matching series, including private labels."""
        query = self.read_query(shapes.SelectorQuery)
        result = processes.get_querier().label_names(_selection(self.tenants(), query))
        return self.result_response(result, names=list(result.value))


class LabelValuesView(ApiView):
    """Values of a label."""

    @extend_schema(
        operation_id="labelValues",
        parameters=[shapes.ListingQuery],
        responses={200: shapes.LabelValuesResponse, **_ERRORS},
    )
    def get(self, request: Request, name: str) -> HttpResponse:
        """List the values of one label over the matching series, sorted."""
        query = self.read_query(shapes.ListingQuery)
        limit = query["limit"]
        result = processes.get_querier().label_values(_selection(self.tenants(), query), name, limit and limit + 1)
        return self.result_response(
            result, names=list(result.value[: limit or None]), **_truncation(result.value, limit)
        )


class SeriesView(ApiView):
    """Label sets."""

    @extend_schema(
        operation_id="series", parameters=[shapes.SeriesQuery], responses={200: shapes.SeriesResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """List the distinct label sets of the matching series."""
        query = self.read_query(shapes.SeriesQuery)
        names, limit = shapes.comma_separated(query["labels"]), query["limit"]
        result = processes.get_querier().series(_selection(self.tenants(), query), names, limit and limit + 1)
        series = list(map(dict, result.value[: limit or None]))
        return self.result_response(result, series=series, **_truncation(result.value, limit))


class FlameGraphView(ApiView):
    """Flame graph."""

    @extend_schema(
        operation_id="flamegraph",
        parameters=[shapes.FunctionGraphQuery],
        responses={200: shapes.FlameGraphResponse, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """Merge the matching profiles into one flame graph."""
        query = self.read_query(shapes.FunctionGraphQuery)
        result = processes.get_querier().merge_stacktraces(_selection(self.tenants(), query), query["max_nodes"])
        graph = result.value
        return self.result_response(
            result,
            **about_values(query["profile_type"]),
            names=graph.names,
            levels=graph.levels,
            total=graph.total,
            max_self=graph.max_self,
            hidden_nodes=graph.hidden_nodes,
            hidden=graph.hidden,
        )


class ProfileView(ApiView):
    """Merged profile."""

    @extend_schema(
        operation_id="profile",
        parameters=[shapes.FlameGraphQuery],
        responses={(200, "application/octet-stream"): OpenApiTypes.BINARY, **_ERRORS},
    )
    def get(self, request: Request) -> HttpResponse:
        """Merge the matching profiles into one gzipped pprof file, for `go tool pprof`."""
        query = self.read_query(shapes.FlameGraphQuery)
        result = processes.get_querier().merge_profile(_selection(self.tenants(), query), query["max_nodes"] or None)
        response = HttpResponse(
            gzip.compress(result.value, compresslevel=1, mtime=0), content_type="application/octet-stream"
        )
        response["Content-Disposition"] = 'attachment; filename="profile.pb.gz"'
        return self.with_result_headers(result, response)


class TimelineView(ApiView):
    """Timeline."""

    @extend_schema(
        operation_id="timeline", parameters=[shapes.TimelineQuery], responses={200: shapes.TimelineResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """Return values over time. The point at t covers the profiles with a timestamp in [t - step, t)."""
        query = self.read_query(shapes.TimelineQuery)
        querier, selection, step_ms = processes.get_querier(), _in_steps(self.tenants(), query), query["step"]
        group_by, limit = shapes.comma_separated(query["group_by"]), query["limit"] or None
        result = querier.select_series(selection, step_ms, group_by, limit and limit + 1, False)
        if query["is_default_step"]:
            step_ms = fitted_step_ms(querier, selection, group_by, step_ms, result.value)
        if step_ms != query["step"]:
            result = querier.select_series(selection, step_ms, group_by, limit and limit + 1, False)
        lines = [line for series in result.value[:limit] if (line := _after(series, selection.start_ms)).values]
        rest = []
        if limit and len(result.value) > limit:
            ungrouped = querier.select_series(selection, step_ms, (), None, False)
            result = replace(result, sources=together([result.sources, ungrouped.sources]))
            rest = [rest_of(_after(whole, selection.start_ms), lines) for whole in ungrouped.value]
        return self.result_response(
            result,
            **about_values(query["profile_type"]),
            step_ms=step_ms,
            series=list(map(_line, lines)),
            total=total_of([*lines, *rest]),
            **({"rest": _line(rest[0])} if rest else {}),
        )


def _in_steps(tenants: tuple[str, ...], query: dict[str, Any]) -> Selection:
    """Return the selection of a timeline or heatmap, which starts one millisecond early.

    The querier names a step by its last millisecond, as Pyroscope does, and the first step ends at the selection's
    start. That step is dropped, so that the others cover exactly the query's range.
    """
    selection = _selection(tenants, query)
    return replace(selection, start_ms=max(1, selection.start_ms - 1))


def _after(series: TimeSeries, start_ms: int) -> TimeSeries:
    first = bisect_right(series.timestamps_ms, start_ms)
    return replace(series, timestamps_ms=series.timestamps_ms[first:], values=series.values[first:])


def _line(series: TimeSeries) -> dict[str, Any]:
    line: dict[str, Any] = {
        "labels": dict(series.labels),
        "timestamps_ms": [last_ms + 1 for last_ms in series.timestamps_ms],
        "values": series.values,
        "total": series.total,
    }
    if series.average is not None:
        line |= {
            "average": series.average.value,
            "covered_ms": series.average.covered_ms,
            "contribution": series.average.contribution,
        }
    return line


class HeatmapView(ApiView):
    """Heatmap."""

    @extend_schema(
        operation_id="heatmap", parameters=[shapes.HeatmapQuery], responses={200: shapes.HeatmapResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """Count profiles or spans by time and value. Each bucket includes its largest profile or span as an
        exemplar.
        """
        query = self.read_query(shapes.HeatmapQuery)
        selection, counted = _in_steps(self.tenants(), query), ExemplarKind(query["counted"])
        result = processes.get_querier().heatmap(selection, query["step"], (), None, counted, exemplars=True)
        slots = [
            {
                "timestamp_ms": slot.timestamp_ms + 1,
                "counts": slot.counts,
                "exemplars": [_exemplar(exemplar) for exemplar in slot.exemplars],
            }
            for line in result.value.series
            for slot in line.slots
            if slot.timestamp_ms > selection.start_ms
        ]
        return self.result_response(
            result,
            unit=query["profile_type"].sample_unit,
            step_ms=query["step"],
            floors=result.value.floors,
            slots=slots,
        )


def _exemplar(exemplar: ProfileExemplar) -> dict[str, Any]:
    return {
        "time_ms": exemplar.time_ms,
        "profile_id": str(uuid.UUID(bytes=exemplar.profile_id)),
        "span_id": f"{exemplar.span:016x}" if exemplar.span else "",
        "value": exemplar.value,
        "labels": dict(exemplar.labels),
    }
