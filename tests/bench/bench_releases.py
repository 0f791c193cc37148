"""Compares releases of a real Django and a real FastAPI application per call, under a changing traffic mix.

All releases run side by side under ``phlare run`` and push to a real server. Each comparison takes a random interval of
the base release and another random interval of the other release. The intervals overlap, so the comparisons are not
independent. With the word ``crowded``, a changing number of busy processes runs too.

With the word ``simulated``, it prints the error rates on simulated releases instead, as ``findings`` also does.
Add ``tuning`` while choosing thresholds, so that the published figures come from other recordings.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from tests.bench.bench_end_to_end import show
from tests.bench.size import sized
from tests.integration.agent.receiver import PROGRAMS, environment
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.comparing.scoreboard import HELD_OUT_SEEDS, TUNING_SEEDS, scores
from tests.support.waiting import wait_for

SECONDS = int(os.environ.get("PHLARE_BENCH_SECONDS", sized(300, 6)))
COMPARISONS = int(os.environ.get("PHLARE_BENCH_ROUNDS", sized(100, 1)))
COMPARED_SECONDS, MIX_SECONDS, REQUESTS_PER_SECOND = SECONDS // 3, sized(20, 3), 6
RELEASES = ("base", "equal", "slower", "queries")
IS_CROWDED = "crowded" in sys.argv
EQUAL_GOAL = ">= 95" if IS_CROWDED else ">= 99"
ROUTES = ("cart", "search", "listing")
SERVERS = {
    "django": ("gunicorn", "releases:django_app()", "--bind", "127.0.0.1:{port}"),
    "fastapi": ("uvicorn", "--factory", "releases:fastapi_app", "--port", "{port}"),
}
CPU, CALLS = "process_cpu:cpu:nanoseconds:cpu:nanoseconds", "calls:calls:count::"


def call(port: int, route: str) -> bool:
    """Send one request. Return whether it got a response."""
    with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/{route}", timeout=60):
        return True
    return False


@contextmanager
def running(cluster: Cluster, service: str, release: str) -> Iterator[int]:
    """Run one release, and yield its port."""
    port, (program, *arguments) = free_port(), SERVERS[service]
    phlare = [sys.executable, "-m", "phlareweb.cli", "run", "--url", f"http://127.0.0.1:{cluster.port}"]
    command = [str(Path(sys.executable).with_name(program)), *(one.format(port=port) for one in arguments)]
    with subprocess.Popen(
        [*phlare, "--service", service, "--", *command],
        cwd=PROGRAMS,
        env=environment(PHLARE_AGENT_RELEASE=release, PHLARE_AGENT_UPLOAD_SECONDS="2"),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as process:
        try:
            yield port
        finally:
            process.terminate()


def send_traffic(port: int, seed: int) -> int:
    """Send requests whose mix changes by up to a factor of three per route. Return the number of responses."""
    rng, completed = random.Random(seed), 0
    for _ in range(SECONDS // MIX_SECONDS):
        weights, end = [rng.uniform(1, 3) for _ in ROUTES], time.monotonic() + MIX_SECONDS
        while time.monotonic() < end:
            completed += call(port, rng.choices(ROUTES, weights)[0])
            time.sleep(rng.expovariate(REQUESTS_PER_SECOND))
    return completed


def crowd() -> None:
    """Run two, no, and one busy process per core, each for the length of a compared interval."""
    command = ["timeout", str(COMPARED_SECONDS), sys.executable, "-c", "while True: sorted(map(str, range(10**6)))"]
    for per_core in (2, 0, 1):
        with ExitStack() as busy:
            for _ in range(per_core * len(os.sched_getaffinity(0))):
                busy.enter_context(subprocess.Popen(command))
            time.sleep(COMPARED_SECONDS)


def get(cluster: Cluster, path: str, **parameters: object) -> Any:
    """Return the JSON response of a query."""
    status, body, _ = cluster.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
    assert status == 200, body
    return json.loads(body)


def selector(service: str, release: str) -> str:
    """Return the selector of one release."""
    return f'{{service_name="{service}", version="{release}"}}'


def compared(cluster: Cluster, service: str, release: str, start: int, rng: random.Random) -> Any:
    """Compare a random interval of a release with a random interval of the base release."""
    parameters: dict[str, object] = {"profile_type": CPU}
    for side, version in (("left", "base"), ("right", release)):
        begin = start + rng.randrange(SECONDS - COMPARED_SECONDS)
        parameters |= {f"{side}_query": selector(service, version), f"{side}_from": begin}
        parameters[f"{side}_until"] = begin + COMPARED_SECONDS
    return get(cluster, "compare", **parameters)


def is_right(release: str, result: Any) -> bool:
    """Return whether a comparison reports exactly the change that the release contains."""
    if release == "equal":
        return result["per_call"] and result["verdict"] == "equal"
    cart = next((one for one in result["handlers"] if one["name"] == "/cart"), None)
    if cart is None or result["verdict"] != "slower":
        return False
    if release == "slower":
        return cart["cpu_change"] == "grew"
    return cart["query_change"] == "grew" and cart["query_source"].startswith("releases.py:")


def print_error_rates() -> None:
    """Print the false alarms and misses of verdicts."""
    seeds = TUNING_SEEDS if "tuning" in sys.argv else HELD_OUT_SEEDS
    for score in scores(seeds[: sized(len(seeds), 1)]):
        kind, errors = ("false alarms", score.alarms) if score.is_harmless else ("missed", score.trials - score.alarms)
        figure = {"name": f"verdicts: {score.scenario}, {kind}", "value": errors, "trials": score.trials}
        print(json.dumps(figure | {"inconclusive": score.inconclusive}), flush=True)


def compare_real_releases() -> None:
    """Record the traffic, and print how often each kind of release is judged correctly."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        cluster = Cluster(Path(folder), arguments=("--ingesters", "1", "--replication-factor", "1"))
        stack.callback(cluster.kill_everything)
        cluster.start()
        with ExitStack() as programs, ThreadPoolExecutor(len(SERVERS) * len(RELEASES)) as pool:
            names = [(service, release) for service in SERVERS for release in RELEASES]
            ports = [programs.enter_context(running(cluster, *name)) for name in names]
            for port in ports:
                wait_for(lambda port=port: call(port, "search"), "the application responds")
            start = int(time.time())
            responses = pool.map(send_traffic, ports, range(len(ports)))
            if IS_CROWDED:
                crowd()
            sent = dict(zip(names, responses, strict=True))
        counted = {
            name: get(cluster, "top", profile_type=CALLS, query=selector(*name), **{"from": start - 600})["total"]
            for name in names
        }
        show("calls counted wrongly", sum(abs(counted[name] - 1 - sent[name]) for name in names), "calls", "<= 0")
        for (service, release), rng in zip(names, map(random.Random, range(len(names))), strict=True):
            if release != "base":
                results = [compared(cluster, service, release, start, rng) for _ in range(COMPARISONS)]
                right = 100 * sum(is_right(release, one) for one in results) / COMPARISONS
                note = f"{dict(Counter(one['verdict'] for one in results))} {results[0]['sentence']}"
                show(f"{service}, {release}: right", right, "%", EQUAL_GOAL if release == "equal" else ">= 90", note)


if __name__ == "__main__":
    if "simulated" in sys.argv:
        print_error_rates()
    else:
        compare_real_releases()
