"""Runs the README's push and query commands verbatim, except for URLs and files."""

import gzip
import http.server
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from ingest.demo.library import load_recordings
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(shutil.which("curl") is None, reason="no curl on this machine"),
]

README = (ROOT / "README.md").read_text(encoding="utf-8")
RECORDINGS = ROOT / "ingest" / "demo" / "recordings"
JFR = next((ROOT / "tests").rglob("*.jfr*"))


def commands() -> list[str]:
    """Return the commands of the README's shell blocks that call a server and then exit, each on one line."""
    blocks = re.findall(r"^```sh\n(.*?)^```", README, re.MULTILINE | re.DOTALL)
    lines = [
        line
        for block in blocks
        for line in re.sub(r"(\\|\|)\n\s+", lambda m: m[1].strip("\\") + " ", block).split("\n")
    ]
    to_server = (line.partition("     #")[0] for line in lines if re.match(r"(curl|phlare|\.venv/bin/phlare) ", line))
    return [line for line in to_server if "gunicorn" not in line]


@pytest.fixture
def profiled_program() -> Iterator[str]:
    """A fake of a Go program's debug endpoint, which returns a Go heap profile."""
    profile = (RECORDINGS / "go_heap_1.pb.gz").read_bytes()

    class Debug(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(profile)))
            self.end_headers()
            self.wfile.write(profile)

        def log_message(self, *_arguments: object) -> None:
            """Suppress the request log."""

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Debug)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """The files that the README mentions, freshly recorded."""
    go_cpu = next(one for one in load_recordings() if one.file == "go_cpu_1.pb.gz")
    (tmp_path / "cpu.pb.gz").write_bytes(go_cpu.restamped(0))
    recording = JFR.read_bytes()
    (tmp_path / "recording.jfr").write_bytes(gzip.decompress(recording) if JFR.suffix == ".gz" else recording)
    for script in ("app.py", "job.py"):
        (tmp_path / script).write_text("print(sum(range(10**7)))\n", encoding="utf-8")
    (tmp_path / "app.collapsed").write_text("main;serve;query 30\nmain;idle 5\n", encoding="utf-8")
    return tmp_path


def run(command: str, cluster: Cluster, folder: Path, program: str) -> str:
    command = command.replace("127.0.0.1:4040", f"127.0.0.1:{cluster.port}").replace("127.0.0.1:6060", program)
    command = re.sub(r"^(\.venv/bin/)?phlare ", f"{sys.executable} -m phlareweb.cli ", command)
    done = subprocess.run(
        ["bash", "-c", f"set -o pipefail; {command}"],
        cwd=folder,
        env={**clean_environment(), "PYTHONPATH": str(ROOT), "PHLARE_URL": f"http://127.0.0.1:{cluster.port}"},
        capture_output=True,
        text=True,
        timeout=HANG_SECONDS,
    )
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    assert '"code"' not in done.stdout, f"{command}\n{done.stdout}"
    return done.stdout


@pytest.fixture
def taking_old_profiles(shared_cluster: Cluster) -> Iterator[Cluster]:
    """The cluster, temporarily set to accept recordings that are years old."""
    limits = {"reject-older-than": "0s", "out-of-order-window": "366d"}
    for limit, value in limits.items():
        shared_cluster.manage("tenant", "set", "anonymous", limit, value)

    def takes_them() -> bool:
        status, _, _ = shared_cluster.request(
            "POST", "/api/v1/upload?service_name=old&type=cpu&time=now-300d", b"main;run 1\n"
        )
        return status == 200

    # The web process and the ingesters pick up a setting at different times.
    wait_for(lambda: all(takes_them() for _ in range(5)), "old recordings are accepted")
    yield shared_cluster
    for limit in limits:
        shared_cluster.manage("tenant", "set", "anonymous", limit, "default")
    wait_for(lambda: not takes_them(), "old recordings are rejected again")


def test_every_readme_command_works(taking_old_profiles: Cluster, folder: Path, profiled_program: str) -> None:
    cluster = taking_old_profiles
    cluster.manage("demo", f"--url=http://127.0.0.1:{cluster.port}", "--hours=1", "--interval=300")
    found = commands()
    said = {command: run(command, cluster, folder, profiled_program) for command in found}

    assert sum("curl" in command for command in found) >= 3
    assert sum("phlare" in command for command in found) >= 4
    assert any('"stored"' in output for output in said.values())
    assert (folder / "checkout.html").stat().st_size > 1000
