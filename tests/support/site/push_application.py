"""Calls the WSGI application without Django's test client."""

from __future__ import annotations

from io import BytesIO

from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse

from ingest.api.push_application import PushApplication

#: Headers that the pages' middleware adds and that agents do not need. A push is identified by its Phlare-Push-Id.
ADDED = {"X-Content-Type-Options", "Referrer-Policy", "Cross-Origin-Opener-Policy", "X-Frame-Options", "X-Request-ID"}
#: Headers whose values differ per request.
ALWAYS_NEW = {"Phlare-Push-Id"}


def seen(response: HttpResponse) -> tuple[int, bytes, dict[str, str]]:
    remaining = {k: v for k, v in response.items() if k not in ADDED | ALWAYS_NEW}
    return response.status_code, response.content, remaining


def short_way(
    method: str,
    path: str,
    body: bytes = b"",
    content_type: str = "",
    endpoint: PushApplication | None = None,
    query: str = "",
    length: int | None = None,
) -> tuple[int, bytes, dict[str, str]]:
    """Call the WSGI application that the web server runs."""
    environ = {
        "REQUEST_METHOD": method,
        "PATH_INFO": path,
        "QUERY_STRING": query,
        "SERVER_NAME": "testserver",
        "SERVER_PORT": "80",
        "CONTENT_TYPE": content_type,
        "CONTENT_LENGTH": str(len(body) if length is None else length),
        "wsgi.input": BytesIO(body),
        "wsgi.url_scheme": "http",
    }
    started: list[tuple[str, list[tuple[str, str]]]] = []
    endpoint = endpoint or PushApplication(WSGIHandler())
    content = b"".join(endpoint(environ, lambda status, headers, *_: started.append((status, headers))))
    status, headers = started[0]
    return int(status.split()[0]), content, {k: v for k, v in headers if k not in ALWAYS_NEW}
