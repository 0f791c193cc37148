"""A service's flame graph beside the program's own clocks: ``make bench ARGS=shares``.

One gunicorn per number of workers serves routes of Zipf popularity. All run at the same time, through the profiler's
warm-up and ten minutes of its steady state. A function's share is of the CPU time of all functions that have a clock.

``--baseline`` runs the same under the profiler of another checkout, at the same time.
"""

from __future__ import annotations

import argparse
import json
import random
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import mean
from urllib.parse import urlencode

from ingest.profiles.cpu_estimate import NOT_SAMPLED
from phlareweb.agent.delivery.worker_groups import WARM_UP_SECONDS
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.bench.bench_end_to_end import running, show
from tests.bench.fleet.clocked_app import ROUTES
from tests.bench.profiler_cpu import SETTLING_SECONDS, STEADY, YOUNG, phlare_of, python_path
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster, clean_environment

_REQUESTS_PER_SECOND = 10
_UPLOAD_SECONDS = sized(10, 1)
#: Without requests around a phase, none of its uploads has the work of another.
_PAUSE_SECONDS = 1.2 * _UPLOAD_SECONDS
_TOTAL = "total"


def send_requests(port: int, seconds: float, rng: random.Random) -> Counter[str]:
    """Send requests at random times. Return the CPU nanoseconds that the responses report, by function."""

    def get(route: int) -> Counter[str]:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/page{route}", timeout=120) as response:
            return Counter(json.load(response))

    weights, responses = [1 / (rank + 1) for rank in range(ROUTES)], []
    with ThreadPoolExecutor(8) as clients:
        for route in rng.choices(range(ROUTES), weights, k=round(seconds * _REQUESTS_PER_SECOND)):
            responses.append(clients.submit(get, route))
            time.sleep(rng.expovariate(_REQUESTS_PER_SECOND))
    return sum((response.result() for response in responses), Counter())


def shown_time(cluster: Cluster, service: str, start_seconds: float, end_seconds: float) -> Counter[str]:
    """Return the total nanoseconds of each function in the flame graph of the service's requests."""
    query = {"query": f'{CPU_TIME.id}{{service_name="{service}", route!=""}}', "format": "collapsed"}
    query |= {"from": str(int(1000 * start_seconds)), "until": str(int(1000 * end_seconds))}
    status, body, _ = cluster.request("GET", f"/api/v1/export?{urlencode(query)}", timeout_seconds=120)
    assert status == 200, body[:500]
    shown: Counter[str] = Counter()
    for line in body.decode().splitlines():
        stack, _, value = line.rpartition(" ")
        shown.update(dict.fromkeys((_TOTAL, *stack.split(";")), int(value)))
    return shown


def measure(
    cluster: Cluster, folder: str, seconds: int, baseline: Path | None, workers: int
) -> dict[str, dict[str, float]]:
    """Print the figures of one gunicorn. Return each function's error in percentage points, by phase."""
    service, rng, phases = f"{'baseline' if baseline else 'workers'}-{workers}", random.Random(workers), {}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [phlare_of(baseline), "run", f"--service={service}", f"--url=http://127.0.0.1:{cluster.port}", "--"]
        command += [sys.executable, "-m", "gunicorn", f"--bind=fd://{listener.fileno()}", f"--workers={workers}"]
        command += ["--preload", "--log-level=warning", f"--pythonpath={Path(__file__).with_name('fleet')}"]
        environment = clean_environment() | {"HOME": tempfile.mkdtemp(dir=folder), "PYTHONPATH": python_path(baseline)}
        environment["PHLARE_AGENT_UPLOAD_SECONDS"] = str(_UPLOAD_SECONDS)
        send = partial(send_requests, listener.getsockname()[1], rng=rng)
        with subprocess.Popen([*command, "clocked_app:app"], env=environment, pass_fds=[listener.fileno()]) as master:
            try:
                started = time.time()
                phases[YOUNG] = started, send(sized(WARM_UP_SECONDS - SETTLING_SECONDS, 3)), time.time()
                time.sleep(_PAUSE_SECONDS)
                send(1.5 * SETTLING_SECONDS)
                started = time.time()
                time.sleep(_PAUSE_SECONDS)
                phases[STEADY] = started, send(seconds), time.time()
                time.sleep(_PAUSE_SECONDS)
            finally:
                master.terminate()
    errors = {}
    for phase, (started, truth, ended) in phases.items():
        shown = shown_time(cluster, service, started, ended)
        clocked_ns = sum(shown[name] for name in truth)
        errors[phase] = {name: 100 * (shown[name] / clocked_ns - truth[name] / truth.total()) for name in truth}
        title = f"{_title(baseline)}, {workers} workers, {phase}"
        show(f"{title}: not sampled", 100 * shown[NOT_SAMPLED] / shown[_TOTAL], "%", "<= 2")
        show(f"{title}: time shown, relative to the clocks", clocked_ns / truth.total(), "x")
        show(f"{title}: largest error of a share", max(map(abs, errors[phase].values())), "points")
    return errors


def _title(baseline: Path | None) -> str:
    return "the baseline" if baseline else "this checkout"


def show_mean_errors(title: str, runs: Sequence[Mapping[str, Mapping[str, float]]]) -> None:
    for phase in (YOUNG, STEADY):
        errors = {name: mean(run[phase].get(name, 0) for run in runs) for name in sorted(runs[0][phase])}
        note = ", ".join(f"{name} {error:+.1f}" for name, error in errors.items())
        show(f"{title}, {phase}: largest mean error of a share", max(map(abs, errors.values())), "points", "<= 2", note)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, nargs="+", default=sized([4, 16, 64], [2]))
    parser.add_argument("--seconds", type=int, default=sized(600, 3), help="of the steady state")
    parser.add_argument("--baseline", type=Path, help="another checkout, with its .venv")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as scratch,
        running(1, Path(scratch), web_workers=1) as cluster,
        ThreadPoolExecutor(2 * len(options.workers)) as threads,
    ):
        runs = {
            baseline: threads.map(partial(measure, cluster, scratch, options.seconds, baseline), options.workers)
            for baseline in dict.fromkeys((None, options.baseline))
        }
        for baseline, errors in runs.items():
            show_mean_errors(_title(baseline), list(errors))


if __name__ == "__main__":
    main()
