"""One cluster for all commands."""

import subprocess
import sys
from collections.abc import Iterator
from http.server import HTTPServer
from threading import Thread

import pytest

from tests.support.clients.command_line import Chat, Run
from tests.support.cluster import launcher
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.waiting import HANG_SECONDS

#: Each version of the checkout runs for half of this time.
HOURS = 0.5


@pytest.fixture(scope="package")
def chat() -> Iterator[str]:
    """The URL of a chat that receives alerts."""
    server = HTTPServer(("127.0.0.1", 0), Chat)
    Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}/"
    server.shutdown()
    server.server_close()


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory, chat: str) -> Iterator[Cluster]:
    environment = {"PHLARE_ALERT_WEBHOOK": chat, "PHLARE_SITE_URL": "https://profiles.example"}
    made = Cluster(tmp_path_factory.mktemp("cli") / "data", environment=environment)
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


@pytest.fixture(scope="package")
def demo(cluster: Cluster) -> None:
    """The profiles of the demo."""
    cluster.manage("demo", f"--url=http://127.0.0.1:{cluster.port}", f"--hours={HOURS}", "--interval=30")


@pytest.fixture
def phlare(cluster: Cluster) -> Run:
    """Run the command against the cluster, or against the server that ``PHLARE_URL`` in ``environment`` names."""

    def run(*arguments: str, input_text: str | None = None, **environment: str) -> subprocess.CompletedProcess[str]:
        command = ["-m", "phlareweb.cli", *arguments]
        url = f"http://127.0.0.1:{cluster.port}"
        variables = {**clean_environment(), "PHLARE_URL": url, "NO_COLOR": "1", **environment}
        if input_text is None:
            return launcher.run(command, variables)
        return subprocess.run(
            [sys.executable, *command],
            cwd=ROOT,
            env=variables,
            input=input_text,
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
        )

    return run
