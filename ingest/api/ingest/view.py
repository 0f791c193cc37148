"""``POST /ingest``: used by the Go, Node and Java agents, and by agents that predate the push protocol.

Like the push endpoint, it has a high request rate, so it is a plain Django view without REST framework.

The endpoint is more lenient than Pyroscope's: it accepts long lines, and it accepts gzip for every format. .NET clients
send sample types that contain a dash. Pyroscope rejects these types; here the dash is replaced with an underscore.
"""

import logging
import time
from urllib.parse import parse_qsl

from django.http import HttpRequest, HttpResponse

from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.http.body import content_length, read_body
from ingest.api.http.form import is_form, read_form
from ingest.api.ingest import responses
from ingest.api.metrics import observe_request
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread, store
from ingest.api.upload_retries import upload_clock
from ingest.application.files import read_file, reserve_upload
from ingest.distributor.types import RawSeries
from ingest.profiles.formats.convert import convert_body, convert_text
from ingest.profiles.formats.kinds import KIND_OF_SUFFIX
from ingest.profiles.formats.parameters import BodyFormat, IngestParameters, format_of, parse_parameters
from ingest.profiles.reasons import Reason, Rejection
from ingest.wiring import processes

logger = logging.getLogger(__name__)

PATHS = ("ingest", "pyroscope/ingest")

#: Agents send about ten.
_MAX_PARAMETERS = 100
#: Formats parsed by compiled code, which does not block other requests. Other formats go to a reader process.
_COMPILED = frozenset({BodyFormat.FORM, BodyFormat.PPROF, BodyFormat.JFR})
#: Marks the profile of one span, which some old agents send in addition to that of the whole process.
_LABEL_PROFILE_ID = "profile_id"
_SPAN_PROFILE = Rejection(
    Reason.BAD_REQUEST,
    f"The label {_LABEL_PROFILE_ID} marks a span's profile, which is not stored, because its samples would be counted "
    "twice. If the label means something else, rename it.",
)


@audience(Audience.SENDER)
def view(request: HttpRequest) -> HttpResponse:
    """Handle a push and record its request metrics."""
    started = time.perf_counter()
    response = _handle(request)
    observe_request(request.method or "", "/ingest", response.status_code, time.perf_counter() - started, Scope.PUSH)
    return response


view.csrf_exempt = True  # type: ignore[attr-defined]


def _handle(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return HttpResponse(status=405, headers={"Allow": "POST", "Content-Type": "text/plain"})
    try:
        return _ingest(request)
    except Exception:
        # An HTML page would hide the cause from the agent's log.
        logger.exception("ingest failed")
        return responses.rejection_response(
            Rejection(Reason.INTERNAL, "Internal server error; see the server's log."), 500
        )


def _ingest(request: HttpRequest) -> HttpResponse:
    environ = request.META
    tenants = tenants_of(request, Scope.PUSH)
    tenant = tenants if isinstance(tenants, Rejection) else only_one(tenants)
    if isinstance(tenant, Rejection):
        return responses.rejection_response(tenant, responses.status_before_the_body(tenant))
    origin = PushOrigin(tenant, Endpoint.INGEST, environ.get("HTTP_USER_AGENT", ""), content_length(environ))
    query = _query(environ.get("QUERY_STRING", ""))
    if isinstance(query, Rejection):
        return _unread(origin, query, responses.status_before_the_body(query))
    parameters = parse_parameters(query, time.time_ns())
    if isinstance(parameters, Rejection):
        return _unread(origin, parameters, responses.status_before_the_body(parameters))
    origin = origin._replace(service_name=_service_name(parameters.app.app))
    limits = processes.get_limits(tenant)
    content_type = environ.get("CONTENT_TYPE", "")
    with reserve_upload(origin.body_bytes) as rejection:
        if rejection is not None:
            return _unread(origin, rejection, responses.status_before_the_body(rejection))
        body = read_body(environ, limits.ingestion_body_limit_bytes)
        if isinstance(body, Rejection):
            return _unread(origin, body, responses.status_of_body(body))
        if parameters.app.labels.get(_LABEL_PROFILE_ID):
            return _unread(origin, _SPAN_PROFILE, 400)
        # Agents send Unix times. Any other time may be relative, and then a retry needs the first attempt's clock.
        if not query.get("from", "").isdigit():
            parameters = parse_parameters(query, upload_clock(tenant, environ, body, query, limits).now_ns)
            if isinstance(parameters, Rejection):
                return _unread(origin, parameters, responses.status_before_the_body(parameters))
        body_format = format_of(query.get("format", ""), content_type)
        return _convert_and_store(origin, body_format, content_type, body, parameters)


def _convert_and_store(
    origin: PushOrigin, body_format: BodyFormat, content_type: str, body: bytes, parameters: IngestParameters
) -> HttpResponse:
    limits = processes.get_limits(origin.tenant)
    if body_format is BodyFormat.FORM or (body_format is BodyFormat.JFR and is_form(content_type)):
        parts = read_form(body, content_type)
        converted = parts if isinstance(parts, Rejection) else convert_body(body_format, parts, parameters, limits)
    elif body_format in _COMPILED:
        converted = convert_text(body, body_format, parameters, limits)
    else:
        converted = read_file(convert_text, body, body_format, parameters, limits)
    if isinstance(converted, Rejection):
        return _unread(origin, converted, responses.status_of_conversion(converted, body_format))
    if not converted:
        return responses.success_response("")
    result = store(origin, [RawSeries(profile.labels, profile.stored) for profile in converted])
    response = responses.ingest_response(result, body_format)
    if notes := dict.fromkeys(note for profile in converted for note in profile.notes):
        response["Phlare-Notes"] = " ".join(notes)
    return response


def _service_name(app: str) -> str:
    """Return an application name without its profile type, if it ends in one."""
    service, _, suffix = app.rpartition(".")
    return service if service and suffix in KIND_OF_SUFFIX else app


def _unread(origin: PushOrigin, rejection: Rejection, status: int) -> HttpResponse:
    reject_unread(origin, rejection)
    return responses.rejection_response(rejection, status)


def _query(query_string: str) -> dict[str, str] | Rejection:
    """Parse the query string. If a name is repeated, the first value wins, as in Go."""
    try:
        # WSGI decodes the query string as Latin-1, but clients send UTF-8, with or without percent-encoding.
        text = query_string.encode("latin-1", "replace").decode()
        pairs = parse_qsl(text, keep_blank_values=True, max_num_fields=_MAX_PARAMETERS, errors="strict")
    except UnicodeDecodeError:
        return Rejection(
            Reason.BAD_REQUEST,
            "The query string is not UTF-8. Percent-encode non-ASCII characters as UTF-8: for example, "
            "write ö as %C3%B6.",
        )
    except ValueError:
        return Rejection(Reason.BAD_REQUEST, f"The query string has more than {_MAX_PARAMETERS} parameters.")
    query: dict[str, str] = {}
    for name, value in pairs:
        query.setdefault(name.strip(), value.strip())
    return query
