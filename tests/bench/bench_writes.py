"""The cost of the write path with three replicas: ``make bench ARGS="writes --beside CHECKOUT"``.

Both servers get the same pushes in interleaved rounds, after one round of warm-up. Each figure is a median.
"""

from __future__ import annotations

import itertools
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from tests.bench import hour, load
from tests.bench.bench_end_to_end import show
from tests.bench.bench_fleet import server_cpu_seconds
from tests.bench.checkouts import argument_parser, checkouts, recorded_uploads, running
from tests.bench.fleet.recording import fleet_requests
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.slow_ingesters import SlowIngesters

_ROUNDS = sized(7, 1)


def compare(
    name: str,
    clusters: Mapping[str, Cluster],
    requests: Iterator[bytes],
    connections: int,
    count: int,
    kind: str = "push",
) -> None:
    """Send ``count`` requests per round to each server. ``kind`` names them in the figures."""
    cpu_ms, rates = defaultdict(list), defaultdict(list)
    for number in range(1 + _ROUNDS):
        batch = list(itertools.islice(requests, sized(count, 10)))
        for checkout, cluster in sorted(clusters.items(), reverse=number % 2 == 1):
            before, started = server_cpu_seconds(cluster).total(), time.perf_counter()
            statuses = load.run(cluster.port, connections, batch, 0, 600, lambda: None)["statuses"]
            if number:
                assert statuses.keys() <= {200}, statuses
                rates[checkout].append(len(batch) / (time.perf_counter() - started))
                cpu_ms[checkout].append(1e3 * (server_cpu_seconds(cluster).total() - before) / len(batch))
    for figure, unit, values in ((f"CPU per {kind}", "ms", cpu_ms), ("rate", "1/s", rates)):
        for checkout in clusters:
            show(f"{name}: {figure}, {checkout}", median(values[checkout]), unit)
        if len(clusters) > 1:
            ratios = [ours / other for ours, other in zip(*map(values.get, clusters), strict=True)]
            show(f"{name}: {figure}, ratio", median(ratios), "x", note=f"{min(ratios):.2f} to {max(ratios):.2f}")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--files", type=Path, nargs="+", default=[], help="pprof files to push: Go, Java, then any")
    options = parser.parse_args()
    go_profile = load.requests(load.PROFILES["go"], time.time_ns())
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as servers:

        def start(web_workers: int, **environment: str) -> dict[str, Cluster]:
            servers.close()
            return {
                name: servers.enter_context(
                    running(path, Path(scratch, f"{name}{web_workers}"), web_workers, **environment)
                )
                for name, path in checkouts(options).items()
            }

        uploads = recorded_uploads(options, Path(scratch))
        clusters = start(sized(2, 1))
        compare("a Go profile, one connection", clusters, go_profile, 1, 60)
        compare("a Go profile, 16 connections", clusters, go_profile, 16, 400)
        mixed = hour.pushes(600 * (1 + _ROUNDS), time.time_ns() // 10**6 - 60_000, 60_000, options.files)
        compare("mixed profiles, 128 connections", clusters, (push.request for push in mixed), 128, 600)
        compare("a fleet, 24 connections", clusters, fleet_requests(uploads, 60), 24, 180)
        slow = SlowIngesters(Path(scratch, "slow"))
        clusters = start(sized(8, 2), **slow.environment)
        slow.delay("disk", 0.01, "ingester-0", "ingester-1", "ingester-2")
        compare("an fsync of 10 ms, eight web processes, 128 connections", clusters, go_profile, 128, 800)


if __name__ == "__main__":
    main()
