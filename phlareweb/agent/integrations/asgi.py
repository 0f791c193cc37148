"""Measures a request from the call of an ASGI application until the application has sent the last byte."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from phlareweb.agent.integrations.host_names import count_host
from phlareweb.agent.integrations.queue_time import count_request_wait
from phlareweb.agent.integrations.requests import (
    EVENT_STREAM_TYPES,
    INVALID_RESPONSE,
    RunningRequest,
    is_event_stream,
    running_request,
    sole_error,
)
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.stand_ins import CallableStandIn
from phlareweb.agent.wrapping import wrapper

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
_EVENT_STREAM_TYPES = tuple(name.encode() for name in EVENT_STREAM_TYPES)


def asgi_boundary(profiler: ProcessProfiler, original: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the ``__call__`` method of an ASGI application."""
    return wrapper(original, around=asgi_requests(profiler), replaces=(2, 3), is_async=True)


def asgi_requests(profiler: ProcessProfiler) -> Callable[[Any, Any, Any, Any], RunningRequest | None]:
    """Return a hook whose scope replaces ``receive`` and ``send``. Lifespan events are not calls."""

    def new_request(_application: Any, scope: Any, receive: Any, send: Any) -> RunningRequest | None:
        kind = scope.get("type")
        if kind not in ("http", "websocket") or ((outer := running_request()) and outer.continues_in(scope)):
            return None
        request = _AsgiRequest(profiler, scope.get("method", "GET"), scope)
        request.server_receive, request.server_send, request.has_client_left = receive, send, False
        request.is_outermost, request.is_websocket = outer is None, kind == "websocket"
        return request

    return new_request


class _AsgiRequest(RunningRequest):
    """Observes the messages between the server and the application."""

    __slots__ = ("has_client_left", "is_outermost", "is_websocket", "server_receive", "server_send")

    has_client_left: bool
    is_outermost: bool
    is_websocket: bool
    server_receive: Any
    server_send: Any

    def enter(self) -> Any:
        if self.is_outermost:
            count_host(self.profiler, self.scope.get("headers"))
        self.call = self.profiler.begin_call(self.labels)
        self.call.state = self
        if self.is_websocket:
            self.mark_as_stream()
        if type(headers := self.scope.get("headers")) is list and self.is_outermost:
            for header in headers:
                if header[0] == b"x-request-start":
                    count_request_wait(self.profiler, header[1])
                    break
        return CallableStandIn(self.server_receive, self.receive), CallableStandIn(self.server_send, self.send)

    def leave(self, result: Any, error: BaseException | None) -> None:
        if error is not None:
            if not _is_caused_by_client(sole_error(error), self.has_client_left, self.server_send):
                self.fail(error)
        elif self.call.has_ended:
            return
        elif not (self.has_client_left or (self.is_websocket and self.has_status)):
            self.call.fail(INVALID_RESPONSE)
        self.end()

    async def receive(self) -> Any:
        message = await self.server_receive()
        if isinstance(message, dict) and message.get("type") in _DISCONNECT_MESSAGES:
            self.has_client_left = True
        return message

    async def send(self, message: Any) -> Any:
        if not isinstance(message, dict):  # the server reports that itself
            return await self.server_send(message)
        if not (is_body := message.get("type") in _BODY_MESSAGES):
            self.has_status = True
            if isinstance(status := message.get("status"), int):
                self.set_status(status)
                if is_event_stream(message.get("headers"), _EVENT_STREAM_TYPES):
                    self.mark_as_stream()
            elif message.get("code") == _INTERNAL_ERROR:
                self.call.fail(f"WebSocket {_INTERNAL_ERROR}")
        elif self.is_stream and not self.is_websocket:
            self.note_chunk(message.get("body"))
        try:
            result = await self.server_send(message)
        except OSError:  # how a server reports a closed connection
            self.has_client_left = True
            raise
        if is_body and not message.get("more_body"):
            self.end()
        return result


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
