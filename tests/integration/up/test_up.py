"""``phlareweb up`` as an operator sees it: the whole database from one command."""

import fcntl
import os
import re
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.support.cluster.cluster import ROOT, free_port
from tests.support.cluster.launcher import LaunchedProcess, clean_environment, launch
from tests.support.cluster.prepared import prepare
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]


class Up:
    """One run of the command and what it has written so far."""

    def __init__(self, data_dir: Path, output: Path, *options: str, is_loaded: bool) -> None:
        self.port = free_port()
        self._output = output
        arguments = [
            "manage.py",
            "up",
            "--port",
            str(self.port),
            "--grpc-port",
            "0",
            "--data-dir",
            str(data_dir),
            *options,
        ]
        with output.open("wb") as stream:
            self.process: subprocess.Popen[bytes] | LaunchedProcess
            if is_loaded:
                self.process = launch(arguments, clean_environment(), stream)
                return
            self.process = subprocess.Popen(
                [sys.executable, *arguments],
                cwd=ROOT,
                env=clean_environment(),
                stdout=stream,
                stderr=subprocess.STDOUT,
            )

    def text(self) -> str:
        return self._output.read_text()

    def wait_for(self, pattern: str, times: int = 1) -> None:
        deadline = time.monotonic() + HANG_SECONDS
        while len(re.findall(pattern, self.text(), re.MULTILINE)) < times:
            assert self.process.poll() is None, f"up ended:\n{self.text()}"
            assert time.monotonic() < deadline, f"{pattern!r} was not written {times} times:\n{self.text()}"
            time.sleep(0.1)

    def wait_until_ready(self) -> None:
        self.wait_for(rf"phlareweb is ready at http://127\.0\.0\.1:{self.port} ")

    def get(self, path: str) -> int:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}", timeout=HANG_SECONDS) as response:
            return int(response.status)

    def processes(self) -> list[psutil.Process]:
        return psutil.Process(self.process.pid).children(recursive=True)

    def find(self, part: str) -> psutil.Process:
        (found,) = [process for process in self.processes() if part in " ".join(process.cmdline())]
        return found

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(HANG_SECONDS)


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., Up]]:
    """Return a function that runs the command on the test's data directory. It starts only one ingester, for speed."""
    runs: list[Up] = []
    data_dir = tmp_path / "data"

    def start(*options: str, is_loaded: bool = True) -> Up:
        options = options or ("--ingesters", "1")
        if is_loaded:
            data_dir.mkdir(exist_ok=True)
            prepare(data_dir, clean_environment())
        runs.append(Up(data_dir, tmp_path / f"output-{len(runs)}", *options, is_loaded=is_loaded))
        return runs[-1]

    yield start
    for run in runs:
        run.process.send_signal(signal.SIGKILL)
        run.process.wait()


