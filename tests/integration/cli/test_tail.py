"""``phlare tail`` against a real cluster prints a line for each stored or rejected push."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.clients.command_line import Run
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration


def test_pushes_appear_while_tail_runs_and_ctrl_c_stops_it(cluster: Cluster, phlare: Run, tmp_path: Path) -> None:
    output = tmp_path / "tail.jsonl"
    with output.open("wb") as stream:
        process = subprocess.Popen(
            [sys.executable, "-m", "phlareweb.cli", "tail", "--json"],
            cwd=ROOT,
            env={
                **clean_environment(),
                "PHLARE_URL": f"http://127.0.0.1:{cluster.port}",
                "PATH": os.environ["PATH"],
                "PYTHONUNBUFFERED": "1",
            },
            stdout=stream,
            stderr=subprocess.STDOUT,
        )
    try:

        def is_seen() -> bool:
            stored = phlare("push", "-", "--service", "tail-good", "--type", "cpu", input_text="main;run 7\n")
            failed = phlare("push", "-", "--service", "tail-bad", "--format", "jfr", input_text="no recording")
            assert (stored.returncode, failed.returncode) == (0, 1)
            rows = [json.loads(line) for line in output.read_text().splitlines()]
            verdicts = {(row["service_name"], row["verdict"]) for row in rows}
            return ("tail-good", "accepted") in verdicts and any(verdict == "rejected" for _, verdict in verdicts)

        wait_for(is_seen, "both pushes are printed")
        process.send_signal(signal.SIGINT)
        assert process.wait(HANG_SECONDS) == 0
    finally:
        process.kill()
    assert "Traceback" not in output.read_text()


def test_tail_can_show_only_problems(phlare: Run) -> None:
    ended = phlare("tail", "--once", "--trouble", "--json")

    assert ended.returncode == 0, ended.stderr
    rows = [json.loads(line) for line in ended.stdout.splitlines()]
    assert "rejected" in {row["verdict"] for row in rows}
    assert all(row["verdict"] != "accepted" or row["suspects"] for row in rows)
