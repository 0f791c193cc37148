"""Measures a request from the call of an ASGI application until the application has sent the last byte."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any

from phlareweb.agent.integrations.requests import RunningRequest, running_request, sole_error
from phlareweb.agent.profiler import ProcessProfiler

_BODY_MESSAGES = ("http.response.body", "http.response.pathsend", "http.response.zerocopysend")


def asgi_boundary(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the ``__call__`` method of an ASGI application. WebSockets and lifespan events are not calls."""

    @wraps(original)
    async def serve(application: Any, scope: Any, receive: Any, send: Any) -> Any:
        if scope.get("type") != "http" or ((outer := running_request()) and not outer.is_routed):
            return await original(application, scope, receive, send)
        request = RunningRequest(profiler, scope.get("method"))

        async def observed_send(message: Any) -> None:
            if message.get("type") in _BODY_MESSAGES and not message.get("more_body"):
                await send(message)
                request.end()
            else:
                if isinstance(status := message.get("status"), int) and status >= 500:
                    request.fail_with_status(status)
                await send(message)

        try:
            return await original(application, scope, receive, observed_send)
        except Exception as error:  # a cancellation means that the client has left
            request.call.fail(sole_error(error))
            raise
        finally:
            request.end()

    return serve
