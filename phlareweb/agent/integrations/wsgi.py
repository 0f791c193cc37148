"""Measures a request from the call of a WSGI application until the application has produced the last byte."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any
from weakref import ref

from phlareweb.agent.integrations.host_names import count_host
from phlareweb.agent.integrations.queue_time import count_request_wait
from phlareweb.agent.integrations.requests import INVALID_RESPONSE, RunningRequest, is_event_stream, running_request
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.stand_ins import CallableStandIn, IterableStandIn
from phlareweb.agent.wrapping import Scope, wrapper

_STATUSES = {str(status): status for status in range(100, 600)}


def wsgi_boundary(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the ``__call__`` method of a WSGI application."""

    def new_request(_application: Any, environ: Any, start_response: Any) -> Scope | None:
        if (outer := running_request()) and outer.continues_in(environ):
            return None
        request = _WsgiRequest(profiler, environ.get("REQUEST_METHOD"), environ)
        request.server_start_response, request.is_outermost = start_response, outer is None
        return request

    return wrapper(original, around=new_request, replaces=(2,))


class _WsgiRequest(RunningRequest):
    """Observes the status and the body that the application passes to the server."""

    __slots__ = ("_is_websocket", "is_outermost", "server_start_response")

    is_outermost: bool
    server_start_response: Any

    def enter(self) -> Any:
        environ = self.scope
        if self.is_outermost:
            count_host(self.profiler, environ.get("HTTP_HOST"))
        self.call = self.profiler.begin_call(self.labels)
        self.call.state = self
        if "HTTP_X_REQUEST_START" in environ and self.is_outermost:
            count_request_wait(self.profiler, environ["HTTP_X_REQUEST_START"])
        self._is_websocket = "HTTP_UPGRADE" in environ and environ["HTTP_UPGRADE"].lower() == "websocket"
        if self._is_websocket:
            self.mark_as_stream()
            self.has_status = True  # the application takes over the socket
        return CallableStandIn(self.server_start_response, self.start_response)

    def start_response(self, status: Any, *arguments: Any, **keywords: Any) -> Any:
        self.has_status = True
        if isinstance(status, str):
            self.call.status = _STATUSES.get(status[:3], 0)
            if status >= "5":
                self.fail_with_status(status[:3])
        if not self.is_buffered and arguments and is_event_stream(arguments[0]):
            self.mark_as_stream()
        return self.server_start_response(status, *arguments, **keywords)

    def leave(self, result: Any, error: BaseException | None) -> Any:
        if error is not None:
            # After a WebSocket, libraries raise these two to keep the server from sending a response.
            if not (self._is_websocket and type(error) in (StopIteration, ConnectionError)):
                self.fail(error)
        elif not self.is_buffered or result.__class__.__name__ == "generator":
            if _is_stream(result, self.scope):
                return IterableStandIn(result, StreamedBody(self, result))
            if not (self.has_status and _has_bytes(result)) and not self._is_websocket:
                self.call.fail(INVALID_RESPONSE)
        self.end()
        return None


def _is_stream(body: Any, environ: Any) -> bool:
    """Return whether iterating over a body runs the application's code.

    Other bodies must reach the server unwrapped, because it takes their length or sends them with ``sendfile``. A
    transparent proxy has every special method, so the class of the object behind it must have a length too.
    """
    kind = getattr(body, "__wrapped__", body).__class__
    if hasattr(body, "__len__") and hasattr(kind, "__len__"):
        return False
    is_file = kind is environ.get("wsgi.file_wrapper") or kind.__name__ == "FileWrapper" or hasattr(body, "fileno")
    return hasattr(body, "__iter__") and not is_file


def _has_bytes(body: Any) -> bool:
    """Return False for the usual mistakes in a complete body: none at all, or text."""
    if type(body) in (list, tuple):
        return not body or type(body[0]) is not str
    return body is not None and (type(body) is not str or not body)


class StreamedBody:
    """Produces each chunk inside the request's call, on whichever thread iterates."""

    def __init__(self, request: RunningRequest, body: Any) -> None:
        self._request, self._body = request, body
        self._chunks: Iterator[Any] | None = None
        # A test client may neither read nor close a stream. Such a request has no duration, so it is not counted.
        self._on_abandoned: object = ref(self, request.call.discard)
        request.call.suspend()

    def __iter__(self) -> StreamedBody:
        return self

    def __next__(self) -> Any:
        call = self._request.call
        try:
            call.resume()
            if self._chunks is None:
                self._chunks = iter(self._body)
            chunk = next(self._chunks)
            if type(chunk) is str:
                call.fail(INVALID_RESPONSE)
            elif self._request.is_stream:
                self._request.note_chunk(chunk)
            call.suspend()
        except BaseException as error:
            try:
                if not isinstance(error, StopIteration):
                    self._request.fail(error)
                elif not self._request.has_status:
                    call.fail(INVALID_RESPONSE)
                self._end()
            except BaseException as interruption:
                self._request.abort(interruption)
                raise
            raise
        return chunk

    def close(self) -> None:
        try:
            self._end()
        finally:
            if hasattr(self._body, "close"):
                self._body.close()

    def _end(self) -> None:
        self._request.end()
        self._on_abandoned = None
