"""``phlare push`` and ``phlare limits`` against a real cluster."""

import fcntl
import json
import socket
import sys
import time
from contextlib import ExitStack
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from ingest.demo.library import load_recordings
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.spool import destination_key
from phlareweb.cli.run_summary.saved_run import encode_run, read_run
from tests.support.agent.run_reports import finished_run, saved_run_of
from tests.support.clients.command_line import Run
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


@pytest.fixture
def stacks(tmp_path: Path) -> Path:
    path = tmp_path / "stacks.txt"
    path.write_text("main;work;deep 10\nmain;idle 5\n", encoding="utf-8")
    return path


def total(phlare: Run, service: str) -> int:
    ended = phlare("top", f'{{service_name="{service}"}}', "--json")
    return int(json.loads(ended.stdout)["total"]) if ended.returncode == 0 else 0


def push(phlare: Run, file: Path, service: str, *options: str) -> dict[str, Any]:
    ended = phlare("push", str(file), "--service", service, "--json", *options)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    [result] = json.loads(ended.stdout)["files"]
    return result


def test_options_set_the_profile_type_of_a_stacks_file(phlare: Run, stacks: Path) -> None:
    options = ("--type", "cpu", "--sample-rate", "100", "-l", "region=eu", "--time", "now-5m")
    result = push(phlare, stacks, "cli-stacks", *options)

    assert (result["stored"], result["format"], result["reason"]) == (1, "collapsed", "")
    wait_for(lambda: total(phlare, "cli-stacks") == 15 * 10_000_000, "the samples are stored")


def test_top_does_not_advise_a_time_that_a_file_lacks(phlare: Run, stacks: Path) -> None:
    push(phlare, stacks, "cli-counts")

    top = phlare("top", "cli-counts")

    assert (top.stdout.split()[0], top.stderr) == ("15", "")


def test_a_file_without_a_timestamp_counts_each_time_that_it_is_pushed(phlare: Run, stacks: Path) -> None:
    first, again = push(phlare, stacks, "cli-again"), push(phlare, stacks, "cli-again")

    assert first["notes"] == again["notes"] == []
    wait_for(lambda: total(phlare, "cli-again") == 30, "both measurements count")


@pytest.mark.parametrize("options", [(), ("--time", "now")])
def test_a_retry_after_a_lost_response_is_deduplicated(
    cluster: Cluster, phlare: Run, stacks: Path, options: tuple[str, ...]
) -> None:
    profile_ids = []

    class Proxy(BaseHTTPRequestHandler):
        """Forwards each upload, and replaces the first two responses with 504."""

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            forwarded = {name: value for name, value in self.headers.items() if name != "Host"}
            _, response, _ = cluster.request("POST", self.path, body, forwarded)
            profile_ids.append(json.loads(response)["stored"][0]["profile_ids"])
            self.send_response(200 if len(profile_ids) > 2 else 504)
            self.send_header("Retry-After", "0")
            self.end_headers()
            self.wfile.write(response)

    service = f"cli-retry-{len(options)}"
    with HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        push(phlare, stacks, service, "--url", f"http://127.0.0.1:{proxy.server_port}", *options)
        proxy.shutdown()

    assert profile_ids == [profile_ids[0]] * 3
    wait_for(lambda: total(phlare, service) == 15, "the file counts once")


def test_a_saved_run_is_pushed_as_the_cpu_time_of_its_service(phlare: Run, tmp_path: Path) -> None:
    cpu = {(("main", "/app/job.py", line),): line * 10**9 for line in (1, 2)}
    run = saved_run_of(finished_run(cpu, cpu_ns=cpu), start_ns=time.time_ns() - 10 * 10**9)
    (file := tmp_path / "job.run").write_bytes(encode_run(replace(run, service="saved-run")))

    assert phlare("push", str(file)).returncode == 0
    assert total(phlare, "saved-run") == 3 * 10**9


