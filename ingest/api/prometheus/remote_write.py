"""Prometheus remote write, served at Mimir's path (``/api/v1/push``) and at Prometheus' path (``/api/v1/write``).

The ``proto`` parameter of the ``Content-Type`` selects the protocol version. Prometheus retries after a 5xx status, and
can be configured to retry after a 429. After any other error, Prometheus drops the request and logs only the first line
of the response, so error messages are a single line.
"""

import logging
import time
from typing import NamedTuple

from django.http import HttpRequest, HttpResponse

from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.http.body import content_length, read_body
from ingest.api.metrics import observe_request
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread, store_samples
from ingest.api.rpc.errors import MAX_MESSAGE_CHARS
from ingest.distributor.types import Outcome, PushResult
from ingest.metrics.remote_write import read_version_1, read_version_2, unpack_snappy
from ingest.profiles.budget import MAX_BATCH_BYTES
from ingest.profiles.reasons import Reason, Rejection, http_status
from ingest.wiring import processes

logger = logging.getLogger(__name__)

PATHS = ("api/v1/push", "api/v1/write")

_VERSION_1, _VERSION_2 = "prometheus.WriteRequest", "io.prometheus.write.v2.Request"
_READERS = {_VERSION_1: read_version_1, _VERSION_2: read_version_2}
#: Headers that tell a remote write 2.0 sender how much was stored. Without these headers, the sender assumes a 1.0
#: server.
_WRITTEN = "X-Prometheus-Remote-Write-{}-Written"

_RETRY_AFTER_SECONDS = 2
#: Overrides of the Connect status mapping, where HTTP has a more specific status.
_STATUS = {Reason.BODY_TOO_LARGE: 413, Reason.UNSUPPORTED_ENCODING: 415}


class _WriteCounts(NamedTuple):
    """The counts for the ``X-Prometheus-Remote-Write-*-Written`` response headers.

    An item counts as written if the client does not have to send it again.
    """

    samples: int = 0
    histograms: int = 0
    exemplars: int = 0


@audience(Audience.SENDER)
def view(request: HttpRequest) -> HttpResponse:
    """Handle a remote write and record its request metrics."""
    started = time.perf_counter()
    response = _handle(request)
    observe_request(
        request.method or "", f"/{PATHS[0]}", response.status_code, time.perf_counter() - started, Scope.PUSH
    )
    return response


view.csrf_exempt = True  # type: ignore[attr-defined]


def _handle(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return HttpResponse(status=405, headers={"Allow": "POST", "Content-Type": "text/plain"})
    _, _, named = request.META.get("CONTENT_TYPE", "").partition("proto=")
    version = named.partition(";")[0].strip(' "') or _VERSION_1
    try:
        response, written = _write(request, version)
    except Exception:
        logger.exception("remote write failed")
        response = _error_response(Rejection(Reason.INTERNAL, "Internal server error; see the server's log."))
        written = _WriteCounts()
    if version == _VERSION_2:
        for what, count in written._asdict().items():
            response[_WRITTEN.format(what.title())] = str(count)
    return response


def _write(request: HttpRequest, version: str) -> tuple[HttpResponse, _WriteCounts]:
    """Store the samples. Return the response and the written counts."""
    environ = request.META
    tenants = tenants_of(request, Scope.PUSH)
    tenant = tenants if isinstance(tenants, Rejection) else only_one(tenants)
    if isinstance(tenant, Rejection):
        return _error_response(tenant), _WriteCounts()
    origin = PushOrigin(tenant, Endpoint.WRITE, environ.get("HTTP_USER_AGENT", ""), content_length(environ))
    max_bytes = min(processes.get_limits(tenant).ingestion_body_limit_bytes, MAX_BATCH_BYTES)
    message = _message(request, version, max_bytes)
    if isinstance(message, Rejection):
        reject_unread(origin, message)
        return _error_response(message), _WriteCounts()
    result = store_samples(origin, message, _READERS[version])
    if result.request_rejection is not None:
        return _error_response(result.request_rejection, result.retry_after_seconds), _WriteCounts()
    samples = sum(item.samples for item in result.items) + result.passed_over
    return _result_response(result), _WriteCounts(samples - result.histograms, result.histograms, result.exemplars)


def _message(request: HttpRequest, version: str, max_bytes: int) -> bytes | Rejection:
    """Return the uncompressed body."""
    environ = request.META
    if version not in _READERS:
        return Rejection(
            Reason.UNSUPPORTED_ENCODING, f"The protobuf message type in Content-Type must be {' or '.join(_READERS)}."
        )
    if environ.get("HTTP_CONTENT_ENCODING", "snappy").strip().lower() != "snappy":
        return Rejection(Reason.UNSUPPORTED_ENCODING, "Content-Encoding must be snappy.")
    body = read_body(environ, max_bytes)
    return body if isinstance(body, Rejection) else unpack_snappy(body, max_bytes)


def _result_response(result: PushResult) -> HttpResponse:
    """Return the response for a push result. Server failures take precedence, so that the sender retries."""
    bad = [item for item in result.items if item.outcome is not Outcome.STORED]
    if not bad:
        return HttpResponse(b"", content_type="text/plain")
    first = bad[0]
    if result.failed:
        return _error_response(Rejection(first.reason or Reason.UNKNOWN, first.message))
    message = "; ".join(
        f"{sum(rejection.dropped.values())} samples {rejection.reason}: {rejection.message}" for rejection in bad
    )
    response = _error_response(Rejection(first.reason or Reason.UNKNOWN, message))
    response.status_code = 400  # even for the series limit, because the rest of the request was stored
    return response


def _error_response(rejection: Rejection, retry_after_seconds: int | None = None) -> HttpResponse:
    status = _STATUS.get(rejection.reason, http_status(rejection.reason))
    message = rejection.message[:MAX_MESSAGE_CHARS].encode("utf-8", "replace")
    response = HttpResponse(message + b"\n", status=status, content_type="text/plain; charset=utf-8")
    response["Phlare-Reason"] = rejection.reason.value
    if status >= 500 or retry_after_seconds is not None:
        response["Retry-After"] = str(retry_after_seconds or _RETRY_AFTER_SECONDS)
    return response
