"""Measures the calls that a gRPC server handles. The route is the full name of the method."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial, wraps
from typing import Any

from phlareweb.agent.calls import Call, running_call
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.scopes import scoped

#: The status codes that correspond to HTTP's 5xx.
_SERVER_ERRORS = {
    2: "UNKNOWN",
    4: "DEADLINE_EXCEEDED",
    12: "UNIMPLEMENTED",
    13: "INTERNAL",
    14: "UNAVAILABLE",
    15: "DATA_LOSS",
}
_HANDLER_KINDS = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")


def _record_outcome(call: Call, code: Any, error: BaseException | None) -> None:
    """``code`` is the status that the handler set, if any. It takes precedence, because ``abort`` always raises."""
    number = code.value[0] if type(getattr(code, "value", None)) is tuple else code
    if isinstance(number, int) and number in _SERVER_ERRORS:
        call.fail(f"gRPC {_SERVER_ERRORS[number]}")
    elif not number and isinstance(error, Exception):
        call.fail(error)


def _hook_threaded_server(profiler: ProcessProfiler, module: Any) -> None:
    def measuring(original: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(original)
        def respond(event: Any, state: Any, *arguments: Any) -> Any:
            call = profiler.begin_call((("route", event.call_details.method.decode(errors="replace")),))
            try:
                return original(event, state, *arguments)
            finally:
                _record_outcome(call, state.code, None)
                call.end()

        return respond

    # The server calls this while it handles a handler's exception.
    @wraps(original_abort := module._abort)
    def abort(state: Any, *arguments: Any) -> Any:
        if call := running_call():
            _record_outcome(call, state.code, sys.exception())
        return original_abort(state, *arguments)

    module._unary_response_in_pool = measuring(module._unary_response_in_pool)
    module._stream_response_in_pool = measuring(module._stream_response_in_pool)
    module._abort = abort


class _HandlerScope:
    """One run of a handler in the asyncio server."""

    def __init__(self, profiler: ProcessProfiler, method: str, _request: Any, context: Any) -> None:
        self._profiler, self._method, self._context = profiler, method, context

    def __enter__(self) -> None:
        self._call = self._profiler.begin_call((("route", self._method),))

    def __exit__(self, *error: Any) -> None:
        # The context of a synchronous handler does not reveal its status.
        _record_outcome(self._call, self._context.code() if hasattr(self._context, "code") else None, error[1])
        self._call.end()

    def _suspend(self) -> None:
        self._call.suspend()

    def _resume(self) -> None:
        self._call.resume()


def _hook_asyncio_server(profiler: ProcessProfiler, module: Any) -> None:
    """Add an interceptor, because this server dispatches in compiled code."""

    class CallInterceptor(module.ServerInterceptor):
        async def intercept_service(self, continuation: Any, details: Any) -> Any:
            handler = await continuation(details)
            if not hasattr(handler, "_replace"):  # an unknown method, or a handler that gRPC did not create
                return handler
            new_scope = partial(_HandlerScope, profiler, str(details.method))
            functions = {kind: getattr(handler, kind) for kind in _HANDLER_KINDS}
            return handler._replace(**{kind: scoped(one, new_scope) for kind, one in functions.items() if one})

    @wraps(original := module.server)
    def server(
        migration_thread_pool: Any = None, handlers: Any = None, interceptors: Any = None, *more: Any, **keywords: Any
    ) -> Any:
        return original(migration_thread_pool, handlers, (CallInterceptor(), *(interceptors or ())), *more, **keywords)

    module.server = server


HOOKS = {"grpc._server": _hook_threaded_server, "grpc.aio": _hook_asyncio_server}
