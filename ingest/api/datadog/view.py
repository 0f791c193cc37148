"""The Datadog Agent endpoints that Datadog's open-source profilers need: ``/info`` and the profile intake.

By default these clients also send traces, metrics and telemetry, and poll for configuration. Such requests get a
success response and are discarded, because clients retry after errors.
"""

import logging
import re
import time
from typing import Final

from django.http import HttpRequest, HttpResponse

from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.http.body import content_length, read_body
from ingest.api.http.form import read_parts
from ingest.api.http.json_responses import json_response
from ingest.api.ingest import responses
from ingest.api.metrics import observe_request
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread, store
from ingest.application.files import reserve_upload
from ingest.distributor.types import RawSeries
from ingest.profiles.budget import MAX_BATCH_BYTES
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.datadog.convert import convert_upload
from ingest.profiles.formats.parameters import BodyFormat
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.wiring import processes

logger = logging.getLogger(__name__)

PATHS: Final = ("profiling/v1/input",)
#: Unless this endpoint is advertised, the Python client polls repeatedly and warns about an outdated agent.
_DISCARDED_PATHS: Final = ("debugger/v2/input",)
#: Path prefixes at which clients send data other than profiles.
UNWANTED: Final = r"^(?:v0\.[0-9]+/|telemetry/proxy/|dogstatsd/|debugger/|evp_proxy/|symdb/|tracer_flare/|config/set)"
_TRACES: Final = re.compile(r"/v0\.[0-9]+/traces$")
#: A sampling rate of zero makes clients stop collecting traces.
_ZERO_SAMPLING_RATE: Final = {"rate_by_service": {"service:,env:": 0.0}}
#: Older clients send each tag as a part.
_MAX_PARTS: Final = 256


@audience(Audience.EVERYBODY)
def info(request: HttpRequest) -> HttpResponse:
    """List the supported endpoints. Clients disable the features whose endpoints are missing."""
    return json_response({"endpoints": [f"/{path}" for path in (*PATHS, *_DISCARDED_PATHS)]})


@audience(Audience.EVERYBODY)
def accept_and_discard(request: HttpRequest) -> HttpResponse:
    """Accept a request and discard its data."""
    return json_response(_ZERO_SAMPLING_RATE if _TRACES.search(request.path) else {})


@audience(Audience.EVERYBODY)  # ``_push`` authenticates, because the token may be in the DD-API-KEY header
def view(request: HttpRequest) -> HttpResponse:
    """Store the profiles of a request."""
    started = time.perf_counter()
    response = _handle(request)
    observe_request(
        request.method or "", f"/{PATHS[0]}", response.status_code, time.perf_counter() - started, Scope.PUSH
    )
    return response


for _view in (accept_and_discard, view):
    _view.csrf_exempt = True  # type: ignore[attr-defined]


def _handle(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return HttpResponse(status=405, headers={"Allow": "POST", "Content-Type": "text/plain"})
    try:
        return _push(request)
    except Exception:
        logger.exception("push of a Datadog profiler failed")
        return responses.rejection_response(
            Rejection(Reason.INTERNAL, "Internal server error; see the server's log."), 500
        )


def _push(request: HttpRequest) -> HttpResponse:
    environ = request.META
    if environ.get("HTTP_DD_API_KEY") and not environ.get("HTTP_AUTHORIZATION"):
        environ["HTTP_AUTHORIZATION"] = f"Bearer {environ['HTTP_DD_API_KEY']}"
    tenants = tenants_of(request, Scope.PUSH)
    tenant = tenants if isinstance(tenants, Rejection) else only_one(tenants)
    if isinstance(tenant, Rejection):
        return responses.rejection_response(tenant, responses.status_before_the_body(tenant))
    origin = PushOrigin(tenant, Endpoint.DATADOG, _client(request), content_length(environ))
    limits = processes.get_limits(tenant)
    with reserve_upload(origin.body_bytes) as rejection:
        if rejection is not None:
            return _unread(origin, rejection, responses.status_before_the_body(rejection))
        body = read_body(environ, _max_body_bytes(limits))
        if isinstance(body, Rejection):
            return _unread(origin, body, responses.status_of_body(body))
        converted = _convert_upload(body, environ.get("CONTENT_TYPE", ""), limits)
        if isinstance(converted, Rejection):
            return _unread(origin, converted, responses.status_of_conversion(converted, BodyFormat.FORM))
        result = store(origin, [RawSeries(profile.labels, (profile.pprof,)) for profile in converted])
    return responses.ingest_response(result, BodyFormat.FORM)


def _max_body_bytes(limits: Limits) -> int:
    """Return the size limit of a form. The same limit applies to the total size of its files after decompression."""
    return min(limits.ingestion_body_limit_bytes, max(MAX_BATCH_BYTES, 2 * limits.max_profile_size_bytes))


def _convert_upload(body: bytes, content_type: str, limits: Limits) -> list[ConvertedProfile] | Rejection:
    parts = read_parts(body, content_type, _MAX_PARTS)
    if isinstance(parts, Rejection):
        return parts
    return convert_upload([(part.name, part.content) for part in parts], time.time_ns(), limits)


def _client(request: HttpRequest) -> str:
    """Return the client's name and version.

    The User-Agent header is only a fallback, because it names the HTTP library and not the profiler.
    """
    name, version = (request.META.get(f"HTTP_DD_EVP_ORIGIN{end}", "") for end in ("", "_VERSION"))
    return f"{name}/{version}" if name else request.META.get("HTTP_USER_AGENT", "")


def _unread(origin: PushOrigin, rejection: Rejection, status: int) -> HttpResponse:
    reject_unread(origin, rejection)
    return responses.rejection_response(rejection, status)
