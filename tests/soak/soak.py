"""Memory under load for as long as wanted: ``python -m tests.soak.soak --minutes 60 --rate-fraction 0.5``.

Starts ``phlareweb up`` on an empty folder, pushes and queries, and prints one JSON line per minute and a verdict at the
end. With ``--profiles 100000`` it pushes that many at full speed instead. The exit status is 1 if a process was ever
larger than ``--max-process-mib``, if memory grew after the first block, or if a query failed or was incomplete.
It is also 1 if the run ended too soon after that block to judge growth.
"""

import argparse
import json
import multiprocessing
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import fmean, linear_regression
from typing import Any
from urllib.parse import urlencode

import redis

from phlareweb.host.data_dir import redis_socket
from tests.soak import load
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.memory import MIB, cluster_memory

SAMPLE_SECONDS = 5.0
CALIBRATION_SECONDS = 20.0
DRAIN_SECONDS = 120.0
QUEUES = ("ingester.ingester-0", "ingester.ingester-1", "ingester.ingester-2", "phlare.general", "phlare.blocks")
#: The tolerated growth between the first and the last third of the time after the first block.
GROWTH_ALLOWED = 1.10
CPU_TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


@dataclass(slots=True)
class Watch:
    """Polls the cluster."""

    cluster: Cluster
    accepted: Callable[[], list[float]]
    report_seconds: float
    started_at: float = field(default_factory=time.monotonic)
    first_block_at: float | None = None
    #: Resident MiB by process, over time. Not PSS, which also changes when other processes map the same libraries.
    samples: list[tuple[float, dict[str, float]]] = field(default_factory=list)
    peaks: dict[str, float] = field(default_factory=dict)
    peak_pss: dict[str, float] = field(default_factory=dict)
    peak_total_pss: float = 0.0
    redis_peak_bytes: int = 0
    queries: int = 0
    wrong_results: list[str] = field(default_factory=list)
    _next_report: float = 0.0

    def poll(self, phase: str) -> None:
        """Take a sample, and print a line when one is due."""
        seconds = time.monotonic() - self.started_at
        memory = cluster_memory(self.cluster)
        self.samples.append((seconds, {name: one.rss / MIB for name, one in memory.items()}))
        self.peak_total_pss = max(self.peak_total_pss, sum(one.pss for one in memory.values()) / MIB)
        for name, one in memory.items():
            self.peaks[name] = max(self.peaks.get(name, 0.0), one.peak_rss / MIB)
            self.peak_pss[name] = max(self.peak_pss.get(name, 0.0), one.pss / MIB)
        if seconds < self._next_report and phase != "end":
            return
        self._next_report = seconds + self.report_seconds
        metrics = self._metrics()
        if self.first_block_at is None and metrics.get("phlare_uploaded_blocks_total", 0) > 0:
            self.first_block_at = seconds
        accepted, rejected, lost, waited = self.accepted()
        line = {
            "seconds": round(seconds),
            "phase": phase,
            "pushes": int(accepted),
            "refused": int(rejected),
            "lost": int(lost),
            "mean_ms": round(1000 * waited / max(accepted, 1), 1),
            "blocks": metrics.get("phlare_uploaded_blocks_total", 0),
            "head_mib": round(metrics.get("phlare_ingester_head_bytes", 0) / MIB, 1),
            "sealed_heads": metrics.get("phlare_ingester_sealed_heads", 0),
            "wal_mib": round(metrics.get("phlare_ingester_wal_bytes", 0) / MIB, 1),
            **self._redis(),
            "pss_mib": round(sum(one.pss for one in memory.values()) / MIB),
            "memory_mib": {
                name: {"pss": one.pss // MIB, "rss": one.rss // MIB, "peak": one.peak_rss // MIB}
                for name, one in sorted(memory.items())
            },
        }
        print(json.dumps(line), flush=True)

    def query(self) -> None:
        """Query the whole run, which fills the caches: one service, a different one each time, and all services."""
        self._profiles_of(f'{{service_name="service-{self.queries // 2 % load.SERVICES}"}}')
        accepted = int(self.accepted()[0])
        if (found := self._profiles_of("{}")) is not None and found < accepted:
            self.wrong_results.append(f"{found} profiles after {accepted} accepted pushes")

    def _profiles_of(self, selector: str) -> int | None:
        """Return the number of profiles in a flame graph, or None if the query fails."""
        self.queries += 1
        start = int(time.time() - (time.monotonic() - self.started_at)) - 60
        parameters = {"profile_type": CPU_TYPE, "query": selector, "from": start, "until": int(time.time()) + 60}
        status, body, _ = self.cluster.request("GET", f"/api/v1/flamegraph?{urlencode(parameters)}")
        if status != 200:
            self.wrong_results.append(f"{selector}: {status} {body[:200]!r}")
            return None
        return json.loads(body)["profiles"]

    def queued(self) -> int:
        """Return the messages that wait for ingesters."""
        return sum(self._redis()["queues"].values())

    def verdict(self, max_process_mib: float) -> dict[str, Any]:
        """Return the figures of the whole run. ``verdict`` is ``"ok"`` if the run passed."""
        since = self.first_block_at
        after = [(at, by_name) for at, by_name in self.samples if since is not None and at >= since]
        names = sorted({name for _, by_name in after for name in by_name})
        slopes, growths = {}, {}
        third = len(after) // 3
        for name in names if third >= 3 else ():
            series = [(at, by_name[name]) for at, by_name in after if name in by_name]
            slopes[name] = round(linear_regression(*zip(*series, strict=True)).slope * 3600, 1)
            first, last = fmean(y for _, y in series[:third]), fmean(y for _, y in series[-third:])
            growths[name] = round(last / first, 3)
        too_large = [name for name, peak in self.peaks.items() if peak > max_process_mib]
        growing = [name for name in growths if growths[name] > GROWTH_ALLOWED and slopes[name] > 10]
        verdict = "ok" if growths else "too short to judge growth"
        return {
            "verdict": "failed" if too_large or growing or self.wrong_results else verdict,
            "first_block_after_seconds": None if since is None else round(since),
            "seconds_after_first_block": round(after[-1][0] - after[0][0]) if after else 0,
            "slope_mib_an_hour": slopes,
            "last_third_over_first_third": growths,
            "peak_rss_mib": {name: round(peak) for name, peak in sorted(self.peaks.items())},
            "peak_pss_mib": {name: round(peak) for name, peak in sorted(self.peak_pss.items())},
            "peak_total_pss_mib": round(self.peak_total_pss),
            "redis_peak_mib": round(self.redis_peak_bytes / MIB),
            "too_large": too_large,
            "growing": growing,
            "queries": self.queries,
            "wrong_results": self.wrong_results[:10],
        }

    def _metrics(self) -> dict[str, float]:
        """Return the sums of ``/metrics`` over all labels."""
        status, body, _ = self.cluster.request("GET", "/metrics")
        if status != 200:
            raise AssertionError(f"/metrics responds with {status}")
        found: dict[str, float] = {}
        for line in body.decode().splitlines():
            if not line.startswith("#"):
                name, _, value = line.rpartition(" ")
                name = name.partition("{")[0]
                found[name] = found.get(name, 0.0) + float(value)
        return found

    def _redis(self) -> dict[str, Any]:
        with redis.Redis(unix_socket_path=str(redis_socket(self.cluster.data_dir))) as client:
            memory = client.info("memory")
            self.redis_peak_bytes = max(self.redis_peak_bytes, memory["used_memory_peak"])
            return {
                "queues": {name: client.llen(name) for name in QUEUES},
                "redis_keys": client.dbsize(),
                "redis_mib": round(memory["used_memory"] / MIB, 1),
            }


def _push(port: int, connections: int, series: int, seed: int, rate: float, cells: Any, stop: Any) -> None:
    counts = load.Counts(cells)
    load.push_until(port, connections, load.requests(series, seed), rate, counts, stop.is_set)


class Load:
    """The pushing processes and their combined counts."""

    def __init__(self, cluster: Cluster, arguments: argparse.Namespace) -> None:
        self._context = multiprocessing.get_context("spawn")
        self._cluster = cluster
        self._arguments = arguments
        self._cells: list[Any] = []

    def totals(self) -> list[float]:
        """Return the totals of accepted, rejected and lost pushes, and the seconds waited for accepted pushes."""
        return [sum(column) for column in zip(*[cells[:] for cells in self._cells], strict=True)] or [0.0] * 4

    @contextmanager
    def pushing(self, rate: float) -> Any:
        """Push at ``rate`` per second in total (0 = as fast as possible) inside the ``with`` block."""
        stop = self._context.Event()
        processes = []
        count = self._arguments.processes
        for _ in range(count):
            self._cells.append(cells := self._context.Array("d", 4, lock=False))
            seed = len(self._cells)
            connections = self._arguments.connections // count
            target = (self._cluster.port, connections, self._arguments.series, seed, rate / count, cells, stop)
            processes.append(self._context.Process(target=_push, args=target, daemon=True))
            processes[-1].start()
        try:
            yield
        finally:
            stop.set()
            for process in processes:
                process.join(30)


def _calibrated(pushing: Load, watch: Watch) -> float:
    """Return the maximum accepted pushes per second."""
    with pushing.pushing(0):
        while not pushing.totals()[0]:
            time.sleep(0.1)
        begin, at = pushing.totals()[0], time.monotonic()
        while time.monotonic() - at < CALIBRATION_SECONDS:
            watch.poll("calibration")
            time.sleep(SAMPLE_SECONDS)
        return (pushing.totals()[0] - begin) / (time.monotonic() - at)


def _run(cluster: Cluster, arguments: argparse.Namespace) -> dict[str, Any]:
    pushing = Load(cluster, arguments)
    watch = Watch(cluster, pushing.totals, arguments.report_seconds)
    watch.poll("idle")
    rate = 0.0
    if not arguments.profiles:
        most = _calibrated(pushing, watch)
        rate = arguments.rate or most * arguments.rate_fraction
        print(json.dumps({"most_pushes_a_second": round(most), "rate": round(rate)}), flush=True)
    begin, began = pushing.totals()[0], time.monotonic()

    def is_done() -> bool:
        if arguments.profiles:
            return pushing.totals()[0] >= arguments.profiles
        return time.monotonic() - began >= 60 * arguments.minutes

    with pushing.pushing(rate):
        while not is_done():
            watch.query()
            watch.poll("load")
            time.sleep(SAMPLE_SECONDS)
        rate = (pushing.totals()[0] - begin) / (time.monotonic() - began)
    ended = time.monotonic()
    while watch.queued() and time.monotonic() - ended < DRAIN_SECONDS:
        watch.poll("drain")
        time.sleep(SAMPLE_SECONDS)
    watch.query()
    watch.poll("end")
    return {"pushes_a_second": round(rate, 1), **watch.verdict(arguments.max_process_mib)}


def main() -> None:
    """Run with the command-line arguments."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60.0)
    parser.add_argument("--rate-fraction", type=float, default=0.5, help="of what is taken at most (default: 0.5)")
    parser.add_argument("--rate", type=float, default=0.0, help="pushes a second, instead of a fraction")
    parser.add_argument("--profiles", type=int, default=0, help="push that many as fast as possible instead")
    parser.add_argument("--series", type=int, default=200)
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument("--processes", type=int, default=1, help="that push (default: 1)")
    parser.add_argument("--max-process-mib", type=float, default=600.0)
    parser.add_argument("--report-seconds", type=float, default=60.0)
    parser.add_argument("--data-dir", type=Path, help="an empty folder; the default is a temporary one")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting, e.g. PHLARE_...")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="soak-") as folder:
        environment = dict(one.split("=", 1) for one in arguments.set)
        cluster = Cluster(arguments.data_dir or Path(folder) / "data", environment=environment, loads_itself=True)
        try:
            cluster.start()
            verdict = _run(cluster, arguments)
        finally:
            cluster.stop()
    print(json.dumps(verdict), flush=True)
    sys.exit(verdict["verdict"] != "ok")


if __name__ == "__main__":
    main()
