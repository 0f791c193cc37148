"""Compares metric writes and queries with a Prometheus that already runs on this machine.

``make bench ARGS="metrics http://127.0.0.1:9090 --pid=1234"``. That Prometheus must accept remote writes and have
neither data nor targets. Both servers get the same hour of a counter from many pods, in turns, and then the same
queries. Figures are printed as by ``bench versus``.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit
from urllib.request import Request, urlopen

import numpy as np

from tests.bench.bench_end_to_end import cpu_seconds, running, show
from tests.bench.load import run
from tests.bench.side_by_side import Report, Server
from tests.bench.size import sized
from tests.support.waiting import wait_for
from tests.support.writing.remote_write import series, snappy, varint

STEP_MS = 15_000
STEPS = 240
#: Samples per request, as Prometheus sends them by default.
AT_ONCE = 2000
#: Queries start at this offset, between two samples. Prometheus releases differ in whether a range includes a sample at
#: its edge, and in rates over the first sample of a counter.
ASKED_MS = 367_000
#: Steps that a server gets before the other has its turn.
TURN = 20
QUESTIONS = {
    "rates of all series": "sum by (job) (rate(http_requests_total[5m]))",
    "rates of one job": 'sum by (status) (rate(http_requests_total{job="service-3"}[5m]))',
    "one series": 'http_requests_total{pod="service-3-00013"}',
}
GOALS = {"one series": "ratio <= 2"}
AGAIN = {False: "", True: ", asked again"}
#: Three panels per job; a browser sends six queries at a time.
DASHBOARD = [
    panel.replace("JOB", f'job="service-{job}"')
    for job in range(10)
    for panel in (
        "sum by (status) (rate(http_requests_total{JOB}[5m]))",
        'sum(rate(http_requests_total{JOB,status="500"}[5m])) / sum(rate(http_requests_total{JOB}[5m]))',
        'http_requests_total{JOB,pod=~".*-000[0-4]."}',
    )
]
AT_A_TIME = 6


@dataclass(frozen=True)
class PromqlServer(Server):
    """One of the two servers, with the base path of its PromQL API."""

    prefix: str = ""

    def ask(
        self, query: str, start_ms: int, end_ms: int, step_seconds: int = 60, again: bool = False
    ) -> tuple[float, float]:
        """Return the duration of a range query in milliseconds, and the sum of the result's values.

        Cached steps are used only with ``again``.
        """
        parameters = urlencode({"query": query, "start": start_ms / 1000, "end": end_ms / 1000, "step": step_seconds})
        address = f"http://127.0.0.1:{self.port}{self.prefix}/api/v1/query_range?{parameters}"
        request = Request(address, headers={} if again else {"Cache-Control": "no-store"})
        started = time.perf_counter()
        with urlopen(request) as response:
            answer = response.read()
        took_ms = (time.perf_counter() - started) * 1e3
        lines = json.loads(answer)["data"]["result"]
        return took_ms, sum(float(value) for line in lines for _, value in line["values"])


def labels(number: int) -> dict[str, str]:
    """Return the labels of a series as Kubernetes and its exporters make them."""
    job = f"service-{number % 10}"
    return {
        "__name__": "http_requests_total",
        "cluster": "production-eu-west",
        "instance": f"10.1.{number // 250}.{number % 250}:8080",
        "job": job,
        "namespace": "shop",
        "pod": f"{job}-{number:05d}",
        "status": ("200", "404", "500")[number // 10 % 3],
    }


class Batch:
    """Series that are sent together: a message template whose times and values are overwritten for each request."""

    def __init__(self, numbers: range) -> None:
        parts = [series(labels(number), [(1 << 40, 0.0)]) for number in numbers]
        self._message = np.frombuffer(b"".join(parts), np.uint8).copy()
        ends = np.cumsum([len(part) for part in parts])[:, None]  # a sample ends its series: value, tag, time
        self._values, self._times = ends + np.arange(-15, -7), ends + np.arange(-6, 0)
        self._rates = np.array([1 + number % 50 for number in numbers], np.float64)

    def request(self, step: int, time_ms: int) -> bytes:
        """Return the HTTP request with a sample of each series."""
        self._message[self._times] = np.frombuffer(varint(time_ms), np.uint8)
        values = np.floor(self._rates * step * (1 + np.sin(self._rates + step / 40) / 9))
        self._message[self._values] = np.maximum(values, 0).view(np.uint8).reshape(-1, 8)
        body = snappy(self._message.tobytes())
        head = "POST /api/v1/write HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/x-protobuf\r\n"
        head += f"Content-Encoding: snappy\r\nX-Prometheus-Remote-Write-Version: 0.1.0\r\nContent-Length: {len(body)}"
        return f"{head}\r\n\r\n".encode() + body


def bench_writes(report: Report, servers: Sequence[Server], count: int, start_ms: int) -> None:
    """Send the hour to both."""
    batches = [Batch(range(first, min(count, first + AT_ONCE))) for first in range(0, count, AT_ONCE)]
    seconds, cpu = [0.0 for _ in servers], [0.0 for _ in servers]
    for first in range(0, STEPS, TURN):
        steps = range(first, first + TURN)
        ready = [[batch.request(step, start_ms + step * STEP_MS) for step in steps] for batch in batches]
        for index, server in enumerate(servers):
            before = sum(cpu_seconds(server.processes()).values())
            started = time.perf_counter()
            # Each batch has its own connection, so the samples of a series arrive in order.
            with ThreadPoolExecutor(len(batches)) as senders:
                found = list(
                    senders.map(lambda some, port=server.port: run(port, 1, some, 0.0, 3600.0, _nothing), ready)
                )
            seconds[index] += time.perf_counter() - started
            cpu[index] += sum(cpu_seconds(server.processes()).values()) - before
            if not {status for one in found for status in one["statuses"]} <= {200, 204}:
                raise RuntimeError(f"port {server.port} did not take all samples: {found}")
    samples = count * STEPS
    report.add("samples", "1/s", *(samples / one for one in seconds), "ratio >= 1.0")
    if all(server.pid is not None for server in servers):
        report.add("CPU a sample", "µs", *(one * 1e6 / samples for one in cpu), "ratio <= 1.0")


def bench_queries(report: Report, servers: Sequence[PromqlServer], where: str, start_ms: int, rounds: int) -> None:
    """Send the same queries to both servers in turn after one warm-up, without and with the results cache."""
    range_ms = start_ms + ASKED_MS, start_ms + STEPS * STEP_MS
    for again, how in AGAIN.items():
        for name, query in QUESTIONS.items():
            answers = [[server.ask(query, *range_ms, again=again) for server in servers] for _ in range(1 + rounds)]
            sums = [found for _, found in answers[-1]]
            note = "" if np.isclose(*sums, rtol=1e-9) else f"the answers differ: {sums[0]} and {sums[1]}"
            took = [statistics.median(one[index][0] for one in answers[1:]) for index in range(len(servers))]
            report.add(f"{where}: {name}{how}", "ms", *took, GOALS.get(name, "ratio <= 1.0"), note)
        loads = [[_dashboard_ms(server, *range_ms, again) for server in servers] for _ in range(1 + rounds)]
        name = f"{where}: a dashboard of {len(DASHBOARD)} panels{how}"
        report.add_rounds(name, "ms", *zip(*loads[1:], strict=True), "ratio <= 2")


def _dashboard_ms(server: PromqlServer, start_ms: int, end_ms: int, again: bool) -> float:
    started = time.perf_counter()
    with ThreadPoolExecutor(AT_A_TIME) as browser:
        totals = browser.map(lambda panel: server.ask(panel, start_ms, end_ms, again=again)[1], DASHBOARD)
        assert all(totals)
    return (time.perf_counter() - started) * 1e3


def wait_for_blocks(bucket: Path, samples: int) -> int:
    """Wait until blocks hold the given number of samples; return the blocks' size in bytes."""

    def metas() -> list[dict[str, Any]]:
        return [json.loads(path.read_text()) for path in bucket.glob("*/metrics/*/meta.json")]

    wait_for(lambda: sum(meta["stats"]["samples"] for meta in metas()) >= samples, "all samples are in blocks")
    return sum(file["size_bytes"] for meta in metas() for file in meta["files"])


