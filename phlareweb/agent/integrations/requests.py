"""The state of an HTTP request. The outermost WSGI or ASGI boundary creates it, and a framework supplies its route."""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.calls import current_call, now_ns
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.errors import is_own_error
from phlareweb.agent.integrations.call_scopes import CallScope
from phlareweb.agent.labels import STREAM
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import FIRST_BYTES_WAIT
from phlareweb.agent.schemas import NO_ROUTE
from phlareweb.agent.wrapping import wrap

# Clients choose the method, so unknown methods share one label value.
_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "CONNECT", "TRACE", "QUERY")
_INITIAL_LABELS = {method: (NO_ROUTE, ("method", method)) for method in _METHODS}
_OTHER_METHOD = (NO_ROUTE, ("method", "OTHER"))

#: The failure of an application that breaks WSGI or ASGI. The server then sends 500, or closes the connection.
INVALID_RESPONSE = "invalid response"

#: The content types of responses that last until the client leaves.
EVENT_STREAM_TYPES = ("text/event-stream", "multipart/x-mixed-replace")
#: The exceptions with which frameworks, servers and WebSocket libraries report that the client has left.
_DISCONNECTS = frozenset(
    {
        *("ClientDisconnect", "ClientDisconnected", "NoMoreData", "RequestAborted", "UnreadablePostError"),
        *("ConnectionClosed", "WebSocketDisconnect", "WebSocketDisconnected"),
    }
)
_SERVER_MODULES = ("gunicorn.http.", "gevent.pywsgi", "cheroot.", "werkzeug.serving")
_SOCKET_MODULES = ("socket", "ssl", "pyio", "gevent._socket", "gevent.ssl")


class RunningRequest(CallScope):
    """A request whose response is not complete yet."""

    __slots__ = (
        "handled_error",
        "has_status",
        "is_buffered",
        "is_routed",
        "is_stream",
        "prefix",
        "scope",
        "waiting_since_ns",
    )

    def __init__(self, profiler: ProcessProfiler, method: Any, scope: Any = None) -> None:
        """``scope`` is the WSGI environment or the ASGI scope."""
        self.scope, self.is_stream = scope, False
        #: When the request began, or 0 once its stream has sent bytes.
        self.waiting_since_ns = now_ns()
        #: Whether the application has started its response.
        self.has_status = False
        #: The patterns of the mounts that the request has passed.
        self.prefix = ""
        #: A boundary inside a request that is not routed yet belongs to that request. Later it begins a sub-request.
        self.is_routed = False
        #: Whether the framework has produced the whole body, although it returns an iterator.
        self.is_buffered = False
        #: The last exception that the framework turned into a response. It is a failure only if the status is 5xx.
        self.handled_error: BaseException | None = None
        # Subclasses also repeat a few lines instead of calling `super`, because this runs for every request.
        self.profiler, self.outer_call = profiler, current_call.get()
        self.labels = _INITIAL_LABELS.get(method, _OTHER_METHOD)

    def enter(self) -> Any:
        self.call = self.profiler.begin_call(self.labels)
        self.call.state = self

    def begin_with_route(self, pattern: object) -> None:
        """Like :meth:`set_route`, before the request is entered."""
        self.is_routed, self.labels = True, (("route", str(pattern)), self.labels[1])

    def set_route(self, pattern: object, more: LabelPairs = ()) -> None:
        """Name the request after the pattern that matched it."""
        self.is_routed = True
        labels = ("route", self.prefix + str(pattern)), self.labels[1]
        self.call.rename((*labels, *more, STREAM) if self.is_stream else labels + more)

    def mark_as_stream(self) -> None:
        """Label the request as an event stream or a WebSocket."""
        if not self.is_stream:
            self.is_stream = True
            self.call.rename((*self.call.pairs, STREAM))

    def note_chunk(self, chunk: object) -> None:
        """Record the time until a stream's first bytes. Headers are often sent before any work, and do not count."""
        if self.waiting_since_ns and type(chunk) in (bytes, bytearray, memoryview) and chunk:
            start_ns, self.waiting_since_ns = self.waiting_since_ns, 0
            if running_request() is self:  # the time gets the labels of the current call
                self.profiler.count_query(start_ns, FIRST_BYTES_WAIT)

    def continues_in(self, scope: Any) -> bool:
        """Return whether an inner boundary serves this request, as opposed to a sub-request.

        After routing, it does if it gets the same method and path, as when an ASGI router hands over to a WSGI
        application. The inner application then names the request.
        """
        if not self.is_routed:
            return True
        if self.scope is None or _target_of(self.scope) != _target_of(scope):
            return False
        self.is_routed = False
        if _root_of(scope) == self.scope.get("app_root_path", _root_of(self.scope)):  # it routes the whole path again
            self.prefix = ""
        return True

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
            self.set_route("/*")
            self.is_routed = False

    def fail(self, error: BaseException) -> None:
        """Record an exception that ended the request, unless it only says that the client has left."""
        if not _is_disconnect(error := sole_error(error)):
            self.call.fail(error)

    def set_status(self, status: int) -> None:
        """Record the status of the response."""
        if 100 <= status < 600:
            self.call.status = status
        if status >= 500:
            self.fail_with_status(status)

    def fail_with_status(self, status: object) -> None:
        """Record a 5xx response. Many frameworks send it while they handle the exception that caused it."""
        error = sys.exception() if self.handled_error is None else self.handled_error
        if error is None:
            self.call.fail(f"HTTP {status}")
        else:
            self.fail(error)

    def end(self) -> None:
        self.call.state = self.handled_error = self.scope = self.outer_call = None  # these can be reference cycles
        self.call.end()


