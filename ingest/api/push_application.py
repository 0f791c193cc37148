"""A WSGI fast path for the push endpoints that bypasses Django's middleware and request handling.

Pushes can arrive a thousand times per second, and each spends 50 µs in its view. Middleware would add 200 µs, and
Django's request handling another 100 µs. Pushes need neither, because they use no session, database connection
management or error page.
"""

from collections.abc import Callable, Iterable
from typing import Any

from django.core.handlers.wsgi import WSGIRequest
from django.http import HttpResponse

from ingest.api.connect import pusher
from ingest.api.connect.endpoint import unary
from ingest.api.datadog import view as datadog
from ingest.api.ingest import view as ingest
from ingest.api.otlp import view as otlp
from ingest.api.prometheus import remote_write

Application = Callable[[dict[str, Any], Callable[..., object]], Iterable[bytes]]

#: Where continuous senders push. File uploads are not listed, because they have their own limit.
PUSH_PATHS = tuple(
    f"/{path}"
    for path in (
        pusher.RPC.path,
        *otlp.PROFILES.paths,
        *otlp.METRICS.paths,
        *ingest.PATHS,
        *remote_write.PATHS,
        *datadog.PATHS,
        "api/v1/profiles",
    )
)


class PlainRequest:
    """A minimal request object with only the attributes that Connect methods need.

    A full Django request is not used, because building it would take a tenth of the time of a push.
    """

    __slots__ = ("META", "environ", "method")

    def __init__(self, environ: dict[str, Any]) -> None:
        self.META = self.environ = environ
        self.method = environ["REQUEST_METHOD"].upper()


class PlainResponse(dict[str, str]):
    """A minimal 200 response: a dict of headers plus the content.

    Django's HttpResponse takes longer to build than to send.
    """

    __slots__ = ("content",)

    status_code, reason_phrase = 200, "OK"

    def __init__(self, content: bytes, content_type: str, headers: dict[str, str]) -> None:
        super().__init__(headers)
        self.content = content
        self["Content-Type"] = content_type


class PushApplication:
    """A WSGI application that handles pushes directly and delegates all other requests to ``application``."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._views: dict[str, tuple[Callable[[Any], HttpResponse], type]] = {
            "/" + pusher.RPC.path: (unary(pusher.RPC, PlainResponse), PlainRequest),
            **{f"/{path}": (signal, WSGIRequest) for signal in (otlp.PROFILES, otlp.METRICS) for path in signal.paths},
            **{f"/{path}": (ingest.view, WSGIRequest) for path in ingest.PATHS},
            **{f"/{path}": (remote_write.view, WSGIRequest) for path in remote_write.PATHS},
            **{f"/{path}": (datadog.view, WSGIRequest) for path in datadog.PATHS},
        }

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        route = self._views.get(path)
        if route is None and path.startswith("//"):
            # Agents append their path to the configured URL, which may end in a slash.
            route = self._views.get("/" + path.lstrip("/"))
        if route is None:
            return self._application(environ, start_response)
        view, request = route
        response = view(request(environ))
        content = response.content
        # Middleware normally sets this header. Without the header, the connection could not be reused.
        response["Content-Length"] = str(len(content))
        start_response(f"{response.status_code} {response.reason_phrase}", list(response.items()))
        return [content]
