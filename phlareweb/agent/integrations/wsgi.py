"""Measures a request from the call of a WSGI application until the application has produced the last byte."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import wraps
from typing import Any

from phlareweb.agent.integrations.requests import RunningRequest, running_request
from phlareweb.agent.profiler import ProcessProfiler


def wsgi_boundary(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the ``__call__`` method of a WSGI application."""

    @wraps(original)
    def serve(application: Any, environ: Any, start_response: Any) -> Any:
        if (outer := running_request()) and not outer.is_routed:
            return original(application, environ, start_response)
        request = RunningRequest(profiler, environ.get("REQUEST_METHOD"))

        def start_observed_response(status: Any, *arguments: Any, **keywords: Any) -> Any:
            if isinstance(status, str) and status >= "5":
                request.fail_with_status(status[:3])
            return start_response(status, *arguments, **keywords)

        try:
            body = original(application, environ, start_observed_response)
        except BaseException as error:  # gunicorn's and gevent's timeouts are not subclasses of Exception
            request.call.fail(error)
            request.end()
            raise
        if (request.is_buffered and type(body).__name__ != "generator") or not _is_stream(body, environ):
            request.end()
            return body
        return StreamedBody(request, body)

    return serve


def _is_stream(body: Any, environ: Any) -> bool:
    """Return whether iterating over a body runs the application's code.

    Other bodies must reach the server unwrapped, because it takes their length or sends them with ``sendfile``.
    """
    kind = type(body)
    is_file = kind is environ.get("wsgi.file_wrapper") or kind.__name__ == "FileWrapper" or hasattr(body, "fileno")
    return hasattr(kind, "__iter__") and not hasattr(kind, "__len__") and not is_file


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
                call.fail(error)
            self._request.end()
            raise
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