def _nothing() -> None:
    """Do nothing: this benchmark has no warm-up."""


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="bench metrics", description=__doc__)
    parser.add_argument("url", help="address of the Prometheus, on this machine")
    parser.add_argument("--pid", type=int, help="its process, to compare CPU time")
    parser.add_argument("--copies", type=int, default=1, help="replication factor of this database")
    parser.add_argument("--series", type=int, default=sized(10_000, 50))
    parser.add_argument("--rounds", type=int, default=sized(15, 1), help="how often each question counts")
    arguments = parser.parse_args()
    address = urlsplit(arguments.url)
    if address.hostname not in ("127.0.0.1", "localhost") or not address.port:
        parser.error("the Prometheus has to be on this machine, as http://127.0.0.1:PORT")
    report = Report()
    start_ms = time.time_ns() // 10**6 // STEP_MS * STEP_MS - STEPS * STEP_MS
    with (
        tempfile.TemporaryDirectory(prefix="phlareweb-bench-") as name,
        running(arguments.copies, Path(name), 1) as own,
    ):
        servers = (
            PromqlServer(own.port, own.supervisor_pid, "/prometheus"),
            PromqlServer(address.port, arguments.pid),
        )
        bench_writes(report, servers, arguments.series, start_ms)
        bench_queries(report, servers, "heads", start_ms, arguments.rounds)
        own.manage("flush")
        size_bytes = wait_for_blocks(own.data_dir / "bucket", arguments.series * STEPS * arguments.copies)
        show("size of a sample in a block", size_bytes / (arguments.series * STEPS * arguments.copies), "B", "<= 2")
        bench_queries(report, servers, "blocks", start_ms, arguments.rounds)
    report.show()


if __name__ == "__main__":
    sys.exit(main())
