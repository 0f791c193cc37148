"""The fast path to the push endpoint responds exactly as the slow path does."""

import json
from typing import Any

import pytest

from phlareweb.common.proto import push_pb2
from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site
from tests.support.site.push_application import seen, short_way
from tests.support.site.push_requests import PUSH, push_request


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
