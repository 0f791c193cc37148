"""The fast path to the push endpoint responds exactly as the slow path does."""

from __future__ import annotations

import json
from io import BytesIO
from typing import Any

import pytest
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse

from ingest.api.proto import push_pb2
from ingest.api.push_application import PushApplication
from tests.django.api.conftest import Site
from tests.django.api.test_push_connect import PUSH, push_request
from tests.support.profiles.pprof import pprof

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


@pytest.mark.parametrize(
    "body",
    [push_request(pprof()), push_pb2.PushRequest(), {}, b"{", push_request(b"bad")],
    ids=["good", "empty", "empty JSON", "broken JSON", "bad profile"],
)
def test_a_push_gets_the_same_response_on_both_paths(site: Site, body: Any) -> None:
    long = seen(site.call(PUSH, body))
    if isinstance(body, dict):
        body = json.dumps(body).encode()
    raw, kind = (body, "json") if isinstance(body, bytes) else (body.SerializeToString(), "proto")
    short = short_way("POST", f"/{PUSH}", raw, f"application/{kind}")
    assert short == long
    assert short[2]["Content-Length"] == str(len(short[1]))


@pytest.mark.parametrize("path", [PUSH, "ingest", "v1development/profiles"])
def test_a_server_url_with_a_trailing_slash_reaches_the_same_endpoint(site: Site, path: str) -> None:
    """Older .NET agents append their path to the server URL without normalizing it."""
    response = short_way("POST", f"//{path}", b"", "application/proto")
    assert response == short_way("POST", f"/{path}", b"", "application/proto")
    assert response[0] != 404


def test_another_method_is_rejected_the_same_way_on_both_paths(site: Site) -> None:
    assert short_way("GET", f"/{PUSH}") == seen(site.client.get(f"/{PUSH}"))


@pytest.mark.django_db  # the slow path manages database connections before and after a request
def test_other_requests_take_the_slow_path(site: Site) -> None:
    status, _, headers = short_way("GET", "/")
    assert status == site.client.get("/").status_code
    assert headers["X-Frame-Options"]
