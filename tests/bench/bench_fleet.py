"""A fleet of profiled Python workers: ``make bench ARGS=fleet``, or ``ARGS="fleet --week"``.

One real worker is recorded and replayed as services of 20 workers, with two deploys that rename pods. The replay runs
as fast as the server accepts it, so compaction is planned every 30 seconds. All other settings are the defaults. Each
query is timed once, for a service that was not queried before, and totals are compared with what was sent.
"""

from __future__ import annotations

import argparse
import http.client
import json
import sqlite3
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from itertools import takewhile
from pathlib import Path
from urllib.parse import urlencode

import psutil

from ingest.profiles.calls import CPU_TIME
from ingest.storage.files.fs import directory_bytes
from tests.bench.bench_end_to_end import show
from tests.bench.fleet.recording import UPLOAD_SECONDS, Upload, load, record
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster, clean_environment, wait_for
from tests.support.cluster.memory import MIB, cluster_memory
from tests.support.cluster.prepared import prepare

_WORKERS_PER_SERVICE, _WORKERS_PER_POD = 20, 4
_CONNECTIONS = 4
_WEEK_SECONDS, _DEPLOYS_PER_WEEK = 7 * 86_400, 35

#: The Unix time in seconds, the worker and the release of one upload.
Planned = tuple[float, int, int]


def continuous(start: int, seconds: int, workers: int) -> Iterator[Planned]:
    """Every worker uploads every ten seconds. Services take turns, and arrive slightly out of order."""
    for elapsed in range(0, seconds, UPLOAD_SECONDS):
        for turn, worker in enumerate(sorted(range(workers), key=lambda one: one % _WORKERS_PER_SERVICE)):
            yield start + elapsed + 9 * turn / workers + worker % 7 / 7, worker, 3 * elapsed // seconds


def sparse_week(start: int, workers: int) -> Iterator[Planned]:
    """Every process of every release uploads once, so that the week has all its series and hours, but few rows."""
    for release in range(_DEPLOYS_PER_WEEK):
        for turn, worker in enumerate(sorted(range(workers), key=lambda one: one % _WORKERS_PER_SERVICE)):
            yield start + (release + turn / workers) * _WEEK_SECONDS / _DEPLOYS_PER_WEEK, worker, release


