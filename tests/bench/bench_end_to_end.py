"""The write path on a real cluster, and an ingester's storage: ``python -m tests.bench.bench_end_to_end``.

One JSON line per figure. Clusters are started with ``phlareweb up``. The load generator shares their CPUs, as any
client on the same machine would, so pushes per second depend on this machine, and CPU per push is the most portable
figure.
"""

from __future__ import annotations

import argparse
import gzip
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import psutil

from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import PreparedProfile, prepare_profile
from ingest.profiles.record.record import encode_record
from ingest.storage.files.fs import directory_bytes
from phlareweb.common.proto import profile_pb2
from tests.bench.load import labels, recorded_profile
from tests.bench.pprof_pushes import read_pprof, resampled_pprof_bytes
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.kernels import warm_up_all

#: CPU a pushed profile may cost, in milliseconds: in all web processes together, and in each ingester.
DISTRIBUTOR_GOAL, INGESTER_GOAL = "<= 0.8", "<= 0.35"
MAX_REQUESTS_PER_SECOND = 2500
SIZE_PROFILES, REPLAY_PROFILES = sized((200, 2000), (10, 20))
STEP_NS = 10_000_000_000


@dataclass(frozen=True)
class Load:
    """The results of one run of the load generator."""

    rate: float  #: acknowledged pushes per second
    p50_ms: float
    p99_ms: float
    errors: int
    cpu_ms: dict[str, float]  #: role -> CPU milliseconds per push
    switches: dict[str, float]  #: role -> context switches per push


def show(name: str, value: float, unit: str, goal: str = "", note: str = "") -> None:
    """Print one figure."""
    figure = {"name": name, "value": round(value, 3), "unit": unit, "goal": goal}
    print(json.dumps(figure | ({"note": note} if note else {})), flush=True)


# ------------------------------------------------------------------------------------------------------ the write path


@contextmanager
def running(replication_factor: int, folder: Path, web_workers: int) -> Iterator[Cluster]:
    """Run a cluster with one ingester and one zone per replica. It is always stopped at the end."""
    count = replication_factor
    arguments = (f"--ingesters={count}", f"--zones={count}", f"--replication-factor={count}")
    arguments += (f"--web-workers={web_workers}",)
    cluster = Cluster(folder / f"rf{count}", arguments=arguments, environment={"PHLARE_LOG_LEVEL": "warning"})
    try:
        cluster.start()
        yield cluster
        cluster.stop()
    finally:
        cluster.kill_everything()


def cpu_seconds(roles: dict[str, list[int]]) -> dict[str, float]:
    """Return the CPU seconds used so far by the processes of each role."""
    used = dict.fromkeys(roles, 0.0)
    for role, pids in roles.items():
        for pid in pids:
            with suppress(psutil.NoSuchProcess):  # a helper process of the server's start
                used[role] += sum(psutil.Process(pid).cpu_times()[:2])
    return used


def context_switches(pids: Sequence[int]) -> dict[str, int]:
    """Return the context switches so far of each thread of these processes, by thread id."""
    counts = {}
    for thread in [path for pid in pids for path in Path("/proc").glob(f"{pid}/task/*")]:
        with suppress(OSError):  # it may have ended
            status = (thread / "status").read_text()
            counts[thread.name] = sum(int(one.split()[1]) for one in status.splitlines() if "ctxt_switches" in one)
    return counts


def push(
    port: int, roles: dict[str, list[int]], connections: int, seconds: float, a_second: float = 0.0, profile: str = "go"
) -> Load:
    """Push for the given connections and duration, at rate ``a_second`` or else at full speed. ``roles`` are the
    server's processes.
    """
    requests = round((seconds + 1.5) * (a_second or MAX_REQUESTS_PER_SECOND))
    command = [sys.executable, "-m", "tests.bench.load", f"--port={port}", f"--connections={connections}"]
    command += [f"--seconds={seconds}", f"--requests={requests}", f"--a-second={a_second}", f"--profile={profile}"]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as load:
        assert load.stdin is not None
        assert load.stdout is not None
        assert load.stdout.readline() == "ready\n"
        load.stdin.write("go\n")
        load.stdin.flush()
        assert load.stdout.readline() == "measuring\n"
        before, switches = cpu_seconds(roles), {role: context_switches(pids) for role, pids in roles.items()}
        found = json.loads(load.stdout.readline())
        after, switched = cpu_seconds(roles), {role: context_switches(pids) for role, pids in roles.items()}
    latencies = np.array(found["latencies"]) * 1e3
    stored = found["statuses"].get("200", 0)
    pushes = max(1, len(latencies))
    cpu_ms = {role: (after[role] - before[role]) * 1e3 / pushes for role in roles}
    switches_a_push = {
        role: sum(count - switches[role].get(thread, 0) for thread, count in switched[role].items()) / pushes
        for role in roles
    }
    p50, p99 = np.quantile(latencies, (0.5, 0.99))
    return Load(stored / found["seconds"], float(p50), float(p99), len(latencies) - stored, cpu_ms, switches_a_push)


def bench_pushes(folder: Path, seconds: float, web_workers: int) -> None:
    """Push to a cluster without replication and to one with it, over few and over many connections."""
    for replication_factor in (1, 3):
        with running(replication_factor, folder, web_workers) as cluster:
            push(
                cluster.port, cluster.processes(), 16, 1.0
            )  # the first pushes of a cluster open its connections and heads
            for connections in (16, 64):
                found = push(cluster.port, cluster.processes(), connections, seconds)
                _show_load(f"RF {replication_factor}, {connections} connections", found)


