"""Requests, retries and the wording of failures, against real HTTP servers."""

from __future__ import annotations

import base64
import os
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path

import pytest

from phlareweb.agent.delivery.losses import LossLedger, records_folder
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import (
    Push,
    PushClient,
    PushError,
    PushRejectedError,
    ServerBusyError,
    attempt_push,
)
from phlareweb.agent.delivery.spool import Spool
from phlareweb.agent.delivery.upload_queue import MAX_BYTES, MAX_REQUESTS, UploadQueue
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.closing import closes_every
from tests.support.waiting import wait_for

closed_queues = closes_every(UploadQueue)

ACKNOWLEDGED = ScriptedResponse(200, headers=(("Phlare-Push-Id", "1"),))


class UncountedLosses(LossLedger):
    """Adds no report of losses to the requests that a test expects."""

    def add(self, *_losses: object, **_options: object) -> None:
        pass


def client(url: str, token: str = "", tenant: str = "") -> PushClient:
    return PushClient(Destination(url, token, tenant, 10), records_folder())


def new_queue(push: Push, on_result: Callable[[PushError | None], None] = lambda _: None) -> UploadQueue:
    """Return a queue whose spool cannot be written."""
    spool = Spool(Path(os.devnull), Destination("", "", "", 10), UncountedLosses(Path(os.devnull)), lambda _: None)
    return UploadQueue(push, spool, on_result, lambda _: None)


def test_token_tenant_and_base_path_are_sent() -> None:
    with serving(ScriptedResponse(200)) as server:
        client(f"{server.url}/phlare/", "secret", "team-a").push(b"body")

    [(path, headers, body)] = server.requests
    assert (path, body) == ("/phlare/push.v1.PusherService/Push", b"body")
    assert (headers["Authorization"], headers["X-Scope-OrgID"]) == ("Bearer secret", "team-a")


def test_credentials_in_the_url_are_sent_and_hidden_if_the_server_repeats_them() -> None:
    with (
        serving(
            ScriptedResponse(401, {"message": "p@ss word is wrong"}, (("Phlare-Reason", "unauthenticated"),))
        ) as server,
        pytest.raises(PushRejectedError) as raised,
    ):
        client(server.url.replace("//", "//ann:p%40ss%20word@")).push(b"")

    assert server.requests[0][1]["Authorization"] == "Basic " + base64.b64encode(b"ann:p@ss word").decode()
    assert str(raised.value) == "HTTP 401: (hidden) is wrong"


def test_a_redirect_is_named_and_not_followed() -> None:
    with serving(ScriptedResponse(200)) as target:
        location = target.url.replace("//", "//ann:secret@") + "/push.v1.PusherService/Push?key=secret"
        with (
            serving(ScriptedResponse(308, headers=(("Location", location),))) as server,
            pytest.raises(PushError) as raised,
        ):
            client(server.url).push(b"")

    assert f"HTTP 308 redirect to {target.url}," in str(raised.value)
    assert target.requests == []


def test_a_login_page_is_no_success() -> None:
    page = ScriptedResponse(200, "sign in", (("Content-Type", "text/html; charset=utf-8"),))
    with serving(page) as server, pytest.raises(ServerBusyError, match="web page"):
        client(server.url).push(b"")


def test_no_response_of_a_proxy_ends_a_request() -> None:
    statuses = [status for status in HTTPStatus if status >= 200]
    with serving(ACKNOWLEDGED, *map(ScriptedResponse, statuses)) as server:
        client(server.url).push(b"")

        errors = {status: attempt_push(client(server.url).push, b"", 0) for status in statuses}

    assert [status for status, error in errors.items() if not isinstance(error, ServerBusyError)] == []


@pytest.mark.parametrize("headers", [(), (("Content-Type", "application/proto"),)])
def test_a_server_behind_a_proxy_that_removes_headers_still_acknowledges(headers: tuple) -> None:
    with serving(ScriptedResponse(200, headers=headers)) as server:
        pusher = client(server.url)
        assert attempt_push(pusher.push, b"", 0) is None

    assert pusher.server_time_ns() == pytest.approx(time.time_ns(), abs=60 * 10**9)