class Replay:
    """Pushes a fleet's uploads, and queries them."""

    def __init__(self, cluster: Cluster, uploads: Sequence[Upload], start: int, seconds: int) -> None:
        self._cluster, self._uploads = cluster, uploads
        self._range = {"from": start * 1000, "until": (start + seconds) * 1000 - 1}
        self._sent: defaultdict[str, Counter[Upload]] = defaultdict(Counter)
        self._queried = 0
        self.statuses: Counter[int] = Counter()

    def push(self, plan: Iterator[Planned]) -> None:
        lock = threading.Lock()

        def send(_: int) -> None:
            connection = http.client.HTTPConnection("127.0.0.1", self._cluster.port, timeout=120)
            while True:
                with lock:
                    if (planned := next(plan, None)) is None:
                        return connection.close()
                    body = self._body(*planned)
                time.sleep(max(0, planned[0] - time.time()))
                connection.request("POST", "/push.v1.PusherService/Push", body, {"Content-Type": "application/proto"})
                with connection.getresponse() as response, lock:
                    response.read()
                    self.statuses[response.status] += 1

        with ThreadPoolExecutor(_CONNECTIONS) as senders:
            list(senders.map(send, range(_CONNECTIONS)))

    def _body(self, seconds: float, worker: int, release: int) -> bytes:
        service, version = f"store{worker // _WORKERS_PER_SERVICE}", f"1.{release}"
        upload = self._uploads[(int(seconds) // UPLOAD_SECONDS + 7 * worker) % len(self._uploads)]
        self._sent[service][upload] += 1
        pod, process = divmod(worker, _WORKERS_PER_POD)
        labels = {"service_name": service, "pod": f"{service}-{release}-{pod}", "process": str(process)}
        return upload.body(labels | {"version": version, "release": version}, int(seconds * 1e9))

    def time_graphs(self, stage: str) -> None:
        route = self._route()
        for name, matcher in (("flame graph of a service", ""), ("flame graph of a route", f',route="{route}"')):
            service = self._next_service()
            query = {"query": f'{{service_name="{service}"{matcher}}}', "profile_type": CPU_TIME.id}
            graph = json.loads(self._timed(f"{name}, {stage}", 300, "/api/v1/flamegraph", **query))
            sent = self._sent[service].items()
            expected = sum(count * (one.cpu_ns[route] if matcher else one.cpu_ns.total()) for one, count in sent)
            show(f"{name}, {stage}: error of the total", abs(int(graph["total"]) - expected), "ns", "<= 0")
        query = {"query": f'{{service_name="{self._next_service()}"}}', "profile_type": CPU_TIME.id}
        self._timed(f"timeline by route, {stage}", 300, "/api/v1/timeline", group_by="route", **query)
        service, sides = self._next_service(), {}
        for side, version in (("left", "1.1"), ("right", "1.2")):
            sides[f"{side}_query"] = f'{{service_name="{service}",version="{version}"}}'
            sides |= {f"{side}_{name}": value for name, value in self._range.items()}
        self._timed(f"release comparison, {stage}", 1000, "/api/v1/compare", False, profile_type=CPU_TIME.id, **sides)
        self._timed(f"service page, {stage}", 1000, "/service", service=self._next_service())
        for tab in ("releases", "queries", "memory"):
            self._timed(f"service page, {tab}, {stage}", 1000, "/service", service=self._next_service(), tab=tab)
        for name, view in (("endpoint page", ""), ("endpoint page, slowest calls", "slow")):
            self._timed(f"{name}, {stage}", 1000, "/endpoint", service=self._next_service(), route=route, show=view)

    def time_tables(self, stage: str, goal_ms: int) -> None:
        service = self._next_service()
        table = self._timed(f"calls table, {stage}", goal_ms, "/api/v1/calls", query=f'{{service_name="{service}"}}')
        counted = sum(row["per_call"]["calls"] for row in json.loads(table)["handlers"])
        expected = sum(count * one.calls for one, count in self._sent[service].items())
        show(f"calls table, {stage}: error of the total", abs(counted - expected), "calls", "<= 0")
        self._timed(f"list of services, {stage}", goal_ms, "/overview")

    def _route(self) -> str:
        return next(route for route, _ in self._uploads[0].cpu_ns.most_common() if route)

    def _next_service(self) -> str:
        self._queried += 1
        whole = [name for name, sent in self._sent.items() if sent.total() == self._sent["store0"].total()]
        return whole[self._queried % len(whole)]

    def _timed(self, name: str, goal_ms: int, path: str, with_range: bool = True, **parameters: object) -> bytes:
        started = time.perf_counter()
        query = urlencode(parameters | (self._range if with_range else {}))
        status, body, _ = self._cluster.request("GET", f"{path}?{query}", timeout_seconds=120)
        assert status == 200, (path, status, body[:500])
        show(name, (time.perf_counter() - started) * 1e3, "ms", f"<= {goal_ms}")
        return body


def server_cpu_seconds(cluster: Cluster) -> Counter[str]:
    """Return the CPU time of all server processes by role, including processes that have exited."""
    root, seconds = psutil.Process(cluster.supervisor_pid), Counter()
    roles = {pid: role for role, pids in cluster.processes().items() for pid in pids}
    for one in (root, *root.children(recursive=True)):
        seconds[roles.get(one.pid, "up")] += sum(one.cpu_times()[:4])
    return seconds


def wait_for_compaction(cluster: Cluster) -> None:
    wait_for(lambda: cluster.manage("compaction", "status").startswith("0 jobs"), 1800, "compaction ends")


def show_storage(cluster: Cluster, uploads: int, replicas: int) -> None:
    """Show the bytes per upload of the compacted blocks and their roll-ups, and the share of uploads that they have."""
    with closing(sqlite3.connect(next(cluster.data_dir.glob("*.sqlite3")))) as database:
        blocks = database.execute("SELECT level, rows, ulid FROM ingest_blockrecord WHERE state = 'kept'").fetchall()
    compacted = [(rows, ulid) for level, rows, ulid in blocks if level > 1]
    if not compacted:
        stored_kb = directory_bytes(cluster.data_dir / "bucket") / replicas / uploads / 1000
        show("stored per upload before compaction", stored_kb, "kB")
    else:
        share = sum(rows for rows, _ in compacted) / sum(
            rows / (1 if level > 1 else replicas) for level, rows, _ in blocks
        )
        folders = (folder for _, ulid in compacted for folder in cluster.data_dir.glob(f"bucket/**/{ulid}"))
        stored_kb = sum(map(directory_bytes, folders)) / (share * uploads) / 1000
        show("stored per upload", stored_kb, "kB", "<= 5", f"{share:.0%} of the uploads are compacted")


def measure(cluster: Cluster, uploads: Sequence[Upload], options: argparse.Namespace) -> None:
    if options.week:
        seconds, start = _WEEK_SECONDS, int(time.time()) // 3600 * 3600 - _WEEK_SECONDS
        plan = sparse_week(start, options.workers)
    else:
        seconds = 60 * options.minutes
        start = int(time.time()) - min(seconds, 3540)  # older profiles are rejected
        plan = continuous(start, seconds, options.workers)
    replay = Replay(cluster, uploads, start, seconds)
    began, cpu_before = time.monotonic(), server_cpu_seconds(cluster)
    replay.push(plan)
    count = replay.statuses.total()
    show("rejected uploads", count - replay.statuses[200], "uploads", "<= 0", str(dict(replay.statuses)))
    wait_for_compaction(cluster)
    if not options.week:
        show(
            "workers in real time",
            UPLOAD_SECONDS * count / (time.monotonic() - began),
            "workers",
            f">= {options.workers}",
        )
        used = server_cpu_seconds(cluster) - cpu_before
        roles = ", ".join(f"{role} {seconds / count * 1e3:.2f}" for role, seconds in used.most_common())
        show("server CPU per upload", used.total() / count * 1e3, "ms", "<= 8" if options.replicas == 1 else "", roles)
        replay.time_graphs("heads and blocks")
        replay.time_tables("heads and blocks", 1000)
    cluster.manage("flush")
    cluster.manage("compaction", "run")
    wait_for_compaction(cluster)
    if options.week:
        replay.time_tables("a week", 2000)
    else:
        replay.time_graphs("blocks")
        replay.time_tables("blocks", 1000)
        show_storage(cluster, count, options.replicas)
    peaks = {role: memory.peak_rss // MIB for role, memory in cluster_memory(cluster).items()}
    show("peak memory of the largest process", max(peaks.values()), "MiB", "<= 1024", str(peaks))


def measure_deploy(cluster: Cluster, uploads: Sequence[Upload], workers: int) -> None:
    """Deploy all services now, after five minutes of history. Push in real time until each has its verdict."""
    deployed, seconds, is_done = int(time.time()), 25 * 60, threading.Event()
    replay = Replay(cluster, uploads, deployed - 300, seconds)
    plan = ((at, worker, int(at >= deployed)) for at, worker, _ in continuous(deployed - 300, seconds, workers))
    seen: set[str] = set()
    with ThreadPoolExecutor(1) as background:
        pushing = background.submit(replay.push, takewhile(lambda _: not is_done.is_set(), plan))
        while not wait([pushing], timeout=5).done:
            home = json.loads(cluster.request("GET", "/api/v1/attention")[1])
            seen.update(one["service"] for one in home["waiting"])
            if len(seen) == workers // _WORKERS_PER_SERVICE and not home["waiting"]:
                is_done.set()
        pushing.result()
    show("rejected uploads", replay.statuses.total() - replay.statuses[200], "uploads", "<= 0")
    show(f"verdicts on {len(seen)} simultaneous deploys", (time.time() - deployed) / 60, "min", "<= 15")
    show("findings about unchanged releases", sum(one["kind"] == "release" for one in home["findings"]), "", "<= 0")


def postpone_label_sets(data_dir: Path) -> None:
    data_dir.mkdir(exist_ok=True)
    prepare(data_dir, clean_environment())
    with closing(sqlite3.connect(data_dir / "phlareweb.sqlite3")) as database, database:
        database.execute("UPDATE ingest_storageformatrecord SET from_ns = ?", [2**62])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=500)
    parser.add_argument("--minutes", type=int, default=60)
    parser.add_argument("--replicas", type=int, default=1)
    parser.add_argument("--week", action="store_true", help="a week with five deploys per day, and few uploads")
    parser.add_argument("--deploy", action="store_true", help="the delay of verdicts if all services deploy at once")
    parser.add_argument("--recording", type=Path, help="a folder of uploads; it is recorded if it does not exist")
    parser.add_argument("--record-seconds", type=int, default=400)
    parser.add_argument("--phlare", type=Path, default=Path(sys.executable).with_name("phlare"), help="the profiler")
    parser.add_argument("--no-tracing", action="store_true", help="record without span and trace ids")
    parser.add_argument("--data-dir", type=Path, help="an empty folder in which the server's data is left")
    parser.add_argument("--labels-as-series", action="store_true", help="store sample labels as version 0.8 did")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        recording = options.recording or Path(scratch, "recording")
        if not recording.exists():
            record(recording, options.phlare, options.record_seconds, not options.no_tracing)
        arguments = tuple(f"--{name}={options.replicas}" for name in ("ingesters", "zones", "replication-factor"))
        environment = {"PHLARE_COMPACTION_INTERVAL_SECONDS": "30"} | (OF_ANY_TIME if options.week else {})
        folder = options.data_dir or Path(scratch, "data")
        if options.labels_as_series or options.week:  # in the replay, the week's series are all active at once
            environment["PHLARE_LIMIT_MAX_GLOBAL_SERIES_PER_TENANT"] = "0"
        if options.labels_as_series:
            postpone_label_sets(folder)
        cluster = Cluster(folder, arguments=(*arguments, "--web-workers=2"), environment=environment, loads_itself=True)
        cluster.start()
        try:
            if options.deploy:
                measure_deploy(cluster, load(recording), options.workers)
            else:
                measure(cluster, load(recording), options)
        finally:
            cluster.kill_everything()


if __name__ == "__main__":
    main()
