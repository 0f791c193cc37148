"""The state of an HTTP request. The outermost WSGI or ASGI boundary creates it, and a framework supplies its route."""

from __future__ import annotations

import sys
from functools import wraps
from typing import Any

from phlareweb.agent.calls import current_call
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.profiler import ProcessProfiler

#: The route of a request that no known framework has routed.
NO_ROUTE = ("route", "[no route]")

# Clients choose the method, so unknown methods share one label value.
_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "CONNECT", "TRACE", "QUERY")
_INITIAL_LABELS = {method: (NO_ROUTE, ("method", method)) for method in _METHODS}
_OTHER_METHOD = (NO_ROUTE, ("method", "OTHER"))


class RunningRequest:
    """A request whose response is not complete yet. Creating one begins its call."""

    __slots__ = ("_method", "call", "handled_error", "is_buffered", "is_routed", "prefix")

    def __init__(self, profiler: ProcessProfiler, method: Any) -> None:
        #: The patterns of the mounts that the request has passed.
        self.prefix = ""
        #: A boundary inside a request that is not routed yet belongs to that request. Later it begins a sub-request.
        self.is_routed = False
        #: Whether the framework has produced the whole body, although it returns an iterator.
        self.is_buffered = False
        #: The last exception that the framework turned into a response. It is a failure only if the status is 5xx.
        self.handled_error: BaseException | None = None
        labels = _INITIAL_LABELS.get(method, _OTHER_METHOD)
        self._method = labels[1]
        self.call = profiler.begin_call(labels)
        self.call.state = self

    def set_route(self, pattern: object, more: LabelPairs = ()) -> None:
        """Name the request after the pattern that matched it."""
        self.is_routed = True
        labels = ("route", self.prefix + str(pattern)), self._method
        self.call.rename(labels + more)

    @property
    def variant(self) -> str:
        """The part of a catch-all route that serves the request, or an empty string."""
        return dict(self.call.pairs).get("variant", "")

    def set_variant(self, variant: str) -> None:
        """Set :attr:`variant`, after the route."""
        self.call.rename(tuple({**dict(self.call.pairs), "variant": variant}.items()))

    def enter_mount(self, pattern: object) -> None:
        """Add a prefix to the route. The mount names the request unless the mounted application does."""
        self.prefix += str(pattern)
        if self.prefix:
            self.call.rename((("route", self.prefix + "/*"), self._method))

    def fail_with_status(self, status: object) -> None:
        """Record a 5xx response. Many frameworks send it while they handle the exception that caused it."""
        error = sys.exception() if self.handled_error is None else self.handled_error
        self.call.fail(f"HTTP {status}" if error is None else sole_error(error))

    def end(self) -> None:
        """End the call. Further calls of this method do nothing."""
        self.call.state = self.handled_error = None  # both are reference cycles
        self.call.end()


def running_request() -> RunningRequest | None:
    """Return the request of the current context, or None if the innermost call is not a running request."""
    call = current_call.get()
    return None if call is None else call.state


def note_handled_error(*_arguments: object, **_keywords: object) -> None:
    """Store the exception that is being handled in the current request."""
    if request := running_request():
        request.handled_error = sys.exception()


def note_errors_of_responses(response_class: Any) -> None:
    """Hook a class, so that a response that the application builds in an ``except`` block names that exception."""
    original = response_class.__init__

    @wraps(original)
    def initialize(*arguments: Any, **keywords: Any) -> None:
        # An error page may handle exceptions of its own, as Django's does if it has no template.
        if sys.exception() is not None and (request := running_request()) and request.handled_error is None:
            request.handled_error = sys.exception()
        original(*arguments, **keywords)

    response_class.__init__ = initialize


def sole_error(error: BaseException) -> BaseException:
    """Unwrap an exception from the groups that task groups have put around it."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