def test_https_to_a_plain_server_is_a_tls_error() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def respond() -> None:
            with listener.accept()[0] as connection:
                connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
                with suppress(OSError):
                    while connection.recv(4096):
                        pass

        threading.Thread(target=respond).start()
        with pytest.raises(PushError, match="TLS error"):
            client(f"https://127.0.0.1:{listener.getsockname()[1]}").push(b"")


def test_an_untrusted_certificate_is_named(tmp_path: Path) -> None:
    pem = str(tmp_path / "server.pem")
    options = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost"]
    subprocess.run(["openssl", "req", "-x509", *options, "-keyout", pem, "-out", pem], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def shake_hands() -> None:
            with suppress(OSError), listener.accept()[0] as connection:
                context.wrap_socket(connection, server_side=True).close()

        threading.Thread(target=shake_hands).start()
        with pytest.raises(PushError, match=r"TLS certificate verification failed: self.signed"):
            client(f"https://127.0.0.1:{listener.getsockname()[1]}").push(b"")


def test_a_busy_server_gets_the_same_bytes_again_in_order_without_a_report() -> None:
    results: list[PushError | None] = []
    with serving(ScriptedResponse(503), ScriptedResponse(429), ScriptedResponse(200)) as server:
        queue = new_queue(client(server.url).push, results.append)
        queue.put(b"first")
        queue.put(b"second")
        assert queue.flush(60) is None

    assert [body for _, _, body in server.requests] == [b"first", b"first", b"first", b"second"]
    assert (results, queue.is_complete) == ([None, None], True)


def test_a_rejected_request_is_reported_and_not_retried() -> None:
    results: list[PushError | None] = []
    with serving(
        ScriptedResponse(400, {"message": "Too old."}, (("Phlare-Reason", "too_old"),)), ScriptedResponse(200)
    ) as server:
        queue = new_queue(client(server.url).push, results.append)
        queue.put(b"first")
        queue.put(b"second")
        queue.flush(60)

    assert [body for _, _, body in server.requests] == [b"first", b"second"]
    assert ([str(one) for one in results], queue.is_complete) == (["HTTP 400: Too old", "None"], False)


def test_the_oldest_requests_are_dropped_without_a_server_and_a_writable_spool() -> None:
    is_up, stored = threading.Event(), []

    def push(body: bytes, _waited_seconds: int) -> None:
        if not is_up.is_set():
            raise PushError("Connection refused")
        stored.append(int(body))

    queue = new_queue(push)
    fitted = [queue.put(str(number).encode()) for number in range(MAX_REQUESTS + 5)]
    assert fitted == [True] * MAX_REQUESTS + [False] * 5
    assert str(queue.flush(60)) == "Connection refused"
    is_up.set()

    assert queue.flush(60) is None
    assert (stored, queue.is_complete) == (list(range(5, MAX_REQUESTS + 5)), False)


@pytest.mark.parametrize(("reason", "attempts"), [("series_limit", 1), ("body_too_large", 1), ("rate_limited", 2)])
def test_only_a_limit_that_passes_is_retried(reason: str, attempts: int) -> None:
    with serving(ScriptedResponse(429, headers=(("Phlare-Reason", reason),)), ScriptedResponse(200)) as server:
        queue = new_queue(client(server.url).push)
        queue.put(b"body")
        assert queue.flush(60) is None

    assert len(server.requests) == attempts


def test_a_request_that_always_fails_does_not_block_later_ones() -> None:
    stored = []

    def push(body: bytes, _waited_seconds: int) -> None:
        if body == b"bad":
            raise ServerBusyError("HTTP 500")
        stored.append(body)
        queue.put(b"x" * (MAX_BYTES + 1))  # evicts everything, so that the retries end

    queue = new_queue(push)
    queue.put(b"bad")
    queue.put(b"good")

    wait_for(lambda: queue.flush(0) is None, "the queue is empty")
    assert stored == [b"good"]
