"""A call: one request, or one run of a task. Each recorder has its own implementation."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any, Protocol

from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Stack
from phlareweb.agent.reasons import reason_of
from phlareweb.agent.schemas import REASON_FILE
from phlareweb.agent.stacks import cut, frame_of

#: The partial hides the clock from freezegun, which replaces it in the globals of every module.
now_ns = partial(time.monotonic_ns)
unix_seconds = partial(time.time)


class Call(Protocol):
    """A call that ``ProcessProfiler.begin_call`` began. Any thread may use it."""

    state: Any  #: free for the integration that began the call; initially None
    status: int  #: of HTTP, or below 100 of gRPC; initially 0

    @property
    def pairs(self) -> LabelPairs:
        """The call's labels. The first one names the route or task."""

    @property
    def outer_pairs(self) -> LabelPairs:
        """The labels that the enclosing calls had when this call began."""

    @property
    def has_ended(self) -> bool:
        """Whether :meth:`end` was called."""

    def rename(self, pairs: LabelPairs, /) -> None:
        """Replace the labels, also for the work done so far. A call that ends without labels is not counted."""

    def fail(self, cause: BaseException | str, /) -> None:
        """Mark the call as failed. The first exception takes precedence over all other causes."""

    def suspend(self) -> None:
        """Stop charging the current context to the call. Its duration runs on."""

    def resume(self) -> None:
        """Charge the current context to the call."""

    def run(self, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        """Call a function as a part of this call, usually in another thread, and return its result."""

    def end(self) -> None:
        """Count the call, unless it has ended already. No context is charged to it afterwards."""

    @property
    def discard(self) -> Callable[[object], object]:
        """The callback of a weak reference, which ends a suspended call without counting it.

        It runs no Python code, because Python would drop an exception that arrived there, such as a time limit's.
        """


#: May refer to a call that has ended.
current_call: ContextVar[Call | None] = ContextVar("phlare_call", default=None)


def running_call() -> Call | None:
    """Return the innermost call of the current context, or None if there is none or it has ended."""
    call = current_call.get()
    return None if call is None or call.has_ended else call


def failure_stack(cause: BaseException | str) -> Stack:
    """Return the stack of a failure: a frame with its name, followed by the frames of an exception's traceback.

    If the exception has a reason, a last frame names it.
    """
    if isinstance(cause, str):
        return ((str.__str__(cause), "", 0),)
    frames: list[Frame] = []
    traceback = cause.__traceback__
    while traceback is not None:
        frames.append(frame_of(traceback.tb_frame, traceback.tb_lineno))
        traceback = traceback.tb_next
    stack = cut([(type(cause).__name__, "", 0), *reversed(frames)])
    return (*stack, (reason, REASON_FILE, 0)) if (reason := reason_of(cause)) else stack
