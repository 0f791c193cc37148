"""Endpoints for profile files in any supported format: ``upload`` stores them, ``inspect`` only renders them."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, NoReturn

from django.http import HttpResponse
from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope
from ingest.api.http.body import content_length, read_decoded_body
from ingest.api.http.compression import compress
from ingest.api.http.form import FormPart, is_form, read_parts
from ingest.api.http.json_responses import json_response
from ingest.api.http.rejections import RequestRejectedError, raise_if_rejected
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread, store
from ingest.api.rest import serializers as shapes
from ingest.api.rest.fields import ChoiceField, CountField
from ingest.api.rest.function import MAX_LINES, ListingResponse, listing_document
from ingest.api.rest.parameter_aliases import normalize_parameters, service_name_in
from ingest.api.rest.push import push_response
from ingest.api.rest.view import ApiView
from ingest.api.sources import check_complete
from ingest.api.upload_retries import IDEMPOTENCY_KEY, UploadClock, upload_clock
from ingest.application.files import UNANNOUNCED_BYTES, read_file, reserve_upload
from ingest.distributor.types import RawSeries
from ingest.profiles.formats.convert import TEXT_BYTES_PER_BYTE, file_too_large
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.cumulative import declares_deltas
from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.flame_chart import MAX_BARS, FlameChart, ThreadChart, flame_chart_of_file
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import import_file
from ingest.profiles.formats.inspection import InspectedGraph, inspect_file, inspect_function
from ingest.profiles.formats.kinds import KIND_OF_SUFFIX
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryRejectedError, Selection
from ingest.wiring import processes
from phlareweb.common.text.units import no_time, parse_time_ns
from phlareweb.common.time_units import NS_PER_MS

_ERRORS = {400: shapes.ErrorResponse, 413: shapes.ErrorResponse}
_FILE = "file"
_ALREADY_STORED = "The server has this run already, so it was not stored again."
_SPOOLED = (
    "The run was not stored, because it would count twice: its profiles were left in the profiler's spool, and the "
    "next profiled program or `phlare push` on that machine sends them. If the spool is gone or is for another server, "
    "store a copy with another service name or a further label."
)


class FormatQuery(serializers.Serializer):
    """The format of a file."""

    format = ChoiceField(
        [file_format.value for file_format in FileFormat],
        required=False,
        help_text="Format of the file; by default it is detected.",
    )


class FileQuery(FormatQuery):
    """Parameters of a file."""

    type = ChoiceField(
        sorted(KIND_OF_SUFFIX),
        required=False,
        allow_blank=True,
        help_text="Sample type to use if the file does not specify one, such as `cpu`, `wall` or `alloc_space`.",
    )
    sample_rate = CountField(
        required=False,
        default=0,
        min_value=0,
        max_value=1_000_000_000,
        help_text="Sampling rate in Hz, used to convert counted samples to nanoseconds. 0 disables the conversion.",
    )
    units = serializers.CharField(
        required=False,
        default="",
        allow_blank=True,
        help_text="Unit of the values if the file has none, such as `bytes` or `milliseconds`. It must fit `type`.",
    )
    time = serializers.CharField(
        required=False,
        default="",
        allow_blank=True,
        help_text=(
            "Timestamp of the profiles, in the same time formats as in queries. Default: the time recorded in "
            "the file, or the current time if the file has none."
        ),
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        """Set missing parameters to an empty string. A field default cannot do this, because "" is not a
        valid choice.
        """
        return {"format": "", "type": "", **attrs}


class InspectQuery(FileQuery):
    """Parameters of a file that is rendered but not stored."""

    max_nodes = CountField(
        required=False,
        default=0,
        min_value=0,
        max_value=1 << 31,
        help_text="Maximum number of nodes per graph. 0 selects the default limit.",
    )


class InspectFunctionQuery(FileQuery):
    """A function in a file that is not stored."""

    function = serializers.CharField(max_length=4096, help_text="Name of the function.")
    profile = CountField(
        required=False, default=0, min_value=0, max_value=1 << 31, help_text="Index into the `profiles` of `inspect`."
    )


class InspectFunctionResponse(serializers.Serializer):
    """The source lines of a function in a file."""

    whole = serializers.IntegerField(help_text="Total value of the profile.")
    listings = ListingResponse(many=True)


class UploadResponse(shapes.PushResponse):
    """Result of an upload."""

    format = serializers.CharField(help_text="The format the file was read as.")


class InspectedGraphResponse(serializers.Serializer):
    """The flame graph for one sample type of a profile."""

    labels = serializers.DictField(child=serializers.CharField())
    profile_type = serializers.CharField()
    unit = serializers.CharField()
    samples = serializers.IntegerField(help_text="Number of distinct stacks.")
    names = serializers.ListField(child=serializers.CharField())
    levels = serializers.ListField(child=serializers.ListField(child=serializers.IntegerField()))
    total = serializers.IntegerField()
    max_self = serializers.IntegerField()


class InspectResponse(serializers.Serializer):
    """Content of a file."""

    format = serializers.CharField(help_text="The format the file was read as.")
    may_have_times = serializers.BooleanField(
        help_text="Whether the file may contain the timestamps that `inspect/time-order` needs."
    )
    profiles = InspectedGraphResponse(many=True)
    left_out = serializers.IntegerField(help_text="Number of flame graphs omitted because the file has too many.")
    dropped = serializers.DictField(
        child=serializers.IntegerField(), help_text="Counts of dropped data, by reason or kind of data."
    )
    notes = serializers.ListField(child=serializers.CharField(), help_text=shapes.NOTES_HELP)


class ThreadResponse(serializers.Serializer):
    """The calls of one thread."""

    name = serializers.CharField(help_text="Name of the thread. Empty if the file has a single unnamed thread.")
    busy_ns = serializers.IntegerField(help_text="Total time during which the thread has a stack, in nanoseconds.")
    levels = serializers.ListField(
        child=serializers.ListField(child=serializers.IntegerField()),
        help_text=(
            "Rows of the flame chart, encoded like the `levels` of a flame graph. Positions are nanoseconds "
            "from the start of the file. The root node spans the whole file."
        ),
    )


class TimeOrderResponse(serializers.Serializer):
    """A flame chart: the calls of a file in chronological order."""

    names = serializers.ListField(child=serializers.CharField())
    threads = ThreadResponse(
        many=True, help_text="Threads, busiest first. Empty if the file has no timing information."
    )
    duration_ns = serializers.IntegerField()
    has_pauses = serializers.BooleanField(
        help_text="False if the file records only the order of the samples, and not their timestamps."
    )
    left_out_threads = serializers.IntegerField(
        help_text="Number of threads that were omitted because the file has too many."
    )
    left_out_ns = serializers.IntegerField(
        help_text="Calls up to this duration were omitted because the file has too many calls."
    )


@dataclass(frozen=True, slots=True)
class _UploadedFile:
    """An uploaded file with its tenant, parameters and labels."""

    tenant: str
    limits: Limits
    data: bytes
    hints: ImportHints
    query: dict[str, Any]
    labels: dict[str, str]  #: all parameters that the serializer does not define
    notes: tuple[str, ...]


class _FileView(ApiView):
    """Reads the file of a request."""

    @contextmanager
    def brought(self, request: Request, serializer: type[serializers.Serializer]) -> Iterator[_UploadedFile]:
        """Read the file, subject to the limit on upload bytes in memory. The bytes stay reserved until the
        block exits.
        """
        with reserve_upload(content_length(request.META) or UNANNOUNCED_BYTES) as rejection:
            if rejection is not None:
                self.reject(self.tenant(), rejection)
            yield self.bring(request, serializer)

    def bring(self, request: Request, serializer: type[serializers.Serializer]) -> _UploadedFile:
        """Read the file and its parameters. In a form, the file is the part named ``file``, or else the
        only file part.
        """
        tenant = self.tenant()
        limits = processes.get_limits(tenant)
        most_bytes = TEXT_BYTES_PER_BYTE * limits.max_profile_size_bytes
        data = read_decoded_body(request.environ, most_bytes, limits.max_decompression_ratio)
        if isinstance(data, Rejection) and data.reason is Reason.BODY_TOO_LARGE:
            data = Rejection(data.reason, file_too_large(limits).message)
        content_type = request.META.get("CONTENT_TYPE", "")
        fields: dict[str, str] = {}
        if not isinstance(data, Rejection) and is_form(content_type):
            data, fields = _split_form(read_parts(data, content_type))
        if data == b"":
            data = Rejection(Reason.NO_PROFILES, "The body is empty; send a file.")
        in_form = [(name, value) for name, value in fields.items() if name not in request.query_params]
        parameters = normalize_parameters([*in_form, *request.query_params.pairs()])
        if isinstance(data, Rejection):
            self.reject(tenant, data)
        if isinstance(parameters, Rejection):
            self.reject(tenant, parameters)
        checked = serializer(data=parameters)
        checked.is_valid(raise_exception=True)
        query = checked.validated_data
        now_ns, notes = self.clock(tenant, data, parameters, limits)
        timestamp_ns = parse_time_ns(query["time"], now_ns) if query["time"] else 0
        if timestamp_ns is None:
            self.reject(tenant, Rejection(Reason.BAD_REQUEST, f"time: {no_time(query['time'])}"))
        hints = ImportHints(query["type"], query["sample_rate"], timestamp_ns, now_ns, query["units"])
        labels = {name: value for name, value in parameters.items() if name not in checked.fields}
        return _UploadedFile(tenant, limits, data, hints, query, labels, notes)

    def clock(self, tenant: str, data: bytes, parameters: dict[str, str], limits: Limits) -> UploadClock:
        """Return the time to use as "now" for this request."""
        return UploadClock(time.time_ns())

    def reject(self, tenant: str, rejection: Rejection) -> NoReturn:
        """Abort the request with ``rejection``."""
        raise RequestRejectedError(rejection)


@audience(Audience.SENDER)
class UploadView(_FileView):
    """File uploads."""

    scope = Scope.PUSH

    @extend_schema(
        operation_id="upload",
        parameters=[
            FileQuery,
            OpenApiParameter(
                "service_name",
                description="Name of the profiled service. The form `name=shop{region=eu}` is also accepted.",
            ),
            OpenApiParameter(
                "labels",
                {"type": "object", "additionalProperties": {"type": "string"}},
                description=(
                    "Every other parameter or form field is a label. These labels override the labels in the "
                    "file if their names are the same."
                ),
            ),
            OpenApiParameter(
                IDEMPOTENCY_KEY,
                location=OpenApiParameter.HEADER,
                description=(
                    "Idempotency key: any text that is the same in all attempts of one upload and differs "
                    "between uploads."
                ),
            ),
        ],
        request={"application/octet-stream": OpenApiTypes.BINARY},
        responses={200: UploadResponse, **_ERRORS, 503: shapes.ErrorResponse},
    )
    def post(self, request: Request) -> HttpResponse:
        """Store the profiles of a file, gzipped or not, sent as the body or as the form part `file`.

        Supported formats: pprof, collapsed stacks (py-spy, austin, Python's own sampling profiler), the text of perf
        script, speedscope, pstats, the binary and JSONL files of Python's profiler, memray's CSV and gprof2dot JSON,
        pyinstrument sessions, V8's CPU and heap profiles, Chrome's Performance recordings, the Firefox Profiler, JFR,
        OTLP and the files of `phlare run --save`. Profiles that are too old are rejected, as in a push; use `time` to
        store them with another timestamp. A saved run that the server has already is not stored again.

        A file without a timestamp is stored each time that it is uploaded. To retry safely, send the same
        `Idempotency-Key` in every attempt, within 30 minutes.
        """
        with self.brought(request, FileQuery) as upload:
            return self._store(upload)

    def _store(self, upload: _UploadedFile) -> HttpResponse:
        hints = replace(upload.hints, is_stored=True, has_deltas=declares_deltas(upload.labels))
        imported = read_file(import_file, upload.data, hints, upload.limits, upload.query["format"])
        if isinstance(imported, Rejection):
            self.reject(upload.tenant, imported)
        if not imported.profiles:
            self.reject(upload.tenant, Rejection(Reason.NO_PROFILES, "The file contains no profile."))
        if self._has_profiles_of(upload, imported.profiles[0]):
            nothing = {"push_id": "", "stored": [], "rejected": [], "empty": False, "dropped": {}}
            return json_response({**nothing, "notes": [_ALREADY_STORED], "format": imported.format.value})
        if imported.profiles[0].may_arrive_from_spool(upload.labels, upload.hints.now_ns):
            self.reject(upload.tenant, Rejection(Reason.BAD_REQUEST, _SPOOLED))
        series = [
            RawSeries(tuple({**dict(profile.labels), **upload.labels}.items()), profile.stored)
            for profile in imported.profiles
        ]
        result = store(self._origin(upload.tenant), series)
        return push_response(result, imported.dropped, [*upload.notes, *imported.notes], format=imported.format.value)

    def _has_profiles_of(self, upload: _UploadedFile, profile: ConvertedProfile) -> bool:
        """Return whether the profiler that saved a file has also uploaded its samples. Raises UnavailableError.

        No two processes have the same labels at one time, so any profile with them is of the same run.
        """
        if profile.uploaded_range_ns is None:
            return False
        labels = {**dict(profile.labels), **upload.labels}
        matchers = tuple(Matcher(name, "=", value) for name, value in labels.items() if name != LABEL_NAME)
        start_ms, end_ms = (max(1, time_ns // NS_PER_MS) for time_ns in profile.uploaded_range_ns)
        try:
            stored = processes.get_querier().count(Selection((upload.tenant,), matchers, None, start_ms, end_ms))
        except QueryRejectedError:  # what no query may read cannot count twice
            return False
        if not stored.value:
            check_complete(stored.sources, False)
        return bool(stored.value)

    def clock(self, tenant: str, data: bytes, parameters: dict[str, str], limits: Limits) -> UploadClock:
        """Return the time of the first attempt if this request is a retry."""
        return upload_clock(tenant, self.request.META, data, parameters, limits)

    def reject(self, tenant: str, rejection: Rejection) -> NoReturn:
        """Record the rejection as for a push, and abort the request."""
        reject_unread(self._origin(tenant), rejection)
        raise RequestRejectedError(rejection)

    def _origin(self, tenant: str) -> PushOrigin:
        environ, service_name = self.request.META, service_name_in(self.request.query_params.pairs())
        return PushOrigin(
            tenant,
            Endpoint.REST,
            environ.get("HTTP_USER_AGENT", ""),
            content_length(environ),
            service_name=service_name,
        )


class InspectView(_FileView):
    """Renders files without storing them."""

    @extend_schema(
        operation_id="inspect",
        parameters=[InspectQuery],
        request={"application/octet-stream": OpenApiTypes.BINARY},
        responses={200: InspectResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Return the profiles of a file in any supported format as flame graphs. Nothing is stored."""
        with self.brought(request, InspectQuery) as upload:
            return compress(_inspect_upload(upload), request.META.get("HTTP_ACCEPT_ENCODING", ""))


class InspectFunctionView(_FileView):
    """Source lines of a function in a file."""

    @extend_schema(
        operation_id="inspectFunction",
        parameters=[InspectFunctionQuery],
        request={"application/octet-stream": OpenApiTypes.BINARY},
        responses={200: InspectFunctionResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Return the value of each line of a function in a file. Nothing is stored."""
        with self.brought(request, InspectFunctionQuery) as upload:
            query = upload.query
            wanted = query["profile"], query["function"], MAX_LINES, query["format"]
            function = raise_if_rejected(read_file(inspect_function, upload.data, upload.hints, upload.limits, *wanted))
            listings = [listing_document(listing, None) for listing in function.listings]
            return json_response({"whole": function.whole, "listings": listings})


class TimeOrderView(_FileView):
    """Renders files as flame charts."""

    @extend_schema(
        operation_id="inspectTimeOrder",
        parameters=[FormatQuery],
        request={"application/octet-stream": OpenApiTypes.BINARY},
        responses={200: TimeOrderResponse, **_ERRORS},
    )
    def post(self, request: Request) -> HttpResponse:
        """Return the calls of each thread of a file in chronological order. Nothing is stored."""
        with self.brought(request, FileQuery) as upload:
            chart = raise_if_rejected(
                read_file(flame_chart_of_file, upload.data, upload.limits, upload.query["format"], MAX_BARS)
            )
            document = {**_fields(chart), "threads": [_fields(thread) for thread in chart.threads]}
            return compress(json_response(document), request.META.get("HTTP_ACCEPT_ENCODING", ""))


def _fields(value: ThreadChart | FlameChart) -> dict[str, Any]:
    """Return a dataclass's fields by name, without copying.

    ``asdict`` is not used, because it would copy each of up to a million numbers.
    """
    return {name: getattr(value, name) for name in value.__slots__}


def _inspect_upload(upload: _UploadedFile) -> HttpResponse:
    limits = upload.limits
    max_nodes = upload.query["max_nodes"] or limits.max_flamegraph_nodes_default
    if max_nodes > limits.max_flamegraph_nodes_max > 0:
        message = f"max_nodes is {max_nodes}, but max_flamegraph_nodes_max is {limits.max_flamegraph_nodes_max}."
        raise RequestRejectedError(Rejection(Reason.FLAMEGRAPH_LIMIT, message))
    inspected = raise_if_rejected(
        read_file(inspect_file, upload.data, upload.hints, limits, max_nodes, upload.query["format"])
    )
    document = {
        "format": inspected.format.value,
        "may_have_times": inspected.may_have_times,
        "profiles": [_graph(graph) for graph in inspected.graphs],
        "left_out": inspected.left_out,
        "dropped": inspected.dropped,
        "notes": inspected.notes,
    }
    return json_response(document)


def _split_form(parts: list[FormPart] | Rejection) -> tuple[bytes | Rejection, dict[str, str]]:
    """Split a form into the content of its file and its other fields."""
    if isinstance(parts, Rejection):
        return parts, {}
    files = [part for part in parts if part.is_file] or parts[:1]
    named = [part for part in parts if part.name == _FILE] or files
    if len(named) > 1:
        return Rejection(
            Reason.BAD_REQUEST, f"The form has {len(named)} files: send each file in a separate request."
        ), {}
    if not named:
        return b"", {}
    try:
        fields = {part.name: part.content.decode() for part in parts if part is not named[0] and not part.is_file}
    except UnicodeDecodeError:
        return Rejection(Reason.BAD_REQUEST, "A text field of the form is not UTF-8."), {}
    return named[0].content, fields


def _graph(graph: InspectedGraph) -> dict[str, Any]:
    return {
        "labels": dict(graph.labels),
        "profile_type": graph.profile_type,
        "unit": graph.unit,
        "samples": graph.samples,
        "names": graph.graph.names,
        "levels": graph.graph.levels,
        "total": graph.graph.total,
        "max_self": graph.graph.max_self,
    }
