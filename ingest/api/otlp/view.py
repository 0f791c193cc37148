"""``POST /v1development/profiles`` and ``/v1/metrics``: OTLP over HTTP.

Errors are a ``google.rpc.Status`` in the encoding of the request. Exporters retry only 429, 502, 503 and 504, so
temporary failures are 503 with ``Retry-After``. As in Pyroscope, a successful profiles response is protobuf even if the
request was JSON. See https://opentelemetry.io/docs/specs/otlp/#otlphttp.
"""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import msgspec
from django.http import HttpRequest, HttpResponse
from google.protobuf.message import Message

from ingest.api.access.middleware import Audience, audience
from ingest.api.access.tenancy import Scope, only_one, tenants_of
from ingest.api.grpc.status import GRPC_STATUS
from ingest.api.http.body import content_length, read_decoded_body
from ingest.api.metrics import observe_request
from ingest.api.otlp.export import export, export_metrics, max_body_bytes
from ingest.api.otlp.json_request import metrics_of, proto_of
from ingest.api.proto import rpc_status_pb2
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread
from ingest.api.rpc.codec import Codec, MessageBody, encode
from ingest.api.rpc.errors import MAX_MESSAGE_CHARS, ConnectError, rejection_error
from ingest.api.rpc.method import as_connect_error
from ingest.profiles.reasons import HTTP_STATUS, Reason, Rejection
from ingest.wiring import processes

_PROTOBUF, _JSON = "application/x-protobuf", "application/json"
_CONTENT_TYPES = {_PROTOBUF: _PROTOBUF, "application/protobuf": _PROTOBUF, _JSON: _JSON}

#: Overrides of the Connect status mapping, where HTTP has a more specific status.
_STATUS: dict[str, int] = {
    Reason.BODY_TOO_LARGE: 413,
    Reason.DECOMPRESSED_TOO_LARGE: 413,
    Reason.UNSUPPORTED_ENCODING: 415,
}


@audience(Audience.SENDER)
@dataclass(frozen=True, eq=False)
class Signal:
    """An OTLP signal (profiles or metrics) and its URL paths. Instances are Django views."""

    paths: tuple[str, ...]
    export: Callable[[PushOrigin, bytes], Message]  #: stores an encoded request; raises ConnectError
    of_json: Callable[[bytes], bytes | Rejection]  #: converts a JSON request to protobuf
    answers: Mapping[str, Codec]  #: response codec for each request content type

    csrf_exempt = True

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Handle an export and record its request metrics."""
        started = time.perf_counter()
        response = _handle(request, self)
        observe_request(
            request.method or "", "/" + self.paths[0], response.status_code, time.perf_counter() - started, Scope.PUSH
        )
        return response


PROFILES = Signal(("v1development/profiles",), export, proto_of, dict.fromkeys((_PROTOBUF, _JSON), Codec.PROTO))
METRICS = Signal(
    ("v1/metrics", "otlp/v1/metrics"), export_metrics, metrics_of, {_PROTOBUF: Codec.PROTO, _JSON: Codec.JSON}
)


def _handle(request: HttpRequest, signal: Signal) -> HttpResponse:
    if request.method != "POST":
        return HttpResponse(status=405, headers={"Allow": "POST", "Content-Type": "text/plain"})
    content_type = _CONTENT_TYPES.get(request.META.get("CONTENT_TYPE", "").partition(";")[0].strip().lower())
    if content_type is None:
        accepted = ", ".join(_CONTENT_TYPES)
        return HttpResponse(
            f"Content-Type must be one of {accepted}.\n",
            status=415,
            headers={"Accept-Post": accepted, "Content-Type": "text/plain"},
        )
    try:
        codec = signal.answers[content_type]
        content = encode(codec, MessageBody(_export(request, content_type, signal)))
        return HttpResponse(content, content_type=_PROTOBUF if codec is Codec.PROTO else _JSON)
    except Exception as error:
        return _error_response(as_connect_error(error, signal.paths[0]), content_type)


def _export(request: HttpRequest, content_type: str, signal: Signal) -> Message:
    environ = request.META
    tenants = tenants_of(request, Scope.PUSH)
    tenant = tenants if isinstance(tenants, Rejection) else only_one(tenants)
    if isinstance(tenant, Rejection):
        raise rejection_error(tenant)
    origin = PushOrigin(tenant, Endpoint.OTLP, environ.get("HTTP_USER_AGENT", ""), content_length(environ))
    limits = processes.get_limits(tenant)
    body = read_decoded_body(environ, max_body_bytes(limits), limits.max_decompression_ratio)
    if content_type == _JSON and not isinstance(body, Rejection):
        body = signal.of_json(body)
    if isinstance(body, Rejection):
        reject_unread(origin, body)
        raise rejection_error(body)
    return signal.export(origin, body)


def _error_response(error: ConnectError, content_type: str) -> HttpResponse:
    status = _STATUS.get(error.headers.get("Phlare-Reason", ""), HTTP_STATUS[error.code])
    message = error.message[:MAX_MESSAGE_CHARS].encode("utf-8", "replace").decode()
    code = GRPC_STATUS[error.code]
    if content_type == _JSON:
        content = msgspec.json.encode({"code": code, "message": message})
    else:
        content = rpc_status_pb2.Status(code=code, message=message).SerializeToString()
    return HttpResponse(content, status=status, content_type=content_type, headers=error.headers)
