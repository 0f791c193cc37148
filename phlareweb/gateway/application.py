"""Serves the WSGI application over RSGI, Granian's asynchronous interface, with time and size limits on each request.

Under Granian's WSGI interface, a thread blocks in ``wsgi.input.read`` without a timeout, so stalled clients can occupy
every thread of a process. With this gateway, the application only reads bodies that have arrived in full.

A large body is not received until the application needs it, as with ``Expect: 100-continue``. The application is first
called without the body. It may respond at once, for example to reject wrong credentials or an oversized request. If it
tries to read the body instead, the read aborts the call. The gateway then receives the body, up to the size that the
endpoint allows, and calls the application again. A view must therefore have no side effects before it reads the body.

This way the gateway needs no table of routes and their limits.

During an overload, requests queue for a thread. A push that has waited too long is rejected unread. That bounds the
wait of all requests, so the threads store only pushes whose clients are still waiting.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Iterable
from http import HTTPStatus
from importlib import import_module
from typing import Any, Final, NoReturn

from django.core.signals import request_finished
from granian.rsgi import HTTPProtocol, Scope  # type: ignore[attr-defined]

from ingest.profiles.budget import RequestBudget, check_response
from ingest.profiles.reasons import CONNECT_CODE, ConnectCode, Reason
from phlareweb.config.web_server import WebServer
from phlareweb.gateway.environ import build_environ
from phlareweb.gateway.event_loop import InlineEventLoop
from phlareweb.gateway.request_body import BodyError, BodyReceiver, RequestBody
from phlareweb.gateway.thread_pool import ThreadPool

WsgiApplication = Callable[[dict[str, Any], Callable[..., object]], Iterable[bytes]]
#: Counts a request by method, route, status and seconds.
RequestObserver = Callable[[str, str, int, float], None]

#: The route under which the gateway's own rejections are counted.
ROUTE: Final = "(gateway)"
#: The longest wait of a push for a thread. Together with the push's deadline, it is below an agent's timeout of 10 s.
MAX_QUEUE_SECONDS: Final = 4.0
#: These need no I/O, and have their own threads, so that they also respond while all other requests are blocked.
_PROBE_PATHS: Final = ("/ready", "/healthz", "/api/v1/health")
_PROBE_THREADS: Final = 4
_DEADLINE_CHECK_SECONDS: Final = 0.5
_RETRY_AFTER_SECONDS: Final = 2
_BODY_ERRORS: Final = {
    HTTPStatus.BAD_REQUEST: (ConnectCode.INVALID_ARGUMENT, Reason.BAD_REQUEST),
    HTTPStatus.REQUEST_TIMEOUT: (ConnectCode.DEADLINE_EXCEEDED, Reason.DEADLINE),
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: (ConnectCode.RESOURCE_EXHAUSTED, Reason.BODY_TOO_LARGE),
    HTTPStatus.SERVICE_UNAVAILABLE: (ConnectCode.UNAVAILABLE, Reason.DEADLINE),
}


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


class Gateway:
    """The RSGI application of a web process."""

    def __init__(
        self, application: WsgiApplication, settings: WebServer, observe: RequestObserver, push_paths: tuple[str, ...]
    ) -> None:
        self._push_paths = push_paths
        self._application = application
        self._observe = observe
        self._threads = ThreadPool(settings.threads)
        self._probe_threads = ThreadPool(_PROBE_THREADS)
        self._receiver = BodyReceiver(settings.read_timeout_seconds, time.monotonic)

    def __rsgi_init__(self, loop: asyncio.AbstractEventLoop) -> None:
        if not isinstance(loop, InlineEventLoop):
            raise TypeError("The gateway needs its own event loop: start it with python -m phlareweb.web_main.")
        self._check_deadlines(loop)

    async def __call__(self, scope: Scope, protocol: HTTPProtocol) -> None:
        started = time.perf_counter()
        environ = build_environ(scope)
        # With HTTP/2 or trailers, an empty chunk can also occur in a complete body.
        empty_chunk_is_error = scope.http_version == "1.1" and "HTTP_TRAILER" not in environ
        length = _announced_length(environ)
        body = RequestBody(self._receiver, protocol, length, empty_chunk_is_error)
        try:
            await body.receive_if_small()
            await self._move_to_thread(scope.path)
            while not body.is_complete:
                max_bytes = self._respond_without_body(environ, length or body.size_bytes, protocol)
                if max_bytes is None:
                    return
                await body.receive(max_bytes)
                await self._move_to_thread(scope.path)
            body.release()
            self._respond_with_body(environ, body, protocol)
        except BodyError as error:
            _send_error(protocol, error.status, *_BODY_ERRORS[error.status], str(error))
            self._observe(scope.method, ROUTE, error.status.value, time.perf_counter() - started)
        finally:
            body.close()

    async def _move_to_thread(self, path: str) -> None:
        """Continue on a request thread. Raises BodyError if the request is a push that had to wait too long.

        ``path`` may begin with ``PHLARE_BASE_PATH``.
        """
        queued_seconds = time.monotonic()
        await (self._probe_threads if path.endswith(_PROBE_PATHS) else self._threads)
        if time.monotonic() - queued_seconds > MAX_QUEUE_SECONDS and path.endswith(self._push_paths):
            raise BodyError(HTTPStatus.SERVICE_UNAVAILABLE, "The server is overloaded; nothing was stored. Try again.")

    def _check_deadlines(self, loop: asyncio.AbstractEventLoop) -> None:
        loop.call_later(_DEADLINE_CHECK_SECONDS, self._check_deadlines, loop)
        self._receiver.abort_overdue()

    def _respond_without_body(self, environ: dict[str, Any], length: int, protocol: HTTPProtocol) -> int | None:
        """Call the application before receiving the request body, which has at least ``length`` bytes.

        Returns None if the application responded without reading the body. If the application needs the body, returns
        the maximum body size that the endpoint accepts. Raises BodyError.
        """
        with RequestBudget() as budget:
            try:
                self._respond({**environ, "CONTENT_LENGTH": str(length), "wsgi.input": _PendingInput()}, protocol)
                return None
            except _BodyRequested:
                request_finished.send(sender=type(self))  # releases this thread's database connection
        if length > budget.max_body_bytes:
            message = f"The body is larger than {budget.max_body_bytes} bytes."
            raise BodyError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, message)
        return budget.max_body_bytes

    def _respond_with_body(self, environ: dict[str, Any], body: RequestBody, protocol: HTTPProtocol) -> None:
        if body.size_bytes:
            environ["CONTENT_LENGTH"] = str(body.size_bytes)
        body.file.seek(0)
        environ["wsgi.input"] = body.file
        with RequestBudget(body.size_bytes):
            self._respond(environ, protocol)

    def _respond(self, environ: dict[str, Any], protocol: HTTPProtocol) -> None:
        """Pass the whole response to the web server at once, so that a slow client does not occupy a request thread."""
        head: list[Any] = []
        parts = self._application(environ, lambda *arguments: head.extend(arguments))
        try:
            content = b"".join(parts)
            if (rejection := check_response(len(content))) is None:
                protocol.response_bytes(int(head[0][:3]), head[1], content)
            else:
                code = CONNECT_CODE[rejection.reason]
                _send_error(protocol, HTTPStatus.BAD_REQUEST, code, rejection.reason, rejection.message)
        finally:
            if hasattr(parts, "close"):
                parts.close()


def load_gateway(module: str, settings: WebServer) -> Gateway:
    """Import a module and return a gateway for its WSGI ``application``.

    Each worker calls this function, because the import sets up Django.
    """
    application = import_module(module).application
    from ingest.api.metrics import observe_unread_request
    from ingest.api.push_application import PUSH_PATHS

    return Gateway(application, settings, observe_unread_request, PUSH_PATHS)


def _announced_length(environ: dict[str, Any]) -> int | None:
    """Return the length of the body, or None if the length is unknown.

    The web server has already validated the headers.
    """
    if "HTTP_TRANSFER_ENCODING" in environ:
        environ.pop("CONTENT_LENGTH", None)
        return None
    if "CONTENT_LENGTH" in environ:
        return int(environ["CONTENT_LENGTH"])
    return None if environ["SERVER_PROTOCOL"] == "HTTP/2" else 0


def _send_error(protocol: HTTPProtocol, status: HTTPStatus, code: ConnectCode, reason: Reason, message: str) -> None:
    """Send an error response in a format that both REST and Connect clients understand."""
    headers = [("Content-Type", "application/json"), ("Phlare-Reason", reason.value), ("Connection", "close")]
    if status is HTTPStatus.SERVICE_UNAVAILABLE:
        headers.append(("Retry-After", str(_RETRY_AFTER_SECONDS)))
    protocol.response_str(status.value, headers, json.dumps({"code": code, "reason": reason, "message": message}))
