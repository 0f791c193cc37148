"""Counts and times the outgoing calls of gRPC channels.

A future or a stream counts when it starts. Its time is the program's wait for its responses.
"""

from __future__ import annotations

import types
import weakref
from functools import partial, wraps
from typing import Any

from phlareweb.agent.integrations.destinations import UNNAMED_HOST, Destinations, Outcome, grpc_name
from phlareweb.agent.integrations.grpc import is_server_error
from phlareweb.agent.integrations.operations import Invocation, OperationTimer
from phlareweb.agent.profiler import ProcessProfiler

_SINGLE_RESPONSE = ("_UnaryUnaryMultiCallable", "_StreamUnaryMultiCallable")
_MANY_RESPONSES = ("_UnaryStreamMultiCallable", "_SingleThreadedUnaryStreamMultiCallable", "_StreamStreamMultiCallable")


def _has_failed(invocation: Invocation) -> bool:
    if callable(code := getattr(invocation.error, "code", None)):
        return is_server_error(code())
    return type(invocation.error).__name__ in ("CancelledError", "FutureCancelledError")


def _read(destinations: Destinations, invocation: Invocation) -> Outcome:
    return destinations.read(invocation.arguments[0], invocation, _has_failed(invocation))


def _hook_channel(profiler: ProcessProfiler, destinations: Destinations, module: Any) -> None:
    def call(has_handle: bool, invocation: Invocation) -> Outcome:
        name = grpc_name(invocation.arguments[0]._target)
        return destinations.call(name, _has_failed(invocation), invocation.result if has_handle else None)

    timer = OperationTimer(profiler)
    for class_name in _SINGLE_RESPONSE:
        for name in ("__call__", "with_call", "future"):
            timer.wrap(getattr(module, class_name), name, partial(call, name == "future"))
    for class_name in _MANY_RESPONSES:
        timer.wrap(getattr(module, class_name), "__call__", partial(call, True))
    timer.wrap(module._MultiThreadedRendezvous, "result", partial(_read, destinations))
    for handle in (module._MultiThreadedRendezvous, module._SingleThreadedRendezvous):
        timer.wrap(handle, "_next", partial(_read, destinations))


def _hook_asyncio_channel(profiler: ProcessProfiler, destinations: Destinations, aio: Any) -> None:
    """Hook the calls below the interceptors. They know only the compiled channel, which does not reveal its target."""
    calls, initialize = aio._call, aio._channel.Channel.__init__
    names: dict[int, tuple[str, object]] = {}  # by the address of the compiled channel

    @wraps(initialize)
    def initialize_channel(channel: Any, target: Any, *arguments: Any, **keywords: Any) -> None:
        initialize(channel, target, *arguments, **keywords)
        address = id(getattr(channel, "_channel", None))
        names[address] = grpc_name(target), weakref.ref(channel, lambda _: names.pop(address, None))

    def start(invocation: Invocation) -> Outcome:
        known = (names.get(id(argument)) for argument in invocation.arguments)
        name, _ = next(filter(None, known), (UNNAMED_HOST, None))
        return invocation.error is None and destinations.call(name, False, invocation.arguments[0])

    timer, read = OperationTimer(profiler), partial(_read, destinations)
    aio._channel.Channel.__init__ = initialize_channel
    for kind in (calls.UnaryUnaryCall, calls.UnaryStreamCall, calls.StreamUnaryCall, calls.StreamStreamCall):
        timer.wrap(kind, "__init__", start)
    timer.wrap_async(calls._StreamResponseMixin, "_read", read)
    timer.wrap_async(calls.Call, "_raise_for_status", read)

    original = calls._UnaryResponseMixin.__await__
    wait = timer.timed_async(types.coroutine(lambda call: (yield from original(call))), read)
    calls._UnaryResponseMixin.__await__ = lambda call: wait(call).__await__()


HOOKS = {"grpc._channel": _hook_channel, "grpc.aio": _hook_asyncio_channel}
