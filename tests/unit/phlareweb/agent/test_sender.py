"""A server that is away for a while gets all profiles once it is back, and one that refuses them says so once."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from email import message_from_bytes
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest

from phlareweb.agent.config import AgentConfig
from phlareweb.agent.sender import MAX_WAITING, Profile, Sender


class Server(HTTPServer):
    """Answers with ``status`` and keeps what it took."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Answer)
        self.status = 200
        self.taken: list[tuple[Any, dict[str, bytes]]] = []


class Answer(BaseHTTPRequestHandler):
    server: Server

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.server.status == 200:
            form = message_from_bytes(f"Content-Type: {self.headers['Content-Type']}\r\n\r\n".encode() + body)
            parts = {part.get_filename(): part.get_payload(decode=True) for part in form.get_payload()}
            self.server.taken.append((self.headers, parts))
        answer = json.dumps({"message": "the token is revoked"}).encode()
        self.send_response(self.server.status)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_arguments: Any) -> None:
        """Say nothing."""


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as one:
        thread = threading.Thread(target=one.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield one
        one.shutdown()
        thread.join()


def sender(server: Server) -> Sender:
    url = f"http://127.0.0.1:{server.server_port}/profiles/"
    return Sender(AgentConfig(url=url, application="shop", token="phl_1", tenant="a", labels=(("release", "1.2"),)))


def profile(content: bytes) -> Profile:
    return Profile(0.0, 10.0, content, {"route=/cart": {"route": "/cart"}}, {"Thread-1": (5, 9)})


def test_the_server_learns_whose_profile_it_is_and_of_which_time(server: Server):
    sender(server).send(profile(b"one"))

    [(headers, parts)] = server.taken
    event = json.loads(parts["event.json"])
    assert (headers["Authorization"], headers["X-Scope-OrgID"]) == ("Bearer phl_1", "a")
    assert (event["start"], event["end"]) == ("1970-01-01T00:00:00+00:00", "1970-01-01T00:00:10+00:00")
    assert {"service:shop", "release:1.2"} < set(event["tags_profiler"].split(","))
    assert event["label_sets"] == {"route=/cart": {"route": "/cart"}}
    assert event["short_threads"] == {"Thread-1": [5, 9]}
    assert parts["profile.pprof"] == b"one"


def test_what_a_server_cannot_take_now_comes_later_in_order(server: Server):
    one = sender(server)
    server.status = 503
    for number in range(MAX_WAITING + 1):
        one.send(profile(b"%d" % number))
    server.status = 200
    one.send(profile(b"last"))

    kept = [b"%d" % number for number in range(2, MAX_WAITING + 1)]  # the oldest make room
    assert [parts["profile.pprof"] for _, parts in server.taken] == [*kept, b"last"]


def test_a_fork_does_not_send_what_its_parent_has(server: Server):
    one = sender(server)
    server.status = 503
    one.send(profile(b"of the parent"))
    server.status = 200
    one.forget()
    one.send(profile(b"of the child"))

    assert [parts["profile.pprof"] for _, parts in server.taken] == [b"of the child"]


def test_a_refusal_is_said_once(server: Server, capsys: pytest.CaptureFixture[str]):
    one = sender(server)
    server.status = 401
    for _ in range(3):
        one.send(profile(b"one"))

    [line] = capsys.readouterr().err.splitlines()
    assert line.endswith("refuses profiles: the token is revoked")


def test_without_a_server_a_program_goes_on(capsys: pytest.CaptureFixture[str]):
    with Server() as gone:
        pass
    sender(gone).send(profile(b"one"))

    assert capsys.readouterr().err == ""
