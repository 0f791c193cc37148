"""How one tenant's long queries affect another tenant: ``python -m tests.bench shared_reads``, one JSON line per
figure.

A real cluster with one general worker. A day of one tenant and an hour of another are only in the bucket.
"""

from __future__ import annotations

import json
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode

import psutil

from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.stored_blocks import OF_TENANTS, PROFILE_TYPE, put_hours
from tests.support.waiting import wait_for

LONG_QUERIES = 10
GIVEN_UP = 5
#: How long the clients in the second part wait. Their queries take longer than this.
PATIENCE_SECONDS = 1


def show(name: str, value: float, unit: str, goal: str = "") -> None:
    """Print one figure."""
    print(json.dumps({"name": name, "value": round(value, 2), "unit": unit, "goal": goal}), flush=True)


def run_query(cluster: Cluster, tenant: str, hours: int) -> tuple[float, int]:
    """Query a flame graph; return the duration in seconds and the total, which is 0 without a result."""
    query = {"profile_type": PROFILE_TYPE, "from": f"now-{hours}h", "until": "now", "partial": "true"}
    start = time.perf_counter()
    status, body, _ = cluster.request(
        "GET", f"/api/v1/flamegraph?{urlencode(query)}", headers={"X-Scope-OrgID": tenant}, timeout_seconds=150
    )
    total = json.loads(body)["total"] if status == 200 else 0
    return time.perf_counter() - start, total


@contextmanager
def cluster_with_blocks(**settings: str) -> Iterator[Cluster]:
    """Start a cluster with a day of one tenant and an hour of another."""
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(Path(folder) / "data", environment={**OF_TENANTS, **settings})
        cluster.start()
        try:
            cluster.wait_until_whole(3)
            put_hours(cluster, "large", sized(24, 2))
            put_hours(cluster, "small", 1)
            cluster.manage("catalogue", "rebuild")
            run_query(cluster, "small", 2)  # loads the kernels
            yield cluster
        finally:
            cluster.kill_everything()


def bench_sharing() -> None:
    """Run a small query alone, then during another tenant's long queries."""
    with cluster_with_blocks() as cluster:
        alone = min(run_query(cluster, "small", 2)[0] for _ in range(3))
        with ThreadPoolExecutor(LONG_QUERIES) as pool:
            long = [pool.submit(run_query, cluster, "large", 25) for _ in range(LONG_QUERIES)]
            time.sleep(2)
            beside = [run_query(cluster, "small", 2) for _ in range(3)]
            completed = sum(one.result()[1] > 0 for one in long)
        show("shared_reads.small_alone", alone, "s")
        show("shared_reads.small_beside_long_ones", beside[0][0], "s")
        show("shared_reads.small_unanswered", sum(total == 0 for _, total in beside), "questions", "<= 0")
        show("shared_reads.times_as_long", sorted(one for one, _ in beside)[1] / alone, "", "<= 3")
        show("shared_reads.long_answered", completed, "questions")


def bench_cancellation() -> None:
    """Measure the worker's CPU time for cancelled queries."""
    with cluster_with_blocks(PHLARE_QUERY_DEADLINE_SECONDS=str(PATIENCE_SECONDS)) as cluster:
        worker = psutil.Process(cluster.pids("worker")[0])
        with ThreadPoolExecutor(GIVEN_UP) as pool:
            list(pool.map(lambda _: run_query(cluster, "large", 25), range(GIVEN_UP)))
        used = [cpu_seconds(worker)]

        def is_idle() -> bool:
            time.sleep(1)
            used.append(cpu_seconds(worker))
            return used[-1] - used[-2] < 0.1

        wait_for(is_idle, "the worker is idle")
        show("shared_reads.cpu_for_nobody", used[-1] - used[0], "s of CPU", "<= 3")


def cpu_seconds(process: psutil.Process) -> float:
    """Return the CPU time that a process has used."""
    times = process.cpu_times()
    return float(times.user + times.system)


if __name__ == "__main__":
    bench_sharing()
    bench_cancellation()
