"""``phlare attach`` on a real process: the pushed profile has the time that the process spent, by function."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from click.testing import CliRunner

import phlareweb
from phlareweb.attach.permission import may_inspect
from phlareweb.attach.sampler import find_program
from phlareweb.cli.main import cli
from phlareweb.cli.run_summary.saved_run import read_run
from phlareweb.common.proto import profile_pb2

PROGRAM = """
import os, signal, sys
def burn():
    while True: pass
child = os.fork()
if child == 0:
    burn()
sys.stdin.readline()
os.kill(child, signal.SIGKILL)
os.wait()
"""


class Taking(BaseHTTPRequestHandler):
    """Records the pushes that it receives; unavailable once."""

    pushes: list[tuple[dict[str, list[str]], profile_pb2.Profile]] = []
    rejections = [503]
    has_one = threading.Event()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status = self.rejections.pop() if self.rejections else 200
        if status == 200:
            self.pushes.append((parse_qs(urlsplit(self.path).query), profile_pb2.Profile.FromString(body)))
            self.has_one.set()
        self.send_response(status)
        self.send_header("Retry-After", "0")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def url() -> Iterator[str]:
    server = HTTPServer(("127.0.0.1", 0), Taking)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()


def self_times(profile: profile_pb2.Profile) -> Counter[str]:
    functions = {one.id: profile.string_table[one.name] for one in profile.function}
    names = {one.id: functions[one.line[0].function_id] for one in profile.location}
    times: Counter[str] = Counter()
    for sample in profile.sample:
        times[names[sample.location_id[0]]] += sample.value[0]
    return times


@pytest.mark.skipif(find_program() is None, reason="py-spy is not installed")
@pytest.mark.skipif(not may_inspect(os.getppid()), reason="no right to look into processes")
def test_time_of_child_processes_is_pushed_until_all_exit(url: str) -> None:
    with subprocess.Popen([sys.executable, "-c", PROGRAM], stdin=subprocess.PIPE) as process:

        def end_it() -> None:
            Taking.has_one.wait()
            process.communicate()

        ending = threading.Thread(target=end_it)
        ending.start()
        options = ["--children", "--every=1", "--service=shop", f"--url={url}"]
        done = CliRunner().invoke(cli, ["attach", str(process.pid), *options])
        Taking.has_one.set()
        ending.join()

    assert done.exit_code == 0, done.output
    assert {labels["service_name"][0] for labels, _ in Taking.pushes} == {"shop"}
    times = sum((self_times(profile) for _, profile in Taking.pushes), Counter[str]())
    assert times.most_common(1)[0][0] == "burn"


def test_nonexistent_pid_is_reported(url: str) -> None:
    with subprocess.Popen([sys.executable, "-c", ""]) as process:
        process.wait()
    done = CliRunner().invoke(cli, ["attach", str(process.pid), f"--url={url}"])

    assert done.exit_code == 1
    assert f"There is no process {process.pid}" in done.output


def bare_attach(home: Path, has_server: bool, *arguments: str) -> subprocess.Popen[str]:
    """Start the command in an installation that has no other packages."""
    (metadata := home / "phlareweb-1.dist-info").mkdir()
    (metadata / "METADATA").write_text('Name: phlareweb\nVersion: 1\nRequires-Dist: click>=8.2; extra == "client"\n')
    variables = {"HOME": str(home), "PYTHONPATH": f"{home}:{Path(phlareweb.__file__).parents[1]}"}
    code = "from phlareweb import entry; from phlareweb.cli import attach; "
    code += f"attach.is_own = lambda _: {has_server}; entry.phlare()"
    command = [sys.executable, "-S", "-c", code, "attach", *arguments]
    return subprocess.Popen(command, env=variables, cwd=home, stderr=subprocess.PIPE, text=True)


@pytest.mark.skipif(not may_inspect(os.getppid()), reason="no right to look into processes")
@pytest.mark.parametrize("has_server", [False, True])
def test_without_other_packages_the_report_is_printed_and_saved(tmp_path: Path, has_server: bool) -> None:
    (script := tmp_path / "job.py").write_text(
        "import sys, time\nprint(flush=True); sys.stdin.read()\nwhile time.process_time() < 0.6: sum(range(100_000))\n"
    )
    with subprocess.Popen([sys.executable, script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        with bare_attach(tmp_path, has_server, str(process.pid), "--save=job.run") as profiler:
            output = ""
            while "Profiling process" not in output and (line := profiler.stderr.readline()):
                output += line
            process.communicate()
            output += profiler.stderr.read()

    assert profiler.returncode == 0, output
    assert ("uploads need the extra [client]" in output) == has_server
    assert re.search(r"phlare: job: .* of CPU time in .*\n  .* % <module> \(job.py:3\)", output)
    assert max(read_run(tmp_path / "job.run").stacks, key=lambda time: time.cpu_ns).stack[0][2] == 3


def test_a_url_without_the_extra_says_what_to_install(tmp_path: Path, url: str) -> None:
    with bare_attach(tmp_path, False, str(os.getpid()), f"--url={url}") as profiler:
        output = profiler.stderr.read()

    assert profiler.returncode == 1
    assert "-m pip install 'click>=8.2'" in output


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("--rate=1001", "1001 is more than 1000"),
        ("--every=0", "0 is less than 1"),
        ("--label=region", "'region' is not a label"),
        ("--save=/nonexistent/job.run", "cannot write to /nonexistent/job.run"),
        ("--url=ftp://localhost", "Write http://host:4040"),
    ],
)
def test_an_invalid_option_is_a_usage_error(argument: str, message: str) -> None:
    done = CliRunner().invoke(cli, ["attach", str(os.getpid()), argument])

    assert done.exit_code == 2
    assert message in done.output
