"""Queries over a month of compacted blocks on a real server: ``python -m tests.bench storage``.

Thirty days of ten services with ten pods and four profile types each, at three densities. The blocks are generated and
put into the bucket as compaction would leave them. The server, its workers and the requests are the real ones.
"""

from __future__ import annotations

import json
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path
from urllib.parse import urlencode

import numpy as np

from ingest.jit.decorators import warm_up_core
from ingest.maintenance.compaction.plan import HOURS_STAY_NS
from ingest.maintenance.compaction.rollups import RollupBuilder
from ingest.profiles.record.record import PushRecord
from ingest.profiles.stacks.columns import ProfileGroup, SampleType, Symbols
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.reader import Block, read_meta
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.files.fs import directory_bytes
from ingest.storage.head.head import Head
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.bench.size import sized
from tests.bench.synthetic import synthetic_profile
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.storage.merging import ulids

DAYS, SERVICES, PODS = sized((30, 10, 10), (30, 1, 2))
#: Profiles per series and day. A profile every 15 s would be 5 760.
DENSITIES = sized({"1x": 6, "4x": 24, "16x": 96}, {"trial": 1})
TYPES = (("process_cpu", "cpu", "nanoseconds"), ("wall", "wall", "nanoseconds"),
         ("memory", "alloc_space", "bytes"), ("mutex", "delay", "nanoseconds"))  # fmt: skip
SAMPLES, STACKS = 100, 1500
SHARE = STACKS // SAMPLES
CPU, WALL = "process_cpu:cpu:nanoseconds:cpu:nanoseconds", "wall:wall:nanoseconds:wall:nanoseconds"
TENANT = "anonymous"
REPEATS = sized(15, 1)
MIB = 1 << 20


def show(name: str, value: float, unit: str, goal: str = "") -> None:
    """Print one figure."""
    print(json.dumps({"name": name, "value": round(value, 3), "unit": unit, "goal": goal}), flush=True)


# ------------------------------------------------------------------------------------------------------------ the month


@cache
def symbols_of(service: int) -> Symbols:
    """Return a service's symbols: a third as many as a mid-sized program has."""
    return synthetic_profile(nodes=6000, locations=3000, functions=2000, strings=2000, depth=25, seed=service).symbols


