"""Reads request bodies with a size limit.

The body is read from the WSGI stream, not from ``request.body``. For chunked requests and HTTP/2 requests without a
length, Django sees no ``CONTENT_LENGTH`` and returns an empty body. Such a push would be acknowledged even though
nothing was stored.
"""

import re
from collections.abc import Mapping
from io import BufferedIOBase
from typing import IO, Any

from ingest.profiles.budget import allow_body
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.reasons import Reason, Rejection

_READ_BYTES = 1 << 16
_GZIP_MAGIC = b"\x1f\x8b"

#: Matches a plausible Content-Length: at most 18 digits.
_is_length = re.compile(r"[0-9]{1,18}", re.ASCII).fullmatch


def content_length(environ: Mapping[str, Any]) -> int:
    """Return the value of the Content-Length header, or 0 if the header is missing or invalid."""
    announced = environ.get("CONTENT_LENGTH") or ""
    return int(announced) if _is_length(announced) else 0


def read_body(environ: Mapping[str, Any], max_bytes: int) -> bytes | Rejection:
    """Return the raw request body, or a rejection.

    The rejection is ``body_too_large`` if the body exceeds ``max_bytes``; the body is not read at all if its
    Content-Length is too large. The rejection is ``bad_request`` if the body is shorter than its Content-Length.
    """
    allow_body(max_bytes)
    announced = environ.get("CONTENT_LENGTH") or ""
    if announced:
        if not _is_length(announced):
            return Rejection(Reason.BAD_REQUEST, "Content-Length is not a number.")
        length = int(announced)
        if length > max_bytes:
            return _too_large(max_bytes)
        body = _read_up_to(environ["wsgi.input"], length)
        if len(body) < length:
            return Rejection(Reason.BAD_REQUEST, f"The body ended after {len(body)} of {length} bytes.")
        return body
    if not _ends_by_itself(environ):
        return b""
    body = _read_up_to(environ["wsgi.input"], max_bytes + 1)
    return _too_large(max_bytes) if len(body) > max_bytes else body


def copy_body(environ: Mapping[str, Any], sink: IO[bytes], max_bytes: int, magic: bytes) -> Rejection | None:
    """Stream a large body to ``sink``.

    Returns a rejection if the body is too large, is truncated, or does not start with ``magic``.
    """
    allow_body(max_bytes)
    announced = content_length(environ)
    if announced > max_bytes:
        return _too_large(max_bytes)
    if not announced and not _ends_by_itself(environ):
        return Rejection(Reason.BAD_REQUEST, "The request needs a Content-Length header.")
    left = announced or max_bytes + 1
    stream = environ["wsgi.input"]
    copied = 0
    while left and (part := stream.read(min(left, _READ_BYTES))):
        if not copied and not part.startswith(magic):
            return Rejection(Reason.UNSUPPORTED_MEDIA, "The file is not an ELF binary.")
        sink.write(part)
        copied += len(part)
        left -= len(part)
    if copied > max_bytes:
        return _too_large(max_bytes)
    if copied < announced:
        return Rejection(Reason.BAD_REQUEST, f"The body ended after {copied} of {announced} bytes.")
    return None


def read_decoded_body(environ: Mapping[str, Any], max_bytes: int, max_ratio: int) -> bytes | Rejection:
    """Return the request body, decoded by its ``Content-Encoding``. The size limit applies before and after
    decoding.
    """
    encoding = (environ.get("HTTP_CONTENT_ENCODING") or "identity").strip().lower()
    if encoding not in ("identity", "gzip"):
        return Rejection(
            Reason.UNSUPPORTED_ENCODING, f"Content-Encoding {encoding[:40]!r} is not supported. Use gzip or identity."
        )
    body = read_body(environ, max_bytes)
    if isinstance(body, Rejection) or encoding == "identity" or not body:
        return body
    if not body.startswith(_GZIP_MAGIC):
        return Rejection(Reason.BAD_GZIP, "Content-Encoding is gzip, but the body is not gzip data.")
    return gunzip_bounded(body, max_bytes, max_ratio)


def _ends_by_itself(environ: Mapping[str, Any]) -> bool:
    """Return whether the WSGI server signals the end of the request body.

    Without that signal, reading a body of unknown length may block forever.
    """
    return bool(environ.get("wsgi.input_terminated"))


def _read_up_to(stream: Any, length: int) -> bytes:
    """Read ``length`` bytes, or until the end of the stream. Handles short reads."""
    if length == 0:
        return b""
    first: bytes = stream.read(length if isinstance(stream, BufferedIOBase) else min(length, _READ_BYTES))
    if len(first) == length:
        return first
    parts, remaining = [first], length - len(first)
    while remaining and parts[-1]:
        parts.append(stream.read(min(remaining, _READ_BYTES)))
        remaining -= len(parts[-1])
    return b"".join(parts)


def _too_large(max_bytes: int) -> Rejection:
    return Rejection(Reason.BODY_TOO_LARGE, f"The body is larger than {max_bytes} bytes.")
