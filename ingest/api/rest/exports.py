"""REST endpoints for file exports, top functions and diffs.

Files are served as sandboxed attachments, because function names are untrusted and sanitising them would change the
data.
"""

import gzip
from dataclasses import asdict, replace
from typing import Any

from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import extend_schema
from rest_framework.request import Request

from ingest.api.http.compression import compress
from ingest.api.http.json_responses import about_values
from ingest.api.http.rejections import raise_if_rejected
from ingest.api.otlp_message import otlp_request
from ingest.api.rest import export_serializers as shapes
from ingest.api.rest.serializers import ErrorResponse, FramesQuery, ProfileQuery, SampleQuery
from ingest.api.rest.view import ApiView
from ingest.profiles.exports.caption import Caption
from ingest.profiles.exports.formats import EXPORTERS, Exporter, ExportFormat, ExportInput, file_name
from ingest.profiles.exports.top_table import top_diff
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.sample_filter import EVERY_SAMPLE
from ingest.profiles.stacks.frame_options import EVERY_FRAME
from ingest.profiles.stacks.namesakes import with_distinct_names
from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, Selection
from ingest.wiring import processes

_BYTES = "application/octet-stream"
_ERRORS = {400: ErrorResponse, 503: ErrorResponse}

#: Media types of exports. The binary type comes first, because generated clients use the first media type for every
#: format.
_CONTENT_TYPES = sorted(
    {exporter.content_type.partition(";")[0] for exporter in EXPORTERS.values()},
    key=lambda kind: (kind != _BYTES, kind),
)
_SHAPES = {"application/json": OpenApiTypes.OBJECT}

#: Formats that are compressed already.
_PACKED = (ExportFormat.PPROF, ExportFormat.PARQUET)


def _selection(tenants: tuple[str, ...], query: dict[str, Any]) -> Selection:
    choice, frames = query.get("choice", EVERY_SAMPLE), query.get("frame_choice", EVERY_FRAME)
    start_ms, end_ms = query["range_ms"]
    return Selection(tenants, query["matchers"], query["profile_type"], start_ms, end_ms, choice, frames=frames)


def _sides(tenants: tuple[str, ...], query: dict[str, Any]) -> list[Selection]:
    return [replace(_selection(tenants, query[side]), frames=query["frame_choice"]) for side in ("left", "right")]


def _filters(request: Request) -> str:
    """Return the parameters of an export that select samples or frames, as they were given."""
    fields = {*SampleQuery().fields, *FramesQuery().fields} - {*ProfileQuery().fields}
    given = request.query_params
    return " ".join(f"{name}={text}" for name in sorted(fields) for text in given.getlist(name) if text)


class ExportView(ApiView):
    """A merged profile as a file."""

    @extend_schema(
        operation_id="export",
        parameters=[shapes.ExportQuery],
        responses={
            **{(200, kind): _SHAPES.get(kind, OpenApiTypes.BINARY) for kind in _CONTENT_TYPES},
            **_ERRORS,
        },
    )
    def get(self, request: Request) -> HttpResponse:
        """Merge the matching profiles and return them as a file download."""
        query = self.read_query(shapes.ExportQuery)
        chosen = ExportFormat(query["format"])
        exporter = EXPORTERS[chosen]
        caption = Caption(query["query"], query["profile_type"], query["from"], query["until"], _filters(request))
        result = self.file_content(chosen, exporter, caption, query)
        response = HttpResponse(result.value, content_type=exporter.content_type)
        response["Content-Disposition"] = f'attachment; filename="{file_name(caption, exporter.extension)}"'
        # Function names are untrusted, so a browser must never run the file as content of this site.
        response["X-Content-Type-Options"] = "nosniff"
        response["Content-Security-Policy"] = "sandbox"
        self.with_result_headers(result, response)
        return response if chosen in _PACKED else compress(response, request.META.get("HTTP_ACCEPT_ENCODING", ""))

    def file_content(
        self, chosen: ExportFormat, exporter: Exporter, caption: Caption, query: dict[str, Any]
    ) -> QueryResult[bytes]:
        """Return the content of the file. Raises RequestRejectedError when it would be too large."""
        selection, nodes = _selection(self.tenants(), query), query["max_nodes"]
        querier = processes.get_querier()
        if exporter.encode is None:
            merged = querier.merge_profile(selection, nodes or None)
            if chosen is ExportFormat.PPROF:
                return _with(merged, gzip.compress(merged.value, compresslevel=1, mtime=0))
            return _with(merged, otlp_request(merged.value, _service_name(selection)))
        bound = {ExportInput.WHOLE: nodes or None, ExportInput.DRAWN: nodes}.get(exporter.reads)
        stacks = querier.merge_by_name(selection, bound)
        made = raise_if_rejected(exporter.encode(stacks.value, caption, nodes))
        return _with(stacks, made)


