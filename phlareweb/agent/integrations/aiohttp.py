"""Measures the requests of aiohttp's server, which uses neither WSGI nor ASGI."""

from __future__ import annotations

from functools import wraps
from typing import Any

from phlareweb.agent.integrations.requests import RunningRequest, running_request
from phlareweb.agent.profiler import ProcessProfiler


def _hook_protocol(profiler: ProcessProfiler, module: Any) -> None:
    protocol = module.RequestHandler
    handle, finish = protocol._handle_request, protocol.finish_response

    @wraps(handle)
    async def handle_request(handler: Any, request: Any, *arguments: Any, **keywords: Any) -> Any:
        if request.headers.get("Upgrade", "").lower() == "websocket":
            return await handle(handler, request, *arguments, **keywords)
        running = RunningRequest(profiler, request.method)
        try:
            return await handle(handler, request, *arguments, **keywords)
        except Exception as error:
            # If a handler fails after its first byte, aiohttp raises a ConnectionError while it handles the cause.
            cause = error.__context__ if type(error) is ConnectionError and error.__context__ else error
            if type(cause).__name__ != "ClientConnectionResetError":
                running.call.fail(cause)
            raise
        finally:
            running.end()

    @wraps(finish)
    def finish_response(handler: Any, request: Any, response: Any, *arguments: Any, **keywords: Any) -> Any:
        status = getattr(response, "status", 500)  # a handler may return something that is not a response
        if isinstance(status, int) and status >= 500 and (running := running_request()):
            running.fail_with_status(status)
        return finish(handler, request, response, *arguments, **keywords)

    protocol._handle_request, protocol.finish_response = handle_request, finish_response


def _hook_router(_profiler: ProcessProfiler, module: Any) -> None:
    original = module.UrlMappingMatchInfo.freeze

    # The application freezes the match once, between routing and middleware.
    @wraps(original)
    def freeze(match: Any) -> None:
        original(match)
        if (running := running_request()) and (resource := match.route.resource) is not None:
            running.set_route(resource.canonical)

    module.UrlMappingMatchInfo.freeze = freeze


HOOKS = {"aiohttp.web_protocol": _hook_protocol, "aiohttp.web_urldispatcher": _hook_router}
