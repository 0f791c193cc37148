"""Errors of the Connect protocol, which are always JSON regardless of the request's codec.

If an error body is not in Connect's JSON format, the Go client infers the error code from the HTTP status. The client
maps 400 to ``internal``, and agents retry that code up to ten times.
"""

from collections.abc import Mapping

import msgspec
from django.http import HttpResponse

from ingest.profiles.reasons import CONNECT_CODE, HTTP_STATUS, ConnectCode, Reason, Rejection

#: Maximum length of an error message, so that thousands of bad series do not produce a huge response.
MAX_MESSAGE_CHARS = 4096


class ConnectError(Exception):
    """Aborts an RPC with an error response."""

    def __init__(self, code: ConnectCode, message: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.headers = dict(headers or {})


def rejection_error(rejection: Rejection) -> ConnectError:
    """Return the error that reports ``rejection``."""
    return ConnectError(CONNECT_CODE[rejection.reason], rejection.message, {"Phlare-Reason": rejection.reason.value})


def invalid(message: str) -> ConnectError:
    """Return an ``invalid_argument`` error, which clients do not retry."""
    return rejection_error(Rejection(Reason.BAD_REQUEST, message))


def error_response(error: ConnectError) -> HttpResponse:
    """Return the HTTP response for ``error``."""
    message = error.message
    if len(message) > MAX_MESSAGE_CHARS:
        message = message[:MAX_MESSAGE_CHARS] + " …"
    # Text from a request may hold lone surrogates, which JSON cannot carry.
    clean = message.encode("utf-8", "replace").decode()
    body = msgspec.json.encode({"code": error.code.value, "message": clean})
    return HttpResponse(body, status=HTTP_STATUS[error.code], content_type="application/json", headers=error.headers)
