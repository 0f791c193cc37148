"""Measures the calls that a gRPC server handles. The route is the full name of the method."""

from __future__ import annotations

import sys
from functools import partial
from typing import Any

from phlareweb.agent.calls import Call, running_call, unix_seconds
from phlareweb.agent.delivery.call_profiles import status_name
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.integrations.call_scopes import CallScope
from phlareweb.agent.labels import STREAM
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.schemas import GRPC_STATUSES
from phlareweb.agent.scopes import scoped
from phlareweb.agent.stand_ins import CallableStandIn
from phlareweb.agent.wrapping import Scope, wrap

#: The status codes that correspond to HTTP's 5xx.
_SERVER_ERRORS = frozenset(
    map(GRPC_STATUSES.index, ("UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"))
)
_HANDLER_KINDS = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")
_MISSED_DEADLINE = "gRPC DEADLINE_EXCEEDED"
_MAX_TRANSIT_SECONDS = 0.25


def status_number(code: Any) -> int:
    """Return the number of a ``StatusCode``, or a valid number itself. Anything else gives 0."""
    number = code.value[0] if type(getattr(code, "value", None)) is tuple else code
    return int(number) if isinstance(number, int) and 0 <= number < len(GRPC_STATUSES) else 0


def is_server_error(code: Any) -> bool:
    """Return whether a status, as a ``StatusCode`` or a number, corresponds to 5xx."""
    return status_number(code) in _SERVER_ERRORS


def _record_outcome(call: Call, code: Any, error: BaseException | None) -> None:
    """``code`` is the status that the handler set, if any. It takes precedence, because ``abort`` always raises."""
    call.status = status_number(code)
    if is_server_error(code):
        call.fail(status_name(call.status))
    elif not call.status and isinstance(error, Exception):
        call.fail(error)


def has_missed_deadline(remaining_seconds: float, elapsed_seconds: float, is_cancelled: bool) -> bool:
    """The server's deadline is later than the client's by the transit time, so a client gives up shortly before it."""
    return remaining_seconds <= (min(_MAX_TRANSIT_SECONDS, elapsed_seconds / 4) if is_cancelled else 0)


def _labels(method: str, handler: Any) -> LabelPairs:
    is_stream = getattr(handler, "request_streaming", False) and getattr(handler, "response_streaming", False)
    return (("route", method), STREAM) if is_stream else (("route", method),)


class _ThreadedCall(CallScope):
    """One run of a handler in the threaded server."""

    def __init__(self, profiler: ProcessProfiler, details: Any, state: Any, cancelled: object) -> None:
        labels = getattr(state, "phlare_labels", None) or (("route", details.method.decode(errors="replace")),)
        super().__init__(profiler, labels)
        self._deadline, self._state, self._cancelled, self._start = details.deadline, state, cancelled, unix_seconds()

    def leave(self, result: Any, error: BaseException | None) -> None:
        state, end = self._state, unix_seconds()
        _record_outcome(self.call, state.code or getattr(state, "phlare_abort_code", None), None)
        if has_missed_deadline(self._deadline - end, end - self._start, state.client is self._cancelled):
            self.call.fail(_MISSED_DEADLINE)
        self.end()


def _hook_threaded_server(profiler: ProcessProfiler, module: Any) -> None:
    cancelled = module._CANCELLED

    # Generated code registers its methods. Their events have no name.
    def note_labels(handler: Any, event: Any, state: Any, method: Any) -> None:
        state.phlare_labels = _labels(method.name() or event.call_details.method.decode(errors="replace"), handler)

    # The server aborts while it handles a handler's exception, and for a message that it cannot convert.
    def note_abort(state: Any, _core_call: Any, code: Any) -> None:
        state.phlare_abort_code = code
        if call := running_call():
            _record_outcome(call, state.code, sys.exception())

    def new_call(event: Any, state: Any) -> Scope:
        return _ThreadedCall(profiler, event.call_details, state, cancelled)

    wrap(module, "_unary_response_in_pool", around=new_call)
    wrap(module, "_stream_response_in_pool", around=new_call)
    wrap(module, "_abort", before=note_abort)
    if hasattr(module, "_RegisteredMethod"):  # earlier versions have other parameters, and name every event
        wrap(module, "_find_method_handler", after=note_labels)


class _HandlerScope:
    """One run of a handler in the asyncio server."""

    def __init__(self, profiler: ProcessProfiler, labels: LabelPairs, _request: Any, context: Any) -> None:
        self._profiler, self._labels, self._context = profiler, labels, context

    def __enter__(self) -> None:
        self._call, self._start = self._profiler.begin_call(self._labels), unix_seconds()

    def __exit__(self, *error: Any) -> None:
        # The context of a synchronous handler does not reveal its status.
        _record_outcome(self._call, self._context.code() if hasattr(self._context, "code") else None, error[1])
        is_cancelled = error[1] is not None and not isinstance(error[1], Exception)
        remaining = self._context.time_remaining()
        if remaining is not None and has_missed_deadline(remaining, unix_seconds() - self._start, is_cancelled):
            self._call.fail(_MISSED_DEADLINE)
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
            new_scope = partial(_HandlerScope, profiler, _labels(str(details.method), handler))
            functions = {kind: getattr(handler, kind) for kind in _HANDLER_KINDS}
            return handler._replace(
                **{
                    kind: CallableStandIn(function, scoped(function, new_scope))
                    for kind, function in functions.items()
                    if function
                }
            )

    def with_interceptor(_server: Any, _pool: Any, _handlers: Any, interceptors: Any) -> Any:
        return (CallInterceptor(), *(interceptors or ()))

    wrap(module._server.Server, "__init__", before=with_interceptor, replaces=(3,))


HOOKS = {"grpc._server": _hook_threaded_server, "grpc.aio": _hook_asyncio_server}
