"""One gunicorn with many workers under one ``phlare run``: ``make bench ARGS="workers --workers 128"``.

The fleet benchmark replays uploads. Here the workers are real and share one uploader. What the server shows is
compared with the client's count of requests and with the kernel's counts. Requests are counted right after gunicorn has
exited, because a container would stop at that time.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import psutil

from ingest.profiles.call_types import CPU_TIME
from tests.bench.bench_agent import uploader_of
from tests.bench.bench_end_to_end import running, show
from tests.bench.fleet.recording import UPLOAD_SECONDS, gunicorn_command, send_requests
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster, clean_environment, free_port, wait_for
from tests.support.cluster.memory import MIB

_RESIDENT = "memory:inuse_resident_space:bytes:space:bytes"


def _query(cluster: Cluster, path: str, first: float, end: float, **parameters: str) -> Any:
    parameters |= {"query": '{service_name="store"}', "from": str(int(first * 1000)), "until": str(int(end * 1000))}
    status, body, _ = cluster.request("GET", f"/api/v1/{path}?{urlencode(parameters)}", timeout_seconds=120)
    assert status == 200, body[:500]
    return json.loads(body)


def _cpu_seconds(processes: list[psutil.Process]) -> Counter[str]:
    """Return the CPU time of these processes: of the profiler's threads, which no profile shows, and of the rest."""
    seconds: Counter[str] = Counter()
    for task in (task for one in processes for task in Path(f"/proc/{one.pid}/task").iterdir()):
        owner = "profiler" if (task / "comm").read_text("utf-8").startswith("phlare-") else "program"
        seconds[owner] += int((task / "schedstat").read_text("utf-8").split()[0]) / 1e9
    return seconds


def _has_exited(process: psutil.Process) -> bool:
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def measure(cluster: Cluster, folder: Path, workers: int, seconds: int, rate: int) -> None:
    address, began = f"127.0.0.1:{free_port()}", time.time()
    phlare = [str(Path(sys.executable).with_name("phlare")), "run", "--service=store"]
    command = [*phlare, f"--url=http://127.0.0.1:{cluster.port}", "--", *gunicorn_command(address)]
    environment = clean_environment() | {"TRACING": "1", "PHLARE_AGENT_SQL": "1"}
    command += ["--preload", f"--workers={workers}", "--log-level=warning"]
    with subprocess.Popen(command, cwd=folder, env=environment) as gunicorn:
        try:
            master = psutil.Process(gunicorn.pid)
            wait_for(lambda: len(master.children()) == workers, 120 + workers, "all workers have started")
            family, uploader = [master, *master.children()], uploader_of(master)
            sent = send_requests(address, UPLOAD_SECONDS, rate)
            used_before, before, measured_from = sum(uploader.cpu_times()[:2]), _cpu_seconds(family), time.time()
            sent += send_requests(address, seconds, rate)
            used, measured_until = sum(uploader.cpu_times()[:2]) - used_before, time.time()
            uploader_bytes, after = uploader.memory_full_info().pss, _cpu_seconds(family)
            resident_bytes = sum(one.memory_full_info().pss for one in family)
        finally:
            gunicorn.terminate()
    ended = time.time()
    for program, process in (("gunicorn", master), ("the uploader", uploader)):
        wait_for(partial(_has_exited, process), 60, f"{program} exits")
        calls = sum(row["per_call"]["calls"] for row in _query(cluster, "calls", began, ended)["handlers"])
        show(f"miscounted requests once {program} has exited", abs(sent - calls), "", "<= 0", f"{calls} of {sent}")
    shown = _query(cluster, "flamegraph", began, ended, profile_type=CPU_TIME.id)["total"]
    show("CPU time, relative to the kernel's count before the exit", int(shown) / 1e9 / after["program"], "x")
    recent = measured_until - 2 * UPLOAD_SECONDS, measured_until
    shown = _query(cluster, "flamegraph", *recent, profile_type=_RESIDENT)["total"]
    show("resident memory, relative to the kernel's last count", int(shown) / resident_bytes, "x")
    for name, used_seconds in ({"uploader": used} | (after - before)).items():
        show(f"{name}: CPU", 100 * used_seconds / (measured_until - measured_from), "% of a core")
    show("uploader: memory", uploader_bytes / MIB, "MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=sized(64, 2))
    parser.add_argument("--seconds", type=int, default=sized(60, 1))
    parser.add_argument("--rate", type=int, default=40, help="requests per second, for all workers together")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch, running(1, Path(scratch, "data"), web_workers=2) as cluster:
        measure(cluster, Path(scratch), options.workers, options.seconds, options.rate)


if __name__ == "__main__":
    main()
