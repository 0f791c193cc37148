"""Counts and times the outgoing calls of gRPC channels.

A future or a stream counts when it starts. Its time is the program's wait for its responses or its status.
"""

from __future__ import annotations

from typing import Any

from phlareweb.agent.delivery.call_profiles import status_name
from phlareweb.agent.integrations.destinations import UNNAMED_HOST, Destinations, grpc_name, outcome_at
from phlareweb.agent.integrations.grpc import is_server_error, status_number
from phlareweb.agent.integrations.operations import Outcome, Timing, timed
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.schemas import OK
from phlareweb.agent.weak import WeakIdentityMap
from phlareweb.agent.wrapping import wrap

_SINGLE_RESPONSE = ("_UnaryUnaryMultiCallable", "_StreamUnaryMultiCallable")
_MANY_RESPONSES = ("_UnaryStreamMultiCallable", "_SingleThreadedUnaryStreamMultiCallable", "_StreamStreamMultiCallable")
#: The methods of a call that wait for the server, apart from those that return a response.
_STATUS_METHODS = ("code", "details", "initial_metadata", "trailing_metadata")


def _ending(code: Any, error: BaseException | None) -> tuple[bool, str]:
    """Return whether a call has failed, and its status. ``code`` is None if only the exception can tell."""
    if callable(code_of := getattr(error, "code", None)):
        code = code_of()
    elif type(error).__name__ in ("CancelledError", "FutureCancelledError"):
        return True, "cancelled"
    return is_server_error(code), status_name(status_number(code)) or OK


def _hook_channel(profiler: ProcessProfiler, destinations: Destinations, module: Any) -> None:
    def classify_start(timing: Timing, result: Any, error: BaseException | None) -> Outcome:
        handle = result if isinstance(result, module._Rendezvous) else None
        name, (has_failed, status) = grpc_name(timing.subject._target), _ending(None, error)
        timing.outcome = outcome_at("grpc", name, status)
        return destinations.call(name, has_failed, handle)

    def start(method: Any) -> Timing | None:
        return timed(profiler, method, classify_start)

    def classify_wait(timing: Timing, _result: Any, error: BaseException | None) -> Outcome:
        return destinations.wait(timing, *_ending(timing.subject._state.code, error), "grpc")

    def wait(handle: Any) -> Timing | None:
        return timed(profiler, handle, classify_wait)

    for class_name in _SINGLE_RESPONSE:
        for name in ("__call__", "with_call", "future"):
            wrap(getattr(module, class_name), name, around=start)
    for class_name in _MANY_RESPONSES:
        wrap(getattr(module, class_name), "__call__", around=start)
    for name in ("_next", "result", "exception", "traceback", *_STATUS_METHODS):
        wrap(module._MultiThreadedRendezvous, name, around=wait)
    for name in ("_next", "initial_metadata"):  # its other methods never wait
        wrap(module._SingleThreadedRendezvous, name, around=wait)


def _hook_asyncio_channel(profiler: ProcessProfiler, destinations: Destinations, aio: Any) -> None:
    """Hook the calls below the interceptors. They know only the compiled channel, which does not reveal its target."""
    calls = aio._call
    names: WeakIdentityMap[str] = WeakIdentityMap()  # by compiled channel

    def note_target(_result: None, channel: Any, target: Any) -> None:
        names.set(channel._channel, grpc_name(target), owner=channel)

    def classify_start(timing: Timing, _result: None, error: BaseException | None) -> Outcome:
        timing.outcome = outcome_at("grpc", timing.detail, OK)
        return error is None and destinations.call(timing.detail, False, timing.subject)

    def start(call: Any, *, channel: Any) -> Timing | None:
        return timed(profiler, call, classify_start, names.get(channel) or UNNAMED_HOST)

    def classify_wait(timing: Timing, result: Any, error: BaseException | None) -> Outcome:
        is_status = type(result).__name__ == "StatusCode"
        return destinations.wait(timing, *_ending(result if is_status else None, error), "grpc")

    def wait(call: Any) -> Timing | None:
        return timed(profiler, call, classify_wait)

    wrap(aio._channel.Channel, "__init__", after=note_target)
    for kind in (calls.UnaryUnaryCall, calls.UnaryStreamCall, calls.StreamUnaryCall, calls.StreamStreamCall):
        wrap(kind, "__init__", around=start)
    for name in ("_raise_for_status", *_STATUS_METHODS):
        wrap(calls.Call, name, around=wait)
    wrap(calls._StreamResponseMixin, "_read", around=wait)
    wrap(calls._UnaryResponseMixin, "__await__", around=wait)


HOOKS = {"grpc._channel": _hook_channel, "grpc.aio": _hook_asyncio_channel}
