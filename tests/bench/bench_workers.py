"""One gunicorn with many workers under one ``phlare run``: ``make bench ARGS="workers --workers 128"``.

The fleet benchmark replays uploads. Here the workers are real and share one uploader. What the server shows is
compared with the client's count of requests and with the kernel's counts. Requests are counted right after gunicorn has
exited, because a container would stop at that time.

The profiler's cost is measured in the first minute and in the steady state, which takes four minutes. With
``--baseline``, a second gunicorn runs at the same time under the ``phlare run`` of another checkout.
"""

from __future__ import annotations

import argparse
import json
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import psutil

from phlareweb.common.profiles.call_types import CPU_TIME
from tests.bench.bench_end_to_end import running, show
from tests.bench.fleet.recording import UPLOAD_SECONDS, gunicorn_command, send_requests
from tests.bench.profiler_cpu import (
    PROGRAM,
    SAMPLERS,
    SETTLING_SECONDS,
    STEADY,
    UPLOADER,
    YOUNG,
    cpu_seconds,
    phlare_of,
    python_path,
    wait_for_warm_up,
)
from tests.bench.size import sized
from tests.support.agent.uploaders import uploader_of
from tests.support.cluster.cluster import Cluster, clean_environment, free_port
from tests.support.cluster.memory import MIB
from tests.support.waiting import wait_for

_RESIDENT = "memory:inuse_resident_space:bytes:space:bytes"


def _query(cluster: Cluster, service: str, path: str, first: float, end: float, **parameters: str) -> Any:
    parameters |= {
        "query": f'{{service_name="{service}"}}',
        "from": str(int(first * 1000)),
        "until": str(int(end * 1000)),
    }
    status, body, _ = cluster.request("GET", f"/api/v1/{path}?{urlencode(parameters)}", timeout_seconds=120)
    assert status == 200, body[:500]
    return json.loads(body)


def _total(timeline: Any) -> float:
    return sum(sum(series["values"]) for series in timeline["series"])


def _has_exited(process: psutil.Process) -> bool:
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def measure(cluster: Cluster, folder: Path, options: argparse.Namespace, checkout: Path | None) -> dict[str, float]:
    """Print the figures of one gunicorn. Return the cores that its profiler uses in each phase."""
    service, address, began = "baseline" if checkout else "store", f"127.0.0.1:{free_port()}", time.time()
    query = partial(_query, cluster, service)
    command = [phlare_of(checkout), "run", f"--service={service}", f"--url=http://127.0.0.1:{cluster.port}", "--"]
    command += [*gunicorn_command(address), "--preload", f"--workers={options.workers}", "--log-level=warning"]
    home = tempfile.mkdtemp(dir=folder)
    environment = clean_environment() | {"HOME": home, "TRACING": str(int(options.tracing)), "PHLARE_AGENT_SQL": "1"}
    environment["PYTHONPATH"] = python_path(checkout)
    sent, costs, ranges = 0, {}, {}
    with psutil.Popen(command, cwd=home, env=environment) as master:
        try:
            wait_for(lambda: len(master.children()) == options.workers, "the workers start", 120 + options.workers)
            family, uploader, started = [master, *master.children()], uploader_of(master), time.monotonic()
            for phase in (YOUNG, STEADY):
                if phase == STEADY:
                    wait_for_warm_up(started)
                sent += send_requests(address, SETTLING_SECONDS if phase == STEADY else UPLOAD_SECONDS, options.rate)
                before, first = cpu_seconds(family, uploader), time.time()
                sent += send_requests(address, options.seconds, options.rate)
                used, last = cpu_seconds(family, uploader) - before, time.time()
                for part, seconds in used.items():
                    show(f"{service}, {phase}: CPU of the {part}", 100 * seconds / (last - first), "% of a core")
                costs[phase], ranges[phase] = (used[SAMPLERS] + used[UPLOADER]) / (last - first), (first, last)
            program_seconds = cpu_seconds(family, uploader)[PROGRAM]
            show(f"{service}: memory of the uploader", uploader.memory_full_info().pss / MIB, "MiB")
            resident_bytes = sum(process.memory_full_info().pss for process in family)
        finally:
            master.terminate()
    ended = time.time()
    for program, process in (("gunicorn", master), ("the uploader", uploader)):
        wait_for(partial(_has_exited, process), f"{program} exits")
        calls = sum(row["per_call"]["calls"] for row in query("calls", began, ended)["handlers"])
        name = f"{service}: miscounted requests once {program} has exited"
        show(name, abs(sent - calls), "", "<= 0", f"{calls} of {sent}")
    for phase, (first, last) in ranges.items():
        timeline = partial(query, "timeline", first, last, profile_type=CPU_TIME.id, step="1s")
        total_ns = _total(timeline())
        share = _total(timeline(function="[not sampled]")) / total_ns if total_ns else 1
        show(f"{service}, {phase}: CPU time without a stack", 100 * share, "%")
    shown = int(query("flamegraph", began, ended, profile_type=CPU_TIME.id)["total"])
    show(f"{service}: CPU time, relative to the kernel's count before the exit", shown / 1e9 / program_seconds, "x")
    shown = int(query("flamegraph", last - 2 * UPLOAD_SECONDS, last, profile_type=_RESIDENT)["total"])
    show(f"{service}: resident memory, relative to the kernel's last count", shown / resident_bytes, "x")
    return costs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=sized(64, 2))
    parser.add_argument("--seconds", type=int, default=sized(40, 1), help="per phase")
    parser.add_argument("--rate", type=int, default=40, help="requests per second, for all workers together")
    parser.add_argument("--tracing", action=argparse.BooleanOptionalAction, default=True, help="of every request")
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="another checkout, with its own .venv")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch, running(1, Path(scratch, "data"), web_workers=2) as cluster:
        checkouts = [None, options.baseline] if options.baseline else [None]
        with ThreadPoolExecutor(len(checkouts)) as threads:
            costs = list(threads.map(partial(measure, cluster, Path(scratch), options), checkouts))
    if options.baseline:
        for phase in (YOUNG, STEADY):
            show(f"{phase}: cost relative to the baseline", costs[0][phase] / costs[1][phase], "x")


if __name__ == "__main__":
    main()