def test_up_becomes_ready_and_stops_web_then_ingesters_then_redis(start):
    up = start("--ingesters", "2", "--replication-factor", "3", is_loaded=False)
    up.wait_until_ready()
    assert "Note: The replication factor is 3 but the ring has 2 instances: only 2 replicas" in up.text()
    token = Path(re.findall(r"The admin token is in (.+)", up.text())[0])
    assert len(token.read_text().strip()) >= 50
    assert up.get("/ready") == 200
    assert "phlareweb.server.up.supervision" in psutil.Process(up.process.pid).cmdline(), "it has left Django behind"
    with (token.parent / "run/up.lock").open() as lock, pytest.raises(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    children = up.processes()
    assert int((token.parent / "ingesters/ingester-0/ingester.lock").read_text()) in {child.pid for child in children}
    assert up.stop() == 0, up.text()
    assert psutil.wait_procs(children, timeout=5)[1] == []
    ends = [up.text().index(sign) for sign in ("Granian shutdown", "ingester_stopped", "Received SIGTERM")]
    assert ends == sorted(ends)


def test_a_terminal_shows_only_the_url_and_the_next_steps(tmp_path):
    prepare(tmp_path, clean_environment())
    port, (screen, terminal) = free_port(), os.openpty()
    arguments = ["manage.py", "up", f"--port={port}", "--grpc-port=0", f"--data-dir={tmp_path}", "--ingesters=1"]
    with open(terminal, "wb") as output:
        up = launch(arguments, clean_environment() | {"PHLARE_LOG_FORMAT": "", "NO_COLOR": "1"}, output)
    shown = ""
    try:
        while "shows them here" not in shown:
            shown += os.read(screen, 4096).decode()
        up.send_signal(signal.SIGINT)
        assert up.wait(HANG_SECONDS) == 0
        shown += os.read(screen, 1 << 16).decode()
    finally:
        up.kill()
        os.close(screen)
    assert re.search(rf"ready at http://127.0.0.1:{port} .*\n.*Next.*\n.*phlareweb demo.*\n.*phlare run", shown)
    assert not re.search(r"INFO|^redis |Warm shutdown", shown, re.MULTILINE), shown
    assert "INFO    ingester_serving" in (tmp_path / "run" / "up.log").read_text()


@pytest.mark.release
def test_a_killed_ingester_is_restarted_and_the_restart_is_logged(start):
    up = start()
    up.wait_until_ready()
    up.find("ingester-0@").send_signal(signal.SIGKILL)
    up.wait_for("ingester-0 was killed by signal 9; starting it again in")
    up.wait_for("ingester_serving", times=2)
    assert up.stop() == 0, up.text()


@pytest.mark.release
def test_a_killed_web_server_comes_back_on_its_port(start):
    up = start()
    up.wait_until_ready()
    granian = [process for process in up.processes() if "granian" in " ".join(process.cmdline())]
    psutil.Process(min(granian, key=lambda process: process.create_time()).pid).kill()
    up.wait_for("web was killed by signal 9")
    up.wait_for("Started worker-1", times=2)

    def responds() -> bool:
        with suppress(OSError):  # a worker logs its start before it listens
            return up.get("/healthz") == 200
        return False

    wait_for(responds, "the port responds again")


def test_killing_the_supervisor_leaves_nothing_behind_and_the_next_start_continues(start):
    first = start()
    first.wait_until_ready()
    children = first.processes()
    first.process.send_signal(signal.SIGKILL)
    assert psutil.wait_procs(children, timeout=HANG_SECONDS)[1] == []
    second = start()
    second.wait_until_ready()
    assert second.stop() == 0, second.text()


def test_a_second_up_on_the_same_data_fails_with_the_pid_of_the_first(start):
    first = start()
    first.wait_for("Started worker-1")
    second = start()
    assert second.process.wait(HANG_SECONDS) == 1
    assert f"Another up (process {first.process.pid}) runs on" in second.text()
    assert "Traceback" not in second.text()


@pytest.mark.parametrize(
    ("options", "words"),
    [
        pytest.param(("--ingesters", "1", "--replication-factor", "3"), "so every push is rejected.", id="copies"),
        pytest.param(("--ingesters", "0"), "--ingesters must be from 1", id="no ingester"),
        pytest.param(("--zones", "0"), "--zones must be from 1", id="no zone"),
        pytest.param(("--port", "70000"), "--port must be from 1 to 65535.", id="no port"),
        pytest.param(("--grpc-port", "70000"), "--grpc-port must be from 0 to 65535", id="no port for gRPC"),
        pytest.param(("--bind", "192.0.2.1"), "Cannot listen on 192.0.2.1", id="an address of another machine"),
    ],
)
def test_an_invalid_configuration_fails_with_a_message(start, options, words):
    up = start(*options)
    assert up.process.wait(HANG_SECONDS) == 1
    assert words in up.text()
    assert "Traceback" not in up.text()


def test_a_port_in_use_fails_with_a_message(start, tmp_path):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        up = start("--port", str(taken.getsockname()[1]))
        assert up.process.wait(HANG_SECONDS) == 1
    assert "Choose another with --port" in up.text()


@pytest.mark.release
def test_grpc_is_disabled_with_a_message_if_its_port_is_unavailable(start):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        up = start("--grpc-port", str(port))
        up.wait_until_ready()
        assert re.search(rf"gRPC is not served\b.*\b{port}\b", up.text())
        assert "Choose another with --grpc-port" in up.text()
