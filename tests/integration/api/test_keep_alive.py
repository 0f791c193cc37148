"""How long the web server keeps an idle connection open."""

import http.client
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.cluster.cluster import ROOT, clean_environment, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

IDLE_SECONDS = 2


@pytest.mark.release
def test_idle_connections_are_closed_after_the_configured_time(tmp_path: Path) -> None:
    port = free_port()
    environment = {
        **clean_environment(),
        "PHLARE_DATA_DIR": str(tmp_path),
        "PHLARE_ROLE": "web",
        "PHLARE_GRPC_PORT": "0",
        "PHLARE_IDLE_CONNECTION_SECONDS": str(IDLE_SECONDS),
    }
    command = [sys.executable, "-m", "phlareweb.web_main", "--port", str(port)]
    with (tmp_path / "log").open("wb") as log:
        server = subprocess.Popen(command, cwd=ROOT, env=environment, stdout=log, stderr=subprocess.STDOUT)
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=HANG_SECONDS)
    try:
        wait_for(lambda: _is_served(connection), "the server responds")
        requested_at = time.monotonic()
        assert _is_served(connection)
        assert connection.sock.recv(1) == b"", "nothing is sent before it is closed"
        assert IDLE_SECONDS - 0.5 < time.monotonic() - requested_at < 29, "the HTTP server's own default is 30 s"
    finally:
        connection.close()
        server.terminate()
        server.wait(HANG_SECONDS)


def _is_served(connection: http.client.HTTPConnection) -> bool:
    try:
        connection.request("GET", "/healthz")
        return connection.getresponse().read() is not None
    except OSError:
        connection.close()
        return False
