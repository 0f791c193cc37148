"""Measures the requests of aiohttp's server, which uses neither WSGI nor ASGI."""

from __future__ import annotations

import sys
from functools import wraps
from typing import Any

from phlareweb.agent.integrations.host_names import count_host
from phlareweb.agent.integrations.queue_time import count_request_wait
from phlareweb.agent.integrations.requests import RunningRequest, is_event_stream, running_request
from phlareweb.agent.profiler import ProcessProfiler

_SWITCHING_PROTOCOLS = 101


def _hook_protocol(profiler: ProcessProfiler, module: Any) -> None:
    protocol = module.RequestHandler
    handle, finish = protocol._handle_request, protocol.finish_response

    @wraps(handle)
    async def handle_request(handler: Any, request: Any, *arguments: Any, **keywords: Any) -> Any:
        count_host(profiler, request.headers.get("Host"))
        running = RunningRequest(profiler, request.method)
        if header := request.headers.get("X-Request-Start"):
            count_request_wait(profiler, header)
        try:
            return await handle(handler, request, *arguments, **keywords)
        except GeneratorExit:
            raise
        except BaseException as error:
            # If a handler fails after its first byte, aiohttp raises a ConnectionError while it handles the cause.
            cause = error.__context__ if type(error) is ConnectionError and error.__context__ else error
            if not _is_caused_by_client(handler, cause):
                running.fail(cause)
            raise
        finally:
            running.end()

    @wraps(finish)
    def finish_response(handler: Any, request: Any, response: Any, *arguments: Any, **keywords: Any) -> Any:
        status = getattr(response, "status", 500)  # a handler may return something that is not a response
        is_error = isinstance(status, int) and status >= 500 and not _is_caused_by_client(handler, sys.exception())
        if is_error and (running := running_request()):
            running.fail_with_status(status)
        return finish(handler, request, response, *arguments, **keywords)

    protocol._handle_request, protocol.finish_response = handle_request, finish_response


def _is_caused_by_client(handler: Any, error: BaseException | None) -> bool:
    is_closed = handler.transport is None or handler.transport.is_closing()
    return is_closed and (isinstance(error, ConnectionError) or type(error).__name__ == "CancelledError")


def _hook_response(_profiler: ProcessProfiler, module: Any) -> None:
    original = module.StreamResponse._start

    @wraps(original)
    def start(response: Any, request: Any) -> Any:
        running = None if isinstance(response, module.Response) else running_request()
        if running and (response.status == _SWITCHING_PROTOCOLS or is_event_stream(list(response.headers.items()))):
            running.mark_as_stream()
        return original(response, request)

    module.StreamResponse._start = start


def _hook_router(_profiler: ProcessProfiler, module: Any) -> None:
    original = module.UrlMappingMatchInfo.freeze

    # The application freezes the match once, between routing and middleware.
    @wraps(original)
    def freeze(match: Any) -> None:
        original(match)
        if (running := running_request()) and (resource := match.route.resource) is not None:
            running.set_route(resource.canonical)

    module.UrlMappingMatchInfo.freeze = freeze


HOOKS = {
    "aiohttp.web_protocol": _hook_protocol,
    "aiohttp.web_response": _hook_response,
    "aiohttp.web_urldispatcher": _hook_router,
}
