"""Measures a request from the call of a WSGI application until the application has produced the last byte."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import wraps
from typing import Any

from phlareweb.agent.integrations.host_names import count_host
from phlareweb.agent.integrations.queue_time import count_request_wait
from phlareweb.agent.integrations.requests import INVALID_RESPONSE, RunningRequest, is_event_stream, running_request
from phlareweb.agent.profiler import ProcessProfiler


def wsgi_boundary(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the ``__call__`` method of a WSGI application."""

    @wraps(original)
    def serve(application: Any, environ: Any, start_response: Any) -> Any:
        if (outer := running_request()) and outer.continues_in(environ):
            return original(application, environ, start_response)
        if not outer:
            count_host(profiler, environ.get("HTTP_HOST"))
        request = RunningRequest(profiler, environ.get("REQUEST_METHOD"), environ)
        if "HTTP_X_REQUEST_START" in environ and not outer:
            count_request_wait(profiler, environ["HTTP_X_REQUEST_START"])
        if is_websocket := "HTTP_UPGRADE" in environ and environ["HTTP_UPGRADE"].lower() == "websocket":
            request.mark_as_stream()
            request.has_status = True  # the application takes over the socket

        def start_observed_response(status: Any, *arguments: Any, **keywords: Any) -> Any:
            request.has_status = True
            if isinstance(status, str) and status >= "5":
                request.fail_with_status(status[:3])
            if not request.is_buffered and arguments and is_event_stream(arguments[0]):
                request.mark_as_stream()
            return start_response(status, *arguments, **keywords)

        try:
            body = original(application, environ, start_observed_response)
        except BaseException as error:  # gunicorn's and gevent's timeouts are not subclasses of Exception
            # After a WebSocket, libraries raise these two to keep the server from sending a response.
            if not (is_websocket and type(error) in (StopIteration, ConnectionError)):
                request.fail(error)
            request.end()
            raise
        if not request.is_buffered or type(body).__name__ == "generator":
            if _is_stream(body, environ):
                return StreamedBody(request, body)
            if not (request.has_status and _has_bytes(body)) and not is_websocket:
                request.call.fail(INVALID_RESPONSE)
        request.end()
        return body

    return serve


def _is_stream(body: Any, environ: Any) -> bool:
    """Return whether iterating over a body runs the application's code.

    Other bodies must reach the server unwrapped, because it takes their length or sends them with ``sendfile``. Like
    servers, this asks the object and not its type, because the type of a tracer's proxy has every special method.
    """
    kind = body.__class__
    is_file = kind is environ.get("wsgi.file_wrapper") or kind.__name__ == "FileWrapper" or hasattr(body, "fileno")
    return hasattr(body, "__iter__") and not hasattr(body, "__len__") and not is_file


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
        request.call.suspend()

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_body"), name)

    def __iter__(self) -> StreamedBody:
        return self

    def __next__(self) -> Any:
        call = self._request.call
        call.resume()
        try:
            if self._chunks is None:
                self._chunks = iter(self._body)
            chunk = next(self._chunks)
        except BaseException as error:
            if not isinstance(error, StopIteration):
                self._request.fail(error)
            elif not self._request.has_status:
                call.fail(INVALID_RESPONSE)
            self._request.end()
            raise
        if type(chunk) is str:
            call.fail(INVALID_RESPONSE)
        call.suspend()
        return chunk

    def close(self) -> None:
        self._request.end()
        if hasattr(self._body, "close"):
            self._body.close()

    def __del__(self) -> None:
        # A test client may neither read nor close a stream. Such a request has no duration, so it is not counted.
        if not self._request.call.has_ended:
            self._request.call.rename(())
            self._request.end()