def _show_load(name: str, found: Load) -> None:
    note = f"{found.errors} pushes were not stored" if found.errors else ""
    show(f"{name}: pushes", found.rate, "1/s", note=note)
    show(f"{name}: latency, median", found.p50_ms, "ms")
    show(f"{name}: latency, 99th percentile", found.p99_ms, "ms")
    show(f"{name}: CPU of the distributor a push", found.cpu_ms["web"], "ms", DISTRIBUTOR_GOAL)
    ingesters = [used for role, used in found.cpu_ms.items() if role.startswith("ingester")]
    show(f"{name}: CPU of an ingester a push", sum(ingesters) / len(ingesters), "ms", INGESTER_GOAL)
    show(f"{name}: CPU of Redis a push", found.cpu_ms["redis"], "ms")
    show(f"{name}: context switches", sum(found.switches.values()), "a push")


# -------------------------------------------------------------------------------------------------------------- storage


def resampled_records(count: int) -> tuple[list[bytes], int]:
    """Return push records of one service, and the total size of their gzip bodies.

    Each sample's count is redrawn from a Poisson distribution around the recorded count, because identical profiles
    would compress unrealistically well.
    """
    recorded = read_pprof(recorded_profile())
    counts, nanoseconds = recorded.sample_values
    unit = nanoseconds.max() // max(counts.max(), 1)
    random = np.random.default_rng(1)
    records, received = [], 0
    series = tuple(sorted(labels(0)))
    limits = Limits(reject_older_than_ns=0, reject_newer_than_ns=0)
    for number in range(count):
        drawn = np.outer((1, unit), random.poisson(counts)).astype(np.int64)
        body = gzip.compress(resampled_pprof_bytes(recorded, drawn) + _time(number * STEP_NS), 1)
        received += len(body)
        prepared = prepare_profile(body, "bench", series, limits, time.time_ns())
        assert isinstance(prepared, PreparedProfile), prepared
        records.append(encode_record("bench", number, prepared.symbols, prepared.groups))
    return records, received


def _time(nanoseconds: int) -> bytes:
    """Return a protobuf fragment that sets the time of the profile it is appended to."""
    encoded: bytes = profile_pb2.Profile(time_nanos=1 + nanoseconds).SerializeToString()
    return encoded


def opened_store(directory: Path) -> tuple[IngesterStore, float, Any]:
    """Return an open store, the seconds that opening it took, and the result of ``open``."""
    directory.mkdir(parents=True, exist_ok=True)
    config = StoreConfig("bench", directory, 1 << 30, 4 << 30, 1 << 62, 64 << 20, 1 << 62, 0)
    numbers = iter(range(1 << 20))
    store = IngesterStore(
        config,
        time.time_ns,
        lambda: f"01J{next(numbers):023d}",
        1,
        lambda tenant: 0,
        is_uploaded=lambda ulid: False,
        on_samples=lambda earliest_ms: None,
    )
    started = time.perf_counter()
    opened = store.open()
    return store, time.perf_counter() - started, opened


def bench_sizes(folder: Path, records: Sequence[bytes], received: int) -> None:
    """Compare stored bytes with received bytes."""
    store, _, _ = opened_store(folder / "sizes")
    store.commit(list(records))
    count, status = len(records), store.status()
    assert status.head_profiles == count, "some profiles are equal"
    show("one service: gzip pprof received a profile", received / count, "bytes")
    show("one service: log bytes a profile", status.wal_bytes / count, "bytes")
    show("one service: head bytes a profile", status.head_bytes / count, "bytes")
    store.seal_all("bench")
    store.write_blocks()
    size = directory_bytes(folder / "sizes" / "blocks")
    show("one service: block bytes a profile", size / count, "bytes")
    show("one service: received bytes per block byte", received / size, "times", ">= 5")
    store.close()


def bench_replay(folder: Path, records: Sequence[bytes]) -> None:
    """Measure the WAL replay when a store is reopened."""
    store, _, _ = opened_store(folder / "replay")
    for start in range(0, len(records), 50):
        store.commit(records[start : start + 50])
    store.close()
    best = float("inf")
    for _ in range(3):
        store, seconds, opened = opened_store(folder / "replay")
        assert opened.wal.replayed.records == len(records)
        store.close()
        best = min(best, seconds)
    show("replay of an ingester's log", len(records) / best, "profiles/s")
    show("replay of an ingester's log, bytes of the log", opened.wal.log.payload_bytes / best / 1e6, "MB/s")


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=sized(6.0, 0.3), help="length of each measurement under load")
    parser.add_argument("--web-workers", type=int, default=1)
    parser.add_argument("--only", choices=("pushes", "kept"))
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="phlareweb-bench-") as name:
        folder = Path(name)
        if arguments.only != "kept":
            bench_pushes(folder, arguments.seconds, arguments.web_workers)
        if arguments.only != "pushes":
            warm_up_all()
            records, received = resampled_records(REPLAY_PROFILES)
            bench_sizes(folder, records[:SIZE_PROFILES], received * SIZE_PROFILES // REPLAY_PROFILES)
            bench_replay(folder, records)


if __name__ == "__main__":
    main()
