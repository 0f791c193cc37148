"""URLs of other servers are split into a printable part, credentials and hidden parts."""

from __future__ import annotations

import base64
import io
import threading
from collections.abc import Callable
from contextlib import closing

import pytest

from ingest.adapters.files.debuginfod import download
from ingest.demo.client import PushClient
from phlareweb.cli.server import Server, ServerUnreachableError
from phlareweb.common.text.urls import InvalidUrlError, parse_address
from tests.support.clients.scripted_server import ScriptedResponse, serving


@pytest.mark.parametrize(
    ("text", "url", "signed_in"),
    [
        ("http://am:9093/x?y=1", "http://am:9093/x?y=1", None),
        ("https://root:p%40ss%2Fword%3A@am.example/x", "https://am.example/x", b"root:p@ss/word:"),
        ("https://only-a-token@am.example", "https://am.example", b"only-a-token:"),
        ("http://caf%E9:x@[::1]:9093", "http://[::1]:9093", b"caf\xe9:x"),
    ],
)
def test_user_and_password_become_a_header(text: str, url: str, signed_in: bytes | None) -> None:
    address = parse_address(text)
    assert address.url == url
    expected = {"Authorization": f"Basic {base64.b64encode(signed_in).decode()}"} if signed_in else {}
    assert address.headers == expected


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("am:9093", "http://"),
        ("am", "http://"),
        ("ftp://am", "http://"),
        ("http://a m", "a space"),
        ("http://am\n", "a space"),
        ("http://", "no host"),
        ("http://root:secret@:80", "no host"),
        ("http://am:99999", "port"),
        ("http://root:sec/ret@am", "port"),
        ("http://[am", "host"),
    ],
)
def test_invalid_url_is_rejected_without_showing_its_password(text: str, why: str) -> None:
    with pytest.raises(InvalidUrlError, match=why) as raised:
        parse_address(text)
    assert "sec" not in str(raised.value)


def test_url_secrets_echoed_by_a_server_are_redacted() -> None:
    address = parse_address("https://root:p%40ss@chat.example/services/T0001/Abcdefgh1234?token=xyz9")
    message = address.hidden_in("no services at /services/T0001/Abcdefgh1234?token=xyz9 for root:p@ss of chat.example")
    assert message == "no services at /services/(hidden)/(hidden)?token=(hidden) for (hidden):(hidden) of chat.example"
    assert "Abcdefgh1234" not in repr(address)


def request_with_the_command(url: str) -> object:
    try:
        return Server(url).request("GET", "/ready").status
    except ServerUnreachableError as error:
        return error.message


def request_with_the_demo(url: str) -> object:
    with closing(PushClient(Server(url), threading.Event())) as client:
        return client.is_ready()


#: The clients that call a user-supplied URL. Each returns what it reports about the call.
CALLERS: dict[str, Callable[[str], object]] = {
    "debuginfod": lambda url: download(url, "ab", io.BytesIO(), 100),
    "the command": request_with_the_command,
    "the demo": request_with_the_demo,
}


@pytest.mark.parametrize("call", CALLERS.values(), ids=CALLERS)
def test_every_client_authenticates_and_never_prints_the_password(call: Callable[[str], object]) -> None:
    with serving(ScriptedResponse(200)) as server:
        url = server.url.replace("//", "//root:p%40ssword@")
        call(url)
    ((_, headers, _),) = server.requests
    assert headers["Authorization"] == f"Basic {base64.b64encode(b'root:p@ssword').decode()}"
    message = str(call(url))  # the server has stopped
    assert "refused" in message or "does not respond" in message
    assert "ssword" not in message