def day_of(start_ns: int, per_day: int) -> Head:
    """Return the profiles of a day."""
    head = Head("01J00000000000000000000001", TENANT, "ingester-0", 0)
    times = [start_ns + at * NS_PER_DAY // per_day for at in range(per_day)]
    random = np.random.default_rng(start_ns // NS_PER_DAY)
    for service in range(SERVICES):
        stacks = np.sort(np.random.default_rng(service).choice(np.arange(1, 6000), STACKS, replace=False))
        for name, sample, unit in TYPES:
            kind = SampleType(sample, unit)
            rows = [(pod, time_ns + pod) for pod in range(PODS) for time_ns in times]
            # Each sample draws from its own range of stacks, so that no profile has a stack twice.
            picked = np.arange(0, STACKS, SHARE) + random.integers(0, SHARE, (len(rows), SAMPLES))
            nodes, values = stacks[picked].astype(np.uint32), random.integers(1, 10**8, (len(rows), 1, SAMPLES))
            # One push for all pods, because each push looks up every symbol of the service.
            groups = tuple(
                ProfileGroup(
                    (("__name__", name), ("pod", f"{service}-{pod}"), ("service_name", f"service-{service}")),
                    random.bytes(16), time_ns, 15 * 10**9, 1, (kind,), kind, nodes[row], values[row],
                    np.zeros(0, np.uint64),
                )
                for row, (pod, time_ns) in enumerate(rows)
            )  # fmt: skip
            head.append(PushRecord(TENANT, 0, symbols_of(service), groups))
    return head


class NoCatalogue:
    """Ignores roll-up registrations, because the catalogue is later rebuilt from the bucket."""

    def register(self, block: BlockMeta, prefix: str, sizes: Mapping[str, int], has_gauges: bool) -> None:
        pass


def write_day(target: Path, day: Callable[[int], Head], start_ns: int) -> None:
    """Put a day's compacted blocks into a bucket. The most recent days get hourly blocks."""
    is_late = time.time_ns() // NS_PER_DAY * NS_PER_DAY - start_ns <= HOURS_STAY_NS
    number = start_ns // NS_PER_DAY
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        identity = BlockIdentity(f"01J{number:023d}", TENANT, "ingester-0", 0)
        write_block(day(start_ns).snapshot().content(), identity, Path(folder))
        merged = compact(
            [Block.open(Path(folder, identity.ulid))],
            NS_PER_HOUR if is_late else NS_PER_DAY,
            Path(folder),
            ulids(number * 1000),
        )
        RollupBuilder(NoCatalogue(), LocalBucket(target.parent), ()).make(merged, Path(folder))
        for block in merged:
            os.rename(Path(folder, block.ulid), target / block.ulid)


def write_month(data_dir: Path, day: Callable[[int], Head], more_days: int = 0) -> int:
    """Fill a data directory's bucket with the ``DAYS`` days before today, and ``more_days`` days starting today.

    Returns the start of today in nanoseconds.
    """
    target = data_dir / "bucket" / TENANT
    target.mkdir(parents=True)
    end_ns = time.time_ns() // NS_PER_DAY * NS_PER_DAY
    with ProcessPoolExecutor(os.cpu_count()) as pool:
        list(pool.map(partial(write_day, target, day), [end_ns + NS_PER_DAY * at for at in range(-DAYS, more_days)]))
    return end_ns


def copy_last_hour(month: Path, alone: Path) -> int:
    """Copy the last hour that has profiles into another data directory's bucket. Returns the start of that hour."""
    metas = [read_meta(path.parent) for path in (month / "bucket" / TENANT).glob(f"*/{META_FILE}")]
    start_ns = max(meta.max_time_ns for meta in metas) // NS_PER_HOUR * NS_PER_HOUR
    for meta in metas:
        if meta.min_time_ns >= start_ns:
            shutil.copytree(month / "bucket" / TENANT / meta.ulid, alone / "bucket" / TENANT / meta.ulid)
    return start_ns


# -------------------------------------------------------------------------------------------------------------- queries


@contextmanager
def server(data_dir: Path) -> Iterator[Cluster]:
    """Run the server on a data directory whose catalogue is made from its bucket."""
    cluster = Cluster(data_dir, environment={**OF_ANY_TIME, "PHLARE_COMPACTION_ENABLED": "0"})
    cluster.start()
    try:
        cluster.manage("catalogue", "rebuild")
        cluster.pids("worker")
        yield cluster
    finally:
        cluster.stop()


def run_query(cluster: Cluster, path: str, start_ns: int, end_ns: int, **more: str) -> float:
    """Return the milliseconds that a request takes."""
    query = urlencode({"from": start_ns // 10**6, "until": end_ns // 10**6 - 1, **more})
    began = time.perf_counter()
    status, body, _ = cluster.request("GET", f"/api/v1/{path}?{query}", timeout_seconds=120)
    if status != 200:
        raise RuntimeError(f"{path}: {status} {body[:500]!r}")
    return (time.perf_counter() - began) * 1000


def flame_graph(cluster: Cluster, start_ns: int, end_ns: int, service: int = 0) -> float:
    """Return the milliseconds of a flame graph of one service."""
    selector = f'{{service_name="service-{service}"}}'
    return run_query(cluster, "flamegraph", start_ns, end_ns, query=selector, profile_type=CPU)


def medians(*queries: Callable[[], float]) -> list[float]:
    """Run the queries in turn; return each query's median duration after one warm-up."""
    took = [[query() for query in queries] for _ in range(REPEATS + 1)]
    return [statistics.median(one) for one in zip(*took[1:], strict=True)]


def peak_mib(cluster: Cluster) -> float:
    """Return the worker's peak memory so far."""
    (pid,) = cluster.pids("worker")
    (line,) = [one for one in Path(f"/proc/{pid}/status").read_text().splitlines() if one.startswith("VmHWM")]
    return int(line.split()[1]) / 1024


def measure(name: str, per_day: int, folder: Path) -> None:
    """Measure a month of one density, and compare its last hour with a server that stores only that hour."""
    end_ns = write_month(folder / "month", partial(day_of, per_day=per_day))
    start_ns = end_ns - DAYS * NS_PER_DAY
    hour_ns = copy_last_hour(folder / "month", folder / "hour")
    show(f"{name}: bucket", directory_bytes(folder / "month" / "bucket") / MIB, "MiB")
    with server(folder / "month") as month, server(folder / "hour") as alone:
        hour, hour_alone = medians(
            *(partial(flame_graph, one, hour_ns, hour_ns + NS_PER_HOUR) for one in (month, alone))
        )
        show(f"{name}: last hour", hour, "ms")
        show(f"{name}: last hour / with only that hour stored", hour / hour_alone, "", "<= 1.1")
        first = [flame_graph(month, start_ns, end_ns, service) for service in range(SERVICES)]
        show(f"{name}: one service, 30 days, for the first time", statistics.median(first), "ms", "<= 1000")
        again, values = medians(
            partial(flame_graph, month, start_ns, end_ns),
            partial(run_query, month, "labels/pod/values", start_ns, end_ns),
        )
        show(f"{name}: one service, 30 days, again", again, "ms", "<= 1000")
        show(f"{name}: label values", values, "ms", "<= 100")
        run_query(month, "flamegraph", start_ns, end_ns, query="{}", profile_type=WALL)
        show(f"{name}: most memory of the worker", peak_mib(month), "MiB", "<= 512")


def main() -> None:
    """Measure the densities named on the command line, or all."""
    warm_up_core()
    for name in sys.argv[1:] or DENSITIES:
        with tempfile.TemporaryDirectory() as folder:
            measure(name, DENSITIES[name], Path(folder))


if __name__ == "__main__":
    main()
