"""Probing whether a server responds."""

import http.server
import itertools
import json
import socket
import threading

import pytest

from phlareweb.server.up import probes
from tests.support.waiting import HANG_SECONDS


@pytest.fixture
def listening(tmp_path):
    """A socket on which a test plays the server."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(tmp_path / "s"))
        server.listen()
        yield server, tmp_path / "s"


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        pytest.param(b"+PONG\r\n", True, id="ready"),
        pytest.param(b"-LOADING\r\n", False, id="still loading"),
        pytest.param(b"", False, id="closed at once"),
    ],
)
def test_redis_is_ready_when_it_says_pong(listening, reply, expected):
    server, path = listening

    def serve() -> None:
        connection, _ = server.accept()
        with connection:
            connection.recv(64)
            connection.sendall(reply)

    thread = threading.Thread(target=serve)
    thread.start()
    assert probes.redis_responds(path) is expected
    thread.join()


def test_socket_without_a_listener_is_not_ready(tmp_path):
    assert probes.redis_responds(tmp_path / "absent") is False


def test_port_without_a_listener_has_not_started():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        assert probes.web_has_started(f"http://127.0.0.1:{reserved.getsockname()[1]}") is False


def test_web_has_started_once_no_process_reports_starting_even_if_it_is_down():
    states = itertools.cycle(["down", "starting"])

    class OneOfTwo(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200 if self.path == "/api/v1/health" else 404)
            self.end_headers()
            self.wfile.write(json.dumps({"state": next(states)}).encode())

        def log_message(self, *_: object) -> None:
            """Suppress request logging."""

    with http.server.HTTPServer(("127.0.0.1", 0), OneOfTwo) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        assert [probes.web_has_started(url), probes.web_has_started(url)] == [True, False]
        assert not probes.web_has_started(url, processes=2)
        server.shutdown()


def test_slow_probe_does_not_block_and_its_result_counts_once():
    go, results = threading.Event(), iter([True, False])

    def slow() -> bool:
        assert go.wait(HANG_SECONDS)
        return next(results)

    probe = probes.Background(slow)

    def ended() -> bool:
        """Wait for the probe under way and return what the next call says."""
        thread = probe._thread
        assert thread is not None
        thread.join(HANG_SECONDS)
        return probe()

    assert probe() is False
    assert probe() is False
    go.set()
    assert ended() is True
    assert probe() is False
    assert ended() is False
