"""Measures a request from the call of an ASGI application until the application has sent the last byte."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from typing import Any

from phlareweb.agent.integrations.requests import (
    INVALID_RESPONSE,
    RunningRequest,
    is_event_stream,
    running_request,
    sole_error,
)
from phlareweb.agent.profiler import ProcessProfiler

#: These end a response, unless they have ``more_body``.
_BODY_MESSAGES = (
    "http.response.body",
    "http.response.pathsend",
    "http.response.zerocopysend",
    "websocket.http.response.body",
)
_DISCONNECT_MESSAGES = ("http.disconnect", "websocket.disconnect")
#: The close code of a WebSocket that corresponds to status 500.
_INTERNAL_ERROR = 1011


def asgi_boundary(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the ``__call__`` method of an ASGI application. Lifespan events are not calls."""

    @wraps(original)
    async def serve(application: Any, scope: Any, receive: Any, send: Any) -> Any:
        kind = scope.get("type")
        if kind not in ("http", "websocket") or ((outer := running_request()) and outer.continues_in(scope)):
            return await original(application, scope, receive, send)
        request, has_client_left = RunningRequest(profiler, scope.get("method", "GET"), scope), False
        if kind == "websocket":
            request.mark_as_stream()

        async def observed_receive() -> Any:
            nonlocal has_client_left
            message = await receive()
            has_client_left = has_client_left or message.get("type") in _DISCONNECT_MESSAGES
            return message

        async def observed_send(message: Any) -> None:
            nonlocal has_client_left
            if not (is_body := message.get("type") in _BODY_MESSAGES):
                _note_message(request, message)
            try:
                await send(message)
            except OSError:  # how a server reports a closed connection
                has_client_left = True
                raise
            if is_body and not message.get("more_body"):
                request.end()

        try:
            result = await original(application, scope, observed_receive, observed_send)
            if not (request.call.has_ended or has_client_left or (kind == "websocket" and request.has_status)):
                request.call.fail(INVALID_RESPONSE)
            return result
        except BaseException as error:
            if not _is_caused_by_client(sole_error(error), has_client_left, send):
                request.fail(error)
            raise
        finally:
            request.end()

    return serve


def _note_message(request: RunningRequest, message: Any) -> None:
    """Note a message that starts a response, or that accepts, uses or closes a WebSocket."""
    request.has_status = True
    if isinstance(status := message.get("status"), int):
        if status >= 500:
            request.fail_with_status(status)
        if is_event_stream(message.get("headers")):
            request.mark_as_stream()
    elif message.get("code") == _INTERNAL_ERROR:
        request.call.fail(f"WebSocket {_INTERNAL_ERROR}")


def _is_caused_by_client(error: BaseException, has_client_left: bool, send: Any) -> bool:
    """Return whether an exception is how the server, or a client in this process, abandons the request."""
    if type(error).__name__ not in ("CancelledError", "Cancelled", "GeneratorExit"):
        return has_client_left and isinstance(error, OSError)
    if has_client_left:
        return True
    # The application may have awaited something that was cancelled, while its own task was not.
    asyncio: Any = sys.modules.get("asyncio")
    task: Any = asyncio.current_task() if asyncio and asyncio._get_running_loop() else None
    if type(error).__name__ == "CancelledError" and hasattr(task, "cancelling") and not task.cancelling():
        return False
    # Other servers cancel a request whose client has left. uvicorn never does, and responds with 500.
    return not str(getattr(send, "__module__", "")).startswith("uvicorn.")
