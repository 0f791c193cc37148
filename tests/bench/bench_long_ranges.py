"""Queries over a day and a month of compacted metrics, compared with a Prometheus that has the same samples.

``make bench ARGS="long_ranges --series 600 10000"`` needs ``prometheus`` on the path, 2 GB of disk and ten minutes. The
servers are queried in turns. Figures are printed as by ``bench versus``.
"""

from __future__ import annotations

import argparse
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from urllib.parse import urlsplit

import numpy as np

from tests.bench import month
from tests.bench.bench_end_to_end import running, show
from tests.bench.bench_metrics import AGAIN, PromqlServer, labels
from tests.bench.month import DAY_MS
from tests.bench.side_by_side import Report
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster
from tests.support.promql.prometheus_servers import storing_prometheus

DAYS = sized(30, 4)
RATES = "sum by (job) (rate(http_requests_total[5m]))"
#: Expression, days, seconds of a step, and the goal.
QUESTIONS = {
    "a day of rates": (RATES, 1, 60, "ratio <= 1.0"),
    "a month of rates": (RATES, DAYS - 1, 3600, "ratio <= 1.0"),
    "the increase of three days, at one moment": ("sum(increase(http_requests_total[3d]))", 0, 60, ""),
    "a day of one series": ('http_requests_total{pod="service-3-00013"}', 1, 60, "ratio <= 2"),
}


@contextmanager
def both(folder: Path, count: int) -> Iterator[tuple[Cluster, Sequence[PromqlServer], int]]:
    """Run both servers on a month of data and yield the month's end. Existing data in the folder is reused."""
    note = folder / "end"
    if is_new := not note.exists():
        end_ms = time.time_ns() // 10**6 // DAY_MS * DAY_MS - DAY_MS
        series = [tuple(sorted(labels(number).items())) for number in range(count)]
        days_ms = range(end_ms - DAYS * DAY_MS, end_ms, DAY_MS)
        month.write_own(folder / "rf1" / "bucket", series, days_ms)
        month.write_tsdb(folder / "data", series, days_ms)
        note.write_text(str(end_ms))
    options = ("--storage.tsdb.retention.time=1y", "--storage.tsdb.max-block-duration=1d")
    with running(1, folder, 1) as own, storing_prometheus(folder, *options) as other:
        if is_new:
            own.manage("catalogue", "rebuild")
        servers = PromqlServer(own.port, None, "/prometheus"), PromqlServer(urlsplit(other.url).port or 0, None)
        yield own, servers, int(note.read_text()) - 3_600_000


def bench(report: Report, folder: Path, count: int, rounds: int) -> None:
    """Send the same queries to both servers in turn, after one warm-up of each query."""
    with both(folder, count) as (own, servers, end_ms):
        for (again, how), (name, (query, days, step, goal)) in product(AGAIN.items(), QUESTIONS.items()):
            answers = [
                [server.ask(query, end_ms - days * DAY_MS, end_ms, step, again) for server in servers]
                for _ in range(1 + rounds)
            ]
            (first_ms, ours), (other_first_ms, theirs) = answers[0]
            if not (ours and np.isclose(ours, theirs, rtol=1e-9)):
                raise RuntimeError(f"{name}: the answers differ, {ours} and {theirs}")
            took = [statistics.median(one[index][0] for one in answers[1:]) for index in range(len(servers))]
            note = f"asked first: {first_ms:.0f} and {other_first_ms:.0f} ms"
            report.add(f"{count} series: {name}{how}", "ms", *took, goal, note)
        for role in ("web", "worker"):
            show(f"{count} series: most memory of {role}", max(map(_peak_mib, own.processes()[role])), "MiB")


def _peak_mib(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="bench long_ranges", description=__doc__)
    parser.add_argument("--series", type=int, nargs="+", default=sized([600, 10_000], [20]))
    parser.add_argument("--rounds", type=int, default=sized(2, 1), help="how often each question counts")
    parser.add_argument("--keep", type=Path, help="folder in which the samples stay for the next run")
    arguments = parser.parse_args()
    report = Report()
    with tempfile.TemporaryDirectory(prefix="phlareweb-bench-") as name:
        for count in arguments.series:
            bench(report, (arguments.keep or Path(name)) / str(count), count, arguments.rounds)
    report.show()


if __name__ == "__main__":
    sys.exit(main())