def test_a_saved_run_that_the_server_has_counts_once(phlare: Run, tmp_path: Path) -> None:
    file, code = tmp_path / "job.run", "sum(range(10**7))"
    options = "--service", "uploaded-run", "--release", "1.0", "--save", str(file)
    assert phlare("run", *options, "--", sys.executable, "-c", code).returncode == 0
    wait_for(lambda: total(phlare, "uploaded-run"), "the run arrives")
    uploaded = total(phlare, "uploaded-run")

    for more in ((), ("--time", "now")):
        assert "has this run already" in "".join(push(phlare, file, "uploaded-run", *more)["notes"])
    assert total(phlare, "uploaded-run") == uploaded

    assert [push(phlare, file, "copied-run")["stored"] for _ in range(2)] == [2, 0]
    assert phlare("top", '{service_name="copied-run", version="1.0"}').returncode == 0


def test_a_saved_run_that_waits_in_the_spool_counts_once(phlare: Run, cluster: Cluster, tmp_path: Path) -> None:
    file, state = tmp_path / "job.run", tmp_path / "state"
    spool = state / "phlareweb" / "spool"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        command = (
            "run",
            "--service",
            "spooled-run",
            "--save",
            str(file),
            "--",
            sys.executable,
            "-c",
            "sum(range(10**7))",
        )
        assert phlare(*command, PHLARE_URL=url, XDG_STATE_HOME=str(state)).returncode == 0
    key = destination_key(Destination(f"http://127.0.0.1:{cluster.port}", "", "", 0))
    requests = [path.rename(path.with_suffix(f".{key}")) for path in spool.iterdir()]  # as if the server were back

    def pushed() -> dict[str, Any]:
        return json.loads(phlare("push", str(file), "--json", XDG_STATE_HOME=str(state)).stdout)["files"][0]

    with ExitStack() as held:  # waits for the uploader's exit, and then stands in for another uploader
        for path in requests:
            fcntl.flock(held.enter_context(path.open("rb")), fcntl.LOCK_EX)
        assert pushed()["reason"] == "spooled"
        elsewhere = phlare("push", str(file), XDG_STATE_HOME=str(tmp_path / "other-machine"))
        assert (elsewhere.returncode, "would count twice" in elsewhere.stderr) == (1, True)
        assert total(phlare, "spooled-run") == 0
        copied = phlare("push", str(file), "--service", "spooled-copy", XDG_STATE_HOME=str(tmp_path / "other-machine"))
        assert copied.returncode == 0, copied.stderr
    result = pushed()

    assert (result["stored"], list(spool.iterdir())) == (0, [])
    assert "has this run already" in "".join(result["notes"])
    assert 0 < total(phlare, "spooled-run") <= read_run(file).cpu_ns


def test_push_reads_standard_input(phlare: Run) -> None:
    ended = phlare("push", "-", "--service", "cli-pipe", "--type", "cpu", input_text="main;run 7\n")

    assert ended.returncode == 0, ended.stderr
    assert "1 profile in " in ended.stdout


def test_one_bad_file_does_not_affect_the_other_files(phlare: Run, stacks: Path, tmp_path: Path) -> None:
    bad, missing = tmp_path / "bad.pb.gz", tmp_path / "missing.pb"
    bad.write_bytes(b"\x1f\x8b not gzip")
    recording = tmp_path / "good.pb"
    recording.write_bytes(load_recordings()[0].restamped(0))
    ended = phlare("push", str(bad), str(missing), str(recording), str(stacks), "--service", "cli-many")

    assert ended.returncode == 1
    assert "bad_gzip" in ended.stderr
    assert "unreadable" in ended.stderr
    assert ended.stdout.count(", as ") == 2


def test_a_label_without_a_value_is_a_usage_error(phlare: Run, stacks: Path) -> None:
    ended = phlare("push", str(stacks), "-l", "region")

    assert ended.returncode == 2
    assert "name=value" in ended.stderr


def test_limits_are_listed_with_their_usage(cluster: Cluster, phlare: Run) -> None:
    cluster.manage("tenant", "set", "anonymous", "max-query-length", "365d")

    def is_in_force() -> bool:
        [row] = [
            one for one in json.loads(phlare("limits", "--json").stdout)["limits"] if one["name"] == "max_query_length"
        ]
        return row["own"] is not None and row["shown"] == "365d"

    wait_for(is_in_force, "the limit is in force")
    assert "tenant" in phlare("limits").stdout
