"""The scope in which a wrapped function runs as one call."""

from __future__ import annotations

from typing import Any

from phlareweb.agent.calls import Call, current_call
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import Scope


class CallScope(Scope):
    """A call that fails if the function raises."""

    __slots__ = ("call", "labels", "outer_call", "profiler")

    call: Call  #: set by :meth:`enter`

    def __init__(self, profiler: ProcessProfiler, labels: LabelPairs) -> None:
        self.profiler, self.labels, self.outer_call = profiler, labels, current_call.get()

    def enter(self) -> Any:
        self.call = self.profiler.begin_call(self.labels)

    def leave(self, result: Any, error: BaseException | None) -> Any:
        if error is not None:
            self.call.fail(error)
        self.end()

    def abort(self, error: BaseException | None) -> None:
        if not hasattr(self, "call"):  # an exception can arrive between the start of the call and its assignment
            if (call := current_call.get()) is None or call is self.outer_call or call.pairs is not self.labels:
                return
            self.call = call
        if error is None:
            self.call.rename(())  # its duration and outcome are unknown
        elif not self.call.has_ended:
            self.call.fail(error)
        self.end()

    def end(self) -> None:
        """End the call. Further calls of this method do nothing."""
        self.call.end()
