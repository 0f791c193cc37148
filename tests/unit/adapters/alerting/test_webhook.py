"""Messages are posted to the URL as JSON, and the sender gets the outcome."""

import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from email.utils import formatdate

import pytest

from ingest.adapters.alerting import webhook
from ingest.adapters.alerting.webhook import DeliveryResult, post
from ingest.text.networks import parse_blocklist
from phlareweb.common.text.urls import parse_address
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.cluster.cluster import free_port
from tests.support.waiting import HANG_SECONDS


@pytest.mark.parametrize(
    ("status", "problem", "advice"),
    [
        (200, "", ""),
        (204, "", ""),
        (302, "another URL", "not followed"),
        (401, "credentials", "user name and password"),
        (404, "no endpoint at this path", "path"),
        (422, "rejects the message", "gives the reason"),
        (503, "failed", "retried"),
    ],
)
def test_message_is_delivered_when_the_receiver_accepts_it(status: int, problem: str, advice: str) -> None:
    with serving(ScriptedResponse(status, "no /T0001x", (("Location", "/elsewhere"),))) as chat:
        address = parse_address(f"{chat.url}/T0001x")
        result = post(address, "/alerts", {"text": "é"}, {"X-Scope-OrgID": "a"})
    ((path, headers, body),) = chat.requests
    assert (path, headers["X-Scope-OrgID"], json.loads(body)) == ("/T0001x/alerts", "a", {"text": "é"})
    assert result.status == status
    assert bool(result.problem) is bool(problem)
    assert problem in result.problem
    assert advice in result.advice
    assert result.said in ('"no /(hidden)"', "")


def test_unreachable_receiver_reports_the_system_error() -> None:
    result = post(parse_address(f"http://127.0.0.1:{free_port()}/secret7"), "", {}, {})
    assert result.problem == "The receiver cannot be reached: Connection refused."


def test_unresponsive_server_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(webhook, "DELIVERY_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        result = post(parse_address(f"http://127.0.0.1:{unresponsive.getsockname()[1]}"), "", {}, {})
    assert result == DeliveryResult(problem="The receiver did not respond in time.", advice=webhook._AWAY)


def test_endless_response_still_counts_as_a_response() -> None:
    def begin(server: socket.socket) -> socket.socket:
        connection, _ = server.accept()
        connection.recv(65_536)
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\nok")
        return connection

    with socket.create_server(("127.0.0.1", 0)) as endless, ThreadPoolExecutor(1) as pool:
        begun = pool.submit(begin, endless)
        result = post(parse_address(f"http://127.0.0.1:{endless.getsockname()[1]}"), "", {}, {})
        begun.result().close()
    assert result == DeliveryResult(200, "ok")


@pytest.mark.parametrize(
    ("scheme", "start"),
    [
        pytest.param("http", b"HTTP/1.1 200 OK\r\nX-Slow: ", id="header"),
        pytest.param("https", b"\x16\x03\x03\x3f\xff", id="TLS record"),
    ],
)
def test_a_trickling_receiver_is_disconnected_at_the_deadline(
    monkeypatch: pytest.MonkeyPatch, scheme: str, start: bytes
) -> None:
    def trickle(server: socket.socket) -> None:
        with suppress(OSError), server.accept()[0] as connection:
            connection.sendall(start)
            while True:
                connection.sendall(b"a")
                time.sleep(0.02)

    monkeypatch.setattr(webhook, "DELIVERY_SECONDS", 0.5)
    with socket.create_server(("127.0.0.1", 0)) as slow, ThreadPoolExecutor(1) as pool:
        slow.settimeout(20)
        trickling = pool.submit(trickle, slow)
        result = post(parse_address(f"{scheme}://127.0.0.1:{slow.getsockname()[1]}"), "", {}, {})
        trickling.result(HANG_SECONDS)
    assert result.problem == "The receiver did not respond in time."


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.parametrize(("networks", "is_called"), [("127.0.0.0/8", False), ("private", False), ("127.0.0.2", True)])
def test_forbidden_networks_apply_to_the_resolved_address(host: str, networks: str, is_called: bool) -> None:
    with serving(ScriptedResponse(200)) as chat:
        address = parse_address(chat.url.replace("127.0.0.1", host))
        result = post(address, "", {}, {}, parse_blocklist([networks, "::1"]))
    assert (bool(chat.requests), "forbidden network" in result.problem) == (is_called, not is_called)


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("120", 120), ("999999", 3600), (formatdate(2**33, usegmt=True), 3600), (formatdate(0), 0), ("soon", 0)],
)
def test_retry_after_is_read_as_seconds_or_as_a_date(header: str, seconds: int) -> None:
    with serving(ScriptedResponse(429, "", (("Retry-After", header),))) as chat:
        assert post(parse_address(chat.url), "", {}, {}).retry_after_seconds == seconds


@pytest.mark.parametrize(
    ("status", "headers", "seconds"),
    [
        (429, {"Retry-After": "3061", "X-RateLimit-Reset-After": "4"}, 4),
        (429, {"Retry-After": "4", "X-RateLimit-Reset-After": "3.06"}, 3.06),
        (429, {"Retry-After": "870", "X-RateLimit-Global": "true"}, 0),
        (429, {"Retry-After": "4", "X-RateLimit-Reset-After": "-1"}, 0),
        (404, {"X-RateLimit-Reset-After": "4"}, 0),
    ],
)
def test_discords_pause_is_read_in_seconds(status: int, headers: dict[str, str], seconds: float) -> None:
    with serving(ScriptedResponse(status, "", tuple(headers.items()))) as chat:
        assert post(parse_address(chat.url), "", {}, {}).retry_after_seconds == seconds
