"""The Connect unary protocol as a plain Django view.

Pushes arrive here at a high rate, so the view uses no session, CSRF check or REST framework.
"""

import re
import time
from collections.abc import Callable
from functools import partial

from django.http import HttpRequest, HttpResponse
from google.protobuf.message import Message

from ingest.access.types import Scope
from ingest.api.access.middleware import Audience, audience
from ingest.api.grpc.web import (
    WEB_TYPES,
    grpc_error_response,
    handle_grpc_web,
    is_grpc,
    web_error_response,
    web_type_of,
)
from ingest.api.http.body import content_length, read_decoded_body
from ingest.api.http.compression import MIN_BYTES, compress
from ingest.api.metrics import observe_request
from ingest.api.rpc.codec import ACCEPT_POST, Codec, codec_of
from ingest.api.rpc.errors import ConnectError, error_response, invalid
from ingest.api.rpc.method import IncomingCall, Rpc, as_connect_error, perform
from ingest.api.sources import source_headers
from ingest.profiles.reasons import ConnectCode

_TIMEOUT = re.compile(r"[0-9]{1,10}", re.ASCII)


def unary[RequestT: Message](
    rpc: Rpc[RequestT], respond: Callable[..., HttpResponse] = HttpResponse
) -> Callable[[HttpRequest], HttpResponse]:
    """Return the view that serves ``rpc``.

    ``respond`` is the function that builds successful responses. Callers that bypass Django's middleware can pass a
    cheaper function than the default.
    """
    route = "/" + rpc.path

    def view(request: HttpRequest) -> HttpResponse:
        started = time.perf_counter()
        codec = codec_of(request.META.get("CONTENT_TYPE", ""))
        if codec is None or request.method != "POST":
            response, counted = _handle_other(rpc, request, started)
        else:
            try:
                response = _call(rpc, request, codec, started, respond)
            except Exception as error:
                # Clients would misinterpret Django's HTML error page, and it would hide the cause.
                response = error_response(as_connect_error(error, rpc.path))
            counted = response.status_code
        observe_request(request.method or "", route, counted, time.perf_counter() - started, rpc.scope)
        return response

    view.csrf_exempt = True  # type: ignore[attr-defined]
    return audience(Audience.SENDER if rpc.scope is Scope.PUSH else Audience.KNOWN)(view)


def unimplemented(path: str) -> Callable[[HttpRequest], HttpResponse]:
    """Return a view that responds with the error code ``unimplemented``, which makes clients try another method."""

    def view(request: HttpRequest) -> HttpResponse:
        if request.method != "POST":
            return _wrong_method()
        error = ConnectError(ConnectCode.UNIMPLEMENTED, f"{path} is not implemented.")
        web_type = web_type_of(request.META.get("CONTENT_TYPE", ""))
        return error_response(error) if web_type is None else web_error_response(web_type, error)

    view.csrf_exempt = True  # type: ignore[attr-defined]
    return view


def _handle_other[RequestT: Message](
    rpc: Rpc[RequestT], request: HttpRequest, started: float
) -> tuple[HttpResponse, int]:
    """Handle a request that is not a Connect call. Return the response, and the status code to record in metrics.

    The recorded status can differ from the response's status, because gRPC-Web always responds with 200.
    """
    content_type = request.META.get("CONTENT_TYPE", "")
    if request.method != "POST":
        response = _wrong_method()
    elif (web_type := web_type_of(content_type)) is not None:
        return handle_grpc_web(rpc, request, web_type, started)
    elif is_grpc(content_type):
        response = grpc_error_response()
    else:
        headers = {"Accept-Post": f"{ACCEPT_POST}, {WEB_TYPES}", "Content-Type": "text/plain"}
        response = HttpResponse(status=415, headers=headers)
    return response, response.status_code


def _call[RequestT: Message](
    rpc: Rpc[RequestT], request: HttpRequest, codec: Codec, started: float, respond: Callable[..., HttpResponse]
) -> HttpResponse:
    environ = request.META
    version = environ.get("HTTP_CONNECT_PROTOCOL_VERSION", "1")
    if version != "1":
        raise invalid(f"Connect-Protocol-Version must be 1, not {version[:20]!r}.")
    timeout = environ.get("HTTP_CONNECT_TIMEOUT_MS")
    incoming = IncomingCall(
        request,
        content_length(environ),
        partial(read_decoded_body, environ),
        codec,
        _deadline(timeout, started) if timeout else float("inf"),
    )
    reply = perform(rpc, incoming)
    response = respond(
        reply.body.proto() if codec is Codec.PROTO else reply.body.json(),
        content_type=codec.value,
        headers=dict(reply.headers),
    )
    if reply.sources is not None:
        for name, value in source_headers(reply.sources):
            response[name] = value
    response["Vary"] = "Accept-Encoding"
    if len(response.content) < MIN_BYTES:
        return response
    return compress(response, environ.get("HTTP_ACCEPT_ENCODING", ""))


def _deadline(text: str, started: float) -> float:
    """Convert a ``Connect-Timeout-Ms`` value to a deadline on the ``perf_counter`` clock."""
    if not _TIMEOUT.fullmatch(text):
        raise invalid("Connect-Timeout-Ms must be 1 to 10 digits.")
    return started + int(text) / 1000


def _wrong_method() -> HttpResponse:
    return HttpResponse(status=405, headers={"Allow": "POST", "Content-Type": "text/plain"})
