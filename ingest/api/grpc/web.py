"""gRPC-Web: gRPC frames in plain HTTP requests and responses, served on the Connect routes.

The HTTP status is always 200; the real status is in a final frame of trailers. With the ``grpc-web-text`` content
types, the request and response bodies are base64-encoded. Native gRPC needs HTTP/2 trailers, which WSGI lacks, so
native clients get an error that names the gRPC port.
"""

import base64
import binascii
import re
from collections.abc import Iterable
from dataclasses import dataclass

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from google.protobuf.message import Message

from ingest.api.grpc import status
from ingest.api.grpc.framing import PREFIX_BYTES, TRAILERS, frame, only_message
from ingest.api.http.body import content_length, read_body
from ingest.api.rpc.codec import Codec, encode
from ingest.api.rpc.errors import ConnectError
from ingest.api.rpc.method import IncomingCall, Rpc, as_connect_error, perform
from ingest.api.sources import source_headers
from ingest.profiles.budget import MAX_ITEMS, too_many_items
from ingest.profiles.reasons import HTTP_STATUS, ConnectCode, Reason, Rejection

_GRPC = re.compile(r"application/grpc(?:\+[a-z]+)?", re.ASCII)
_WEB = re.compile(r"application/grpc-web(-text)?(?:\+(proto|json))?", re.ASCII)

#: Content types that are accepted in addition to those of Connect.
WEB_TYPES = "application/grpc-web, application/grpc-web+json, application/grpc-web+proto, application/grpc-web-text"

#: One base64 chunk. A body may have several padded chunks, because clients encode each write separately.
_BASE64 = re.compile(rb"[A-Za-z0-9+/]+={0,2}")


@dataclass(frozen=True, slots=True)
class WebType:
    """A content type of gRPC-Web."""

    content_type: str
    is_text: bool
    codec: Codec


def web_type_of(content_type: str) -> WebType | None:
    """Return the variant of gRPC-Web that a content type names, or None."""
    kind = content_type.partition(";")[0].strip().lower()
    match = _WEB.fullmatch(kind)
    if match is None:
        return None
    return WebType(kind, match[1] is not None, Codec.JSON if match[2] == "json" else Codec.PROTO)


def is_grpc(content_type: str) -> bool:
    """Return whether a content type is native gRPC, as opposed to gRPC-Web."""
    return _GRPC.fullmatch(content_type.partition(";")[0].strip().lower()) is not None


def handle_grpc_web[RequestT: Message](
    rpc: Rpc[RequestT], request: HttpRequest, kind: WebType, started: float
) -> tuple[HttpResponse, int]:
    """Handle a gRPC-Web request. Return the response and the HTTP status to record in metrics."""
    try:
        content, headers = _call(rpc, request, kind, started)
    except Exception as error:
        failure = as_connect_error(error, rpc.path)
        return web_error_response(kind, failure), HTTP_STATUS[failure.code]
    return _response(kind, content, {"grpc-status": str(status.OK)}, headers), 200


def web_error_response(kind: WebType, error: ConnectError) -> HttpResponse:
    """Return the gRPC-Web response for ``error``."""
    return _response(kind, b"", _trailers(error), [])


def grpc_error_response() -> HttpResponse:
    """Return an error in gRPC's format for a native gRPC client that connected to the HTTP port."""
    port = settings.GRPC_PORT
    where = f"on port {port}" if port else "nowhere: PHLARE_GRPC_PORT is 0"
    message = f"This port serves Connect and gRPC-Web; gRPC is served {where}."
    trailers = _trailers(ConnectError(ConnectCode.UNIMPLEMENTED, message))
    return HttpResponse(b"", content_type="application/grpc", headers=trailers)


def _response(
    kind: WebType, content: bytes, trailers: dict[str, str], headers: Iterable[tuple[str, str]]
) -> HttpResponse:
    lines = "".join(f"{name}: {value}\r\n" for name, value in trailers.items())
    body = content + frame(lines.encode("ascii"), TRAILERS)
    if kind.is_text:
        body = base64.b64encode(body)
    return HttpResponse(body, content_type=kind.content_type, headers=dict(headers))


def _call[RequestT: Message](
    rpc: Rpc[RequestT], request: HttpRequest, kind: WebType, started: float
) -> tuple[bytes, list[tuple[str, str]]]:
    environ = request.META
    timeout = status.timeout_seconds(environ.get("HTTP_GRPC_TIMEOUT", ""))

    def read(max_bytes: int, max_ratio: int) -> bytes | Rejection:
        encoding = environ.get("HTTP_GRPC_ENCODING", "").strip().lower()
        framed = _read_framed(request, max_bytes, kind.is_text)
        if isinstance(framed, Rejection):
            return framed
        return only_message(framed, encoding, max_bytes, max_ratio)

    incoming = IncomingCall(
        request,
        content_length(environ),
        read,
        kind.codec,
        float("inf") if timeout is None else started + timeout,
    )
    reply = perform(rpc, incoming)
    headers = [*reply.headers, *(source_headers(reply.sources) if reply.sources is not None else ())]
    return frame(encode(kind.codec, reply.body)), headers


def _read_framed(request: HttpRequest, max_bytes: int, is_text: bool) -> bytes | Rejection:
    max_framed_bytes = PREFIX_BYTES + max_bytes
    # Base64 encodes three bytes as four. Allow a little more for padding between chunks.
    body = read_body(request.environ, max_framed_bytes // 3 * 4 + 64 if is_text else max_framed_bytes)
    if isinstance(body, Rejection) or not is_text:
        return body
    if body.count(b"=") > 2 * MAX_ITEMS:
        return too_many_items("padded pieces of base64", MAX_ITEMS)
    try:
        parts = _BASE64.findall(body)
        if sum(map(len, parts)) != len(body):
            return Rejection(Reason.BAD_REQUEST, "The body is not base64.")
        return b"".join([base64.b64decode(part, validate=True) for part in parts])
    except binascii.Error as error:
        return Rejection(Reason.BAD_REQUEST, f"The body is not base64: {error}.")


def _trailers(error: ConnectError) -> dict[str, str]:
    trailers = {
        "grpc-status": str(status.GRPC_STATUS[error.code]),
        "grpc-message": status.percent_encoded(status.message_of(error)),
    }
    details = status.details_of(error)
    if details is not None:
        trailers["grpc-status-details-bin"] = base64.b64encode(details).rstrip(b"=").decode()
    return {**trailers, **dict(status.metadata_of(list(error.headers.items())))}
