"""Calls the WSGI application, and hands its response or one of the gateway's own errors to the web server."""

import json
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, NoReturn

from django.core.signals import request_finished

from ingest.api.cost_limits import reject_stopped
from ingest.profiles.budget import RequestBudget, check_response
from ingest.profiles.reasons import CONNECT_CODE, HTTP_STATUS, ConnectCode, Reason
from ingest.scheduling.watch import RequestStoppedError

WsgiApplication = Callable[[dict[str, Any], Callable[..., object]], Iterable[bytes]]

_RETRY_AFTER_SECONDS: Final = 2
_RETRYABLE_STATUSES: Final = (429, 503)


class WholeResponse(NamedTuple):
    """The web server gets a response at once, so that a slow client does not occupy a request thread."""

    status: int
    headers: list[tuple[str, str]]
    content: bytes


class BodyRequest(NamedTuple):
    """The application cannot respond without the request's body."""

    max_bytes: int  #: the largest body that the endpoint accepts


class _BodyRequested(BaseException):
    """Raised when the application reads a body that has not been received yet.

    This exception bypasses the application's error handlers.
    """


class _PendingInput:
    """A placeholder ``wsgi.input`` for a body that has not been received yet. Reading from it aborts the application
    call.
    """

    def read(self, size: int = -1) -> NoReturn:
        raise _BodyRequested

    readline = read


def call_without_body(
    application: WsgiApplication, environ: dict[str, Any], length: int
) -> WholeResponse | BodyRequest:
    """Call the application before receiving the request body, which has at least ``length`` bytes."""
    with RequestBudget() as budget:
        try:
            return _call(application, {**environ, "CONTENT_LENGTH": str(length), "wsgi.input": _PendingInput()})
        except _BodyRequested:
            request_finished.send(sender=_PendingInput)  # releases this thread's database connection
    return BodyRequest(budget.max_body_bytes)


def call_with_body(application: WsgiApplication, environ: dict[str, Any], body: Any, length: int) -> WholeResponse:
    """Call the application with a file that has the whole body."""
    if length:
        environ["CONTENT_LENGTH"] = str(length)
    body.seek(0)
    environ["wsgi.input"] = body
    with RequestBudget(length):
        return _call(application, environ)


def _call(application: WsgiApplication, environ: dict[str, Any]) -> WholeResponse:
    head: list[Any] = []
    try:
        parts = application(environ, lambda *arguments: head.extend(arguments))
        try:
            content = b"".join(parts)
        finally:
            if hasattr(parts, "close"):
                parts.close()
    except RequestStoppedError as error:
        stopped = reject_stopped(error)
        request_finished.send(sender=RequestStoppedError)  # releases this thread's database connection
        return error_response(CONNECT_CODE[stopped.reason], stopped.reason, stopped.message, path=environ["PATH_INFO"])
    if (rejection := check_response(len(content))) is not None:
        return error_response(CONNECT_CODE[rejection.reason], rejection.reason, rejection.message)
    return WholeResponse(int(head[0][:3]), head[1], content)


def error_response(code: ConnectCode, reason: Reason, message: str, status: int = 0, path: str = "") -> WholeResponse:
    """Return an error that REST and Connect clients understand, and Prometheus' clients on their ``path``.

    The default status is that of the code.
    """
    status = status or HTTP_STATUS[code]
    document = {"code": code, "reason": reason, "message": message}
    if path.startswith("/prometheus/"):
        document |= {"status": "error", "errorType": code, "error": message}
    # The request's body may be unread.
    headers = [("Content-Type", "application/json"), ("Phlare-Reason", reason.value), ("Connection", "close")]
    if status in _RETRYABLE_STATUSES:
        headers.append(("Retry-After", str(_RETRY_AFTER_SECONDS)))
    return WholeResponse(status, headers, json.dumps(document).encode())