def _is_disconnect(error: BaseException) -> bool:
    if not isinstance(error, ConnectionError):
        return not _DISCONNECTS.isdisjoint(kind.__name__ for kind in type(error).__mro__)
    # Outgoing calls raise these too. The innermost code above the socket tells whose connection it was.
    raiser, traceback = "", error.__traceback__
    while traceback is not None:
        module, traceback = str(traceback.tb_frame.f_globals.get("__name__")), traceback.tb_next
        raiser = raiser if module.lstrip("_").startswith(_SOCKET_MODULES) else module
    return raiser.startswith(_SERVER_MODULES)


def _root_of(scope: Any) -> object:
    return scope.get("SCRIPT_NAME", scope.get("root_path", ""))


def _target_of(scope: Any) -> tuple[object, object]:
    """Return the method and the whole path, as bytes. They are only compared."""
    if "REQUEST_METHOD" in scope:
        return scope["REQUEST_METHOD"], f"{_root_of(scope)}{scope.get('PATH_INFO', '')}".encode("latin-1", "replace")
    return scope.get("method"), str(scope.get("path")).encode(errors="replace")


def is_event_stream(headers: Any, types: tuple[Any, ...] = EVENT_STREAM_TYPES) -> bool:
    """Return whether response headers announce an event stream. ``types`` are text or bytes, like the headers.

    Only a list is read, because reading would consume an iterator. This runs for most requests, and no other header
    has such a value, so names are not compared.
    """
    try:
        for _, value in headers if type(headers) is list else ():
            if value.startswith(types):
                return True
    except (AttributeError, TypeError, ValueError) as error:  # the server reports invalid headers itself
        if not is_own_error(error):
            raise
    return False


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

    def note_error() -> None:
        # An error page may handle exceptions of its own, as Django's does if it has no template.
        if (request := running_request()) and request.handled_error is None:
            request.handled_error = sys.exception()

    wrap(response_class, "__init__", only_with=sys.exception, before=note_error)


def sole_error(error: BaseException) -> BaseException:
    """Unwrap an exception from the groups that task groups have put around it."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
