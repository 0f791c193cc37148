"""A web server that is asked to stop during start-up exits by itself."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cluster.cluster import ROOT, clean_environment, free_port

pytestmark = pytest.mark.integration


def test_a_server_exits_when_signalled_while_loading_its_application(tmp_path: Path) -> None:
    environment = {**clean_environment(), "PHLARE_DATA_DIR": str(tmp_path)}
    command = [sys.executable, "-m", "phlareweb.web_main", "--port", str(free_port())]
    out = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command, cwd=ROOT, env=environment, **out) as server:
        assert server.stdout is not None
        said = next(line for line in server.stdout if "Spawning worker-1" in line)
        server.send_signal(signal.SIGTERM)
        said += server.stdout.read()
    assert "Started worker-1" not in said, "it was told too late"
    assert "Stopped worker-1" in said
    assert "Killing worker-1" not in said
    assert server.returncode == 0
