"""Measures the requests of aiohttp's server, which uses neither WSGI nor ASGI."""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.integrations.host_names import count_host
from phlareweb.agent.integrations.queue_time import count_request_wait
from phlareweb.agent.integrations.requests import RunningRequest, is_event_stream, running_request
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import Scope, wrap

_SWITCHING_PROTOCOLS = 101


class _AiohttpRequest(RunningRequest):
    __slots__ = ("_handler", "_headers")

    def __init__(self, profiler: ProcessProfiler, handler: Any, request: Any) -> None:
        super().__init__(profiler, request.method)
        self._handler, self._headers = handler, request.headers

    def enter(self) -> None:
        count_host(self.profiler, self._headers.get("Host"))
        super().enter()
        if header := self._headers.get("X-Request-Start"):
            count_request_wait(self.profiler, header)

    def leave(self, result: Any, error: BaseException | None) -> None:
        if error is not None and not isinstance(error, GeneratorExit):
            # If a handler fails after its first byte, aiohttp raises a ConnectionError while it handles the cause.
            cause = error.__context__ if type(error) is ConnectionError and error.__context__ else error
            if not _is_caused_by_client(self._handler, cause):
                self.fail(cause)
        self.end()


def _hook_protocol(profiler: ProcessProfiler, module: Any) -> None:
    def new_request(handler: Any, request: Any) -> Scope:
        return _AiohttpRequest(profiler, handler, request)

    def note_status(handler: Any, _request: Any, response: Any) -> None:
        status = getattr(response, "status", 500)  # a handler may return something that is not a response
        is_sent = isinstance(status, int) and (status < 500 or not _is_caused_by_client(handler, sys.exception()))
        if is_sent and (running := running_request()):
            running.set_status(status)

    wrap(module.RequestHandler, "_handle_request", around=new_request, is_async=True)
    wrap(module.RequestHandler, "finish_response", before=note_status)


def _is_caused_by_client(handler: Any, error: BaseException | None) -> bool:
    is_closed = handler.transport is None or handler.transport.is_closing()
    return is_closed and (isinstance(error, ConnectionError) or type(error).__name__ == "CancelledError")


def _hook_response(_profiler: ProcessProfiler, module: Any) -> None:
    def note_stream(response: Any) -> None:
        running = None if isinstance(response, module.Response) else running_request()
        if running and (response.status == _SWITCHING_PROTOCOLS or is_event_stream(list(response.headers.items()))):
            running.mark_as_stream()

    def note_chunk(_response: Any, data: Any) -> None:
        if (running := running_request()) and running.is_stream:
            running.note_chunk(data)

    wrap(module.StreamResponse, "_start", before=note_stream)
    wrap(module.StreamResponse, "write", before=note_chunk)


def _hook_router(_profiler: ProcessProfiler, module: Any) -> None:
    def name_request(match: Any) -> None:
        if (running := running_request()) and (resource := match.route.resource) is not None:
            running.set_route(resource.canonical)

    # The application freezes the match once, between routing and middleware.
    wrap(module.UrlMappingMatchInfo, "freeze", before=name_request)


HOOKS = {
    "aiohttp.web_protocol": _hook_protocol,
    "aiohttp.web_response": _hook_response,
    "aiohttp.web_urldispatcher": _hook_router,
}
