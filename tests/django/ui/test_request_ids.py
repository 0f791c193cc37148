"""A request id is generated or taken from a proxy, and appears in the response and in the log."""

import re

import pytest
import structlog
from django.http import HttpRequest, HttpResponse
from django.test import Client, RequestFactory

from phlareweb.server.web.request_ids import RequestIdMiddleware


@pytest.mark.parametrize("path", ["/explore", "/api/v1/nothing", "/healthz"])
def test_every_response_has_a_request_id(client: Client, path: str) -> None:
    first, second = client.get(path)["X-Request-ID"], client.get(path)["X-Request-ID"]
    assert re.fullmatch(r"[0-9a-f]{16}", first)
    assert first != second


@pytest.mark.parametrize(
    ("given", "is_accepted"),
    [
        ("abc-1.2_3", True),
        ("x" * 64, True),
        ("x" * 65, False),
        ("a b", False),
        ("a\nb", False),
        ("ü", False),
        ("", False),
    ],
)
def test_an_external_id_is_used_if_it_is_short_and_plain(client: Client, given: str, is_accepted: bool) -> None:
    assert (client.get("/healthz", headers={"X-Request-ID": given})["X-Request-ID"] == given) is is_accepted


def test_log_lines_carry_the_request_id() -> None:
    seen: list[object] = []

    def view(_request: HttpRequest) -> HttpResponse:
        seen.append(structlog.contextvars.get_contextvars().get("request_id"))
        return HttpResponse()

    response = RequestIdMiddleware(view)(RequestFactory().get("/"))
    assert seen == [response["X-Request-ID"]]
    assert "request_id" not in structlog.contextvars.get_contextvars()
