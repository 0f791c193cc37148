"""Commands find the server of this machine, and wait while it starts."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from click.testing import CliRunner

from phlareweb.cli.main import cli
from phlareweb.host.local_servers import LocalServer, recorded

SEVERAL = "Several servers run here. Select a server"


class Starting(BaseHTTPRequestHandler):
    """Reports that it is starting for two requests, then has one profile type."""

    states = ["starting", "starting"]

    def do_GET(self) -> None:
        is_health = self.path == "/api/v1/health"
        state = self.states.pop() if is_health and self.states else "ok"
        body = json.dumps(
            {"state": state} if is_health else {"profile_types": [{"id": "cpu" if not self.states else ""}]}
        )
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("PHLARE_URL", raising=False)
    server = HTTPServer(("127.0.0.1", 0), Starting)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()


def test_the_server_of_this_machine_is_found_on_any_port_and_waited_for(url: str) -> None:
    with recorded(LocalServer(url, "/data", "/checkout")):
        done = CliRunner().invoke(cli, ["types"])

    assert (done.exit_code, done.stdout) == (0, "cpu\n")
    assert done.stderr == f"On {url}\nWaiting for {url} to start\n"


def test_one_of_several_local_servers_must_be_chosen_explicitly(url: str) -> None:
    with recorded(LocalServer(url, "/data", "/checkout")), recorded(LocalServer("http://127.0.0.1:1", "/x", "/y")):
        unnamed = CliRunner().invoke(cli, ["types"])
        named = CliRunner().invoke(cli, ["types"], env={"PHLARE_URL": url})

    assert (unnamed.exit_code, named.exit_code) == (2, 0)
    assert SEVERAL in unnamed.stderr
    assert f"PHLARE_URL={url}" in unnamed.stderr