class TopView(ApiView):
    """Top functions by value."""

    @extend_schema(operation_id="top", parameters=[shapes.TopQuery], responses={200: shapes.TopResponse, **_ERRORS})
    def get(self, request: Request) -> HttpResponse:
        """List the functions of the matching profiles with self and total values, the largest self value first."""
        query = self.read_query(shapes.TopQuery)
        querier, selection = processes.get_querier(), _selection(self.tenants(), query)
        result = querier.merge_by_location(selection) if query["by_file"] else querier.merge_by_name(selection, None)
        rows = top_functions(with_distinct_names(result.value) if query["by_file"] else result.value)
        return self.result_response(
            result,
            **about_values(query["profile_type"]),
            total=int(result.value.node_self.sum()),
            count=len(rows),
            functions=[{"name": name, "self": own, "total": total} for name, own, total in rows[: query["limit"]]],
        )


class DiffView(ApiView):
    """Diff flame graphs."""

    @extend_schema(
        operation_id="diff", parameters=[shapes.GraphDiffQuery], responses={200: shapes.DiffResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """Merge two selections into one flame graph that has the values of both selections."""
        query = self.read_query(shapes.GraphDiffQuery)
        left, right = _sides(self.tenants(), query)
        result = processes.get_querier().diff(left, right, query["max_nodes"])
        graph = result.value
        return self.result_response(
            result,
            **about_values(query["left"]["profile_type"]),
            names=graph.names,
            levels=graph.levels,
            left_total=graph.left_total,
            right_total=graph.right_total,
            max_self=graph.max_self,
        )


class TopDiffView(ApiView):
    """Functions of two selections."""

    @extend_schema(
        operation_id="topDiff", parameters=[shapes.TopDiffQuery], responses={200: shapes.TopDiffResponse, **_ERRORS}
    )
    def get(self, request: Request) -> HttpResponse:
        """List the functions of two selections side by side, sorted by the change in their share, largest first."""
        query = self.read_query(shapes.TopDiffQuery)
        querier = processes.get_querier()
        left, right = (querier.merge_by_name(side, None) for side in _sides(self.tenants(), query))
        rows = top_diff(left.value, right.value)
        both = QueryResult(rows, together([left.sources, right.sources]), left.profiles + right.profiles)
        return self.result_response(
            both,
            **about_values(query["left"]["profile_type"]),
            left_total=int(left.value.node_self.sum()),
            right_total=int(right.value.node_self.sum()),
            count=len(rows),
            functions=[asdict(row) for row in rows[: query["limit"]]],
        )


def _with(result: QueryResult[Any], value: bytes) -> QueryResult[bytes]:
    return QueryResult(value, result.sources, result.profiles)


def _service_name(selection: Selection) -> str:
    """Return the value of the selection's ``service_name`` equality matcher, or an empty string."""
    return next(
        (matcher.value for matcher in selection.matchers if (matcher.name, matcher.op) == ("service_name", "=")), ""
    )
