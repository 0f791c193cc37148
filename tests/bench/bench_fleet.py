"""A fleet of profiled Python workers: ``make bench ARGS=fleet``, or ``ARGS="fleet --week"``.

One real worker is recorded and replayed as services of 20 workers, with two deploys that rename pods. The replay runs
as fast as the server accepts it, so compaction is planned every 30 seconds. All other settings are the defaults. Each
query is timed once, for a service that was not queried before, and totals are compared with what was sent.

The CPU time includes the last flush and the merges that follow an hour after the data. A second server gets a tenth of
the workers. It has only two whole services, so both servers then run the same queries for those two. The servers take
turns at pushes and at queries, because the speed of a shared machine changes within minutes.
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
from contextlib import ExitStack, closing, contextmanager
from itertools import islice, takewhile
from pathlib import Path
from statistics import fmean, median
from typing import NamedTuple
from urllib.parse import urlencode

import msgspec
import psutil

from ingest.storage.files.fs import directory_bytes
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.bench.bench_end_to_end import show
from tests.bench.fleet.recording import UPLOAD_SECONDS, Upload, load, record
from tests.bench.size import sized
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.cluster.memory import MIB, cluster_memory
from tests.support.waiting import wait_for

_WORKERS_PER_SERVICE, _WORKERS_PER_POD = sized((20, 4), (2, 1))
_CONNECTIONS = 4
_WEEK_SECONDS, _DEPLOYS_PER_WEEK = 7 * 86_400, 35

#: The Unix time in seconds, the worker and the release of one upload.
Planned = tuple[float, int, int]
#: The services that are queried in both fleets, and the queries.
_COMPARED_SERVICES = ("store0", "store1")
_COMPARED_QUERIES = (
    "flame graph of a service",
    "flame graph of a route",
    "timeline by route",
    "release comparison",
    "calls table",
)
#: Plans the compaction jobs that are due in three hours. The server's worker runs them.
_PLAN_LATER = """
import time
from ingest.jobs import compaction
compaction.OrmCompaction.now_ns = lambda _: time.time_ns() + 3 * 3600 * 10**9
compaction.plan()
"""


class Query(NamedTuple):
    path: str
    goal_ms: int
    parameters: dict[str, object]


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

    def __init__(
        self, cluster: Cluster, uploads: Sequence[Upload], start: int, seconds: int, has_distinct_code: bool = False
    ) -> None:
        self.cluster, self._uploads, self._has_distinct_code = cluster, uploads, has_distinct_code
        self._range = {"from": start * 1000, "until": (start + seconds) * 1000 - 1}
        self._sent: defaultdict[str, Counter[Upload]] = defaultdict(Counter)
        self._queried = 0
        self.statuses: Counter[int] = Counter()
        self.cpu_seconds: Counter[str] = Counter()  #: by role, without queries

    @contextmanager
    def counting_cpu(self) -> Iterator[None]:
        before = server_cpu_seconds(self.cluster)
        yield
        self.cpu_seconds += server_cpu_seconds(self.cluster) - before

    @property
    def cpu_ms_per_upload(self) -> float:
        return 1e3 * self.cpu_seconds.total() / self.statuses.total()

    def push(self, plan: Iterator[Planned]) -> None:
        lock = threading.Lock()

        def send(_: int) -> None:
            connection = http.client.HTTPConnection("127.0.0.1", self.cluster.port, timeout=120)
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
        renamed = self._renamed(service, release)
        return upload.body(labels | {"version": version, "release": version}, int(seconds * 1e9), renamed)

    def _renamed(self, service: str, release: int) -> dict[str, str]:
        """Give each service its own routes and views, and each release its own library paths."""
        number = int(service.removeprefix("store") or 0)
        renamed = {"shelves": f"shel{number:03}", "shelf_": f"sh{number:03}_", "/lib/py": f"/{number:03}{release:02}/"}
        return renamed if self._has_distinct_code else {}

    def queries(self, service: str) -> dict[str, Query]:
        selector, route, cpu = f'service_name="{service}"', self._route(), {"profile_type": CPU_TIME.id}
        for old, new in self._renamed(service, 0).items():
            route = route.replace(old, new)
        whole, page = self._range | {"query": f"{{{selector}}}"}, self._range | {"service": service}
        of_route, sides = self._range | {"query": f'{{{selector},route="{route}"}}'}, {}
        for side, version in (("left", "1.1"), ("right", "1.2")):
            sides[f"{side}_query"] = f'{{{selector},version="{version}"}}'
            sides |= {f"{side}_{name}": value for name, value in self._range.items()}
        return {
            "flame graph of a service": Query("/api/v1/flamegraph", 300, whole | cpu),
            "flame graph of a route": Query("/api/v1/flamegraph", 300, of_route | cpu),
            "timeline by route": Query("/api/v1/timeline", 300, whole | cpu | {"group_by": "route"}),
            "release comparison": Query("/api/v1/compare", 1000, sides | cpu),
            "service page": Query("/service", 1000, page),
            **{
                f"service page, {tab}": Query("/service", 1000, page | {"tab": tab})
                for tab in ("releases", "queries", "memory")
            },
            "endpoint page": Query("/endpoint", 1000, page | {"route": route}),
            "endpoint page, slowest calls": Query("/endpoint", 1000, page | {"route": route, "show": "slow"}),
            "calls table": Query("/api/v1/calls", 1000, whole),
            "list of services": Query("/overview", 1000, self._range),
        }

    def run(self, name: str, service: str, skipped_seconds: int = 0) -> tuple[float, bytes]:
        """Return the milliseconds that a query takes, and its response. Its range starts ``skipped_seconds`` late."""
        query = self.queries(service)[name]
        starts = {key: self._range["from"] + 1000 * skipped_seconds for key in query.parameters if key.endswith("from")}
        path, started = f"{query.path}?{urlencode(query.parameters | starts)}", time.perf_counter()
        status, body, _ = self.cluster.request("GET", path, timeout_seconds=120)
        assert status == 200, (path, status, body[:500])
        return (time.perf_counter() - started) * 1e3, body

    def show_queries(self, stage: str, goals_ms: dict[str, int] | None = None) -> None:
        """Time all queries, or those in ``goals_ms``, each for another service."""
        for name, goal_ms in (goals_ms or {name: one.goal_ms for name, one in self.queries("").items()}).items():
            service = self._next_service()
            took_ms, body = self.run(name, service)
            show(f"{name}, {stage}", took_ms, "ms", f"<= {goal_ms}")
            if (error := self._error(name, service, body)) is not None:
                show(f"{name}, {stage}: error of the total", abs(error), "", "<= 0")

    def _error(self, name: str, service: str, body: bytes) -> int | None:
        sent, route = self._sent[service].items(), self._route()
        match name:
            case "flame graph of a service":
                return int(json.loads(body)["total"]) - sum(count * one.cpu_ns.total() for one, count in sent)
            case "flame graph of a route":
                return int(json.loads(body)["total"]) - sum(count * one.cpu_ns[route] for one, count in sent)
            case "calls table":
                counted = sum(row["per_call"]["calls"] for row in json.loads(body)["handlers"])
                return counted - sum(count * one.calls for one, count in sent)
        return None

    def _route(self) -> str:
        return next(route for route, _ in self._uploads[0].cpu_ns.most_common() if route)

    def _next_service(self) -> str:
        self._queried += 1
        whole = [name for name, sent in self._sent.items() if sent.total() == self._sent["store0"].total()]
        whole = [name for name in whole if name not in _COMPARED_SERVICES] or whole
        return whole[self._queried % len(whole)]


def show_growth(small: Replay, large: Replay, stage: str) -> None:
    """Show how much longer the same queries take in the larger fleet."""
    for name in small.queries(""):  # as many earlier queries as the other server has had
        small.run(name, "store2")
    for name in _COMPARED_QUERIES:
        first, *later = (
            [[fleet.run(name, service, skipped)[0] for fleet in (small, large)] for service in _COMPARED_SERVICES]
            for skipped in range(0, 60, UPLOAD_SECONDS)
        )
        few_ms, many_ms = map(fmean, zip(*first, strict=True))
        title = f"{name}, {stage}: relative to a tenth of the workers"
        show(f"{title}, first requests", many_ms / few_ms, "x", "<= 1.3", f"{many_ms:.0f} and {few_ms:.0f} ms")
        show(f"{title}, other ranges", median(many / few for pairs in later for few, many in pairs), "x", "<= 1.3")


def server_cpu_seconds(cluster: Cluster) -> Counter[str]:
    """Return the CPU time of all server processes by role, including processes that have exited."""
    root, seconds = psutil.Process(cluster.supervisor_pid), Counter()
    roles = {pid: role for role, pids in cluster.processes().items() for pid in pids}
    for one in (root, *root.children(recursive=True)):
        seconds[roles.get(one.pid, "up")] += sum(one.cpu_times()[:4])
    return seconds


def wait_for_compaction(cluster: Cluster) -> None:
    wait_for(lambda: cluster.manage("compaction", "status").startswith("0 jobs"), "compaction ends", 1800)


def compact_all(cluster: Cluster) -> None:
    """Flush the heads, and run the compaction jobs that would run in the next hours."""
    cluster.manage("flush")
    wait_for_compaction(cluster)
    while True:
        before = kept_blocks(cluster)
        cluster.manage("shell", "--command", _PLAN_LATER)
        wait_for_compaction(cluster)
        if kept_blocks(cluster) == before:
            return


def kept_blocks(cluster: Cluster) -> set[str]:
    """Return the ids of the visible blocks."""
    with closing(sqlite3.connect(next(cluster.data_dir.glob("*.sqlite3")))) as database:
        return {ulid for (ulid,) in database.execute("SELECT ulid FROM ingest_blockrecord WHERE state = 'kept'")}


def check_durations_ms(cluster: Cluster) -> Counter[str]:
    """Return how long the latest run of each check took, for all services together."""
    took_ms = Counter[str]()
    with closing(sqlite3.connect(next(cluster.data_dir.glob("*.sqlite3")))) as database:
        for name, document in database.execute("SELECT name, document FROM ingest_checkrecord WHERE tenant != ''"):
            took_ms[name] += msgspec.msgpack.decode(document).get("took_ms", 0)
    return took_ms


def show_checks(cluster: Cluster) -> None:
    for name, total_ms in check_durations_ms(cluster).most_common():
        show(f"the latest run of the check {name}", total_ms, "ms")


def pushed(
    fleets: Sequence[tuple[Cluster, int]], uploads: Sequence[Upload], minutes: int, has_distinct_code: bool
) -> list[Replay]:
    """Push the last minutes of fleets with these numbers of workers. They take turns, one minute of data at a time."""
    start, began = int(time.time()) - min(60 * minutes, 3540), time.monotonic()  # older profiles are rejected
    replays = {Replay(cluster, uploads, start, 60 * minutes, has_distinct_code): workers for cluster, workers in fleets}
    plans = {replay: continuous(start, 60 * minutes, workers) for replay, workers in replays.items()}
    with ExitStack() as counters:
        for replay in replays:
            counters.enter_context(replay.counting_cpu())
        for _ in range(minutes):
            for replay, workers in replays.items():
                replay.push(islice(plans[replay], workers * 60 // UPLOAD_SECONDS))
        for replay in replays:
            wait_for_compaction(replay.cluster)
    statuses = sum((replay.statuses for replay in replays), Counter())
    show("rejected uploads", statuses.total() - statuses[200], "", "<= 0", str(dict(statuses)))
    capacity = UPLOAD_SECONDS * statuses.total() / (time.monotonic() - began)
    show("capacity in real time", capacity, "workers", f">= {sum(replays.values())}")
    return list(replays)


def measure(fleet: Replay, small: Replay | None = None, *, replicas: int) -> None:
    fleet.show_queries("heads and blocks")
    if small:
        show_growth(small, fleet, "heads and blocks")
    for one in filter(None, (small, fleet)):
        with one.counting_cpu():
            compact_all(one.cluster)
    fleet.show_queries("blocks")
    show_checks(fleet.cluster)
    count = fleet.statuses.total()
    roles = ", ".join(f"{role} {seconds / count * 1e3:.2f}" for role, seconds in fleet.cpu_seconds.most_common())
    show("server CPU per upload", fleet.cpu_ms_per_upload, "ms", "<= 8" if replicas == 1 else "", roles)
    if small:
        show_growth(small, fleet, "blocks")
        growth = fleet.cpu_ms_per_upload / small.cpu_ms_per_upload
        show("server CPU per upload: relative to a tenth of the workers", growth, "x", "<= 1.3")
    folders = (one for ulid in kept_blocks(fleet.cluster) for one in fleet.cluster.data_dir.glob(f"bucket/**/{ulid}"))
    show("stored per upload", sum(map(directory_bytes, folders)) / count / 1000, "kB", "<= 5")


def measure_week(cluster: Cluster, uploads: Sequence[Upload], workers: int) -> None:
    start = int(time.time()) // 3600 * 3600 - _WEEK_SECONDS
    replay = Replay(cluster, uploads, start, _WEEK_SECONDS)
    replay.push(sparse_week(start, workers))
    show("rejected uploads", replay.statuses.total() - replay.statuses[200], "uploads", "<= 0")
    compact_all(cluster)
    replay.show_queries("a week", dict.fromkeys(("calls table", "list of services"), 2000))


def measure_deploy(cluster: Cluster, uploads: Sequence[Upload], workers: int) -> None:
    """Deploy all services now, after five minutes of history. Push in real time until each has its verdict."""
    deployed, seconds, is_done = int(time.time()), 25 * 60, threading.Event()
    replay = Replay(cluster, uploads, deployed - 300, seconds)
    plan = ((at, worker, int(at >= deployed)) for at, worker, _ in continuous(deployed - 300, seconds, workers))
    seen: set[str] = set()
    replay.push(islice(plan, workers * 300 // UPLOAD_SECONDS))
    history = replay.statuses.total()
    with replay.counting_cpu(), ThreadPoolExecutor(1) as background:
        pushing = background.submit(replay.push, takewhile(lambda _: not is_done.is_set(), plan))
        while not wait([pushing], timeout=5).done:
            home = json.loads(cluster.request("GET", "/api/v1/attention")[1])
            seen.update(one["service"] for one in home["waiting"])
            if len(seen) == workers // _WORKERS_PER_SERVICE and not home["waiting"]:
                is_done.set()
        pushing.result()
    show("rejected uploads", replay.statuses.total() - replay.statuses[200], "uploads", "<= 0")
    show(f"verdicts on {len(seen)} simultaneous deploys", (time.time() - deployed) / 60, "min", "<= 15")
    cpu_ms = 1e3 * replay.cpu_seconds.total() / (replay.statuses.total() - history)
    show("server CPU per upload in real time, with the verdicts", cpu_ms, "ms", "")
    show("findings about unchanged releases", sum(one["kind"] == "release" for one in home["findings"]), "", "<= 0")


@contextmanager
def running(folder: Path, options: argparse.Namespace) -> Iterator[Cluster]:
    arguments = tuple(f"--{name}={options.replicas}" for name in ("ingesters", "zones", "replication-factor"))
    environment = {"PHLARE_COMPACTION_INTERVAL_SECONDS": "30"} | (OF_ANY_TIME if options.week else {})
    if options.week:  # in the replay, the week's series are all active at once
        environment["PHLARE_LIMIT_MAX_GLOBAL_SERIES_PER_TENANT"] = "0"
    cluster = Cluster(folder, arguments=(*arguments, "--web-workers=2"), environment=environment, loads_itself=True)
    cluster.start()
    try:
        yield cluster
    finally:
        cluster.kill_everything()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=sized(500, 50))
    parser.add_argument("--minutes", type=int, default=sized(60, 1))
    parser.add_argument("--replicas", type=int, default=1)
    parser.add_argument("--alone", action="store_true", help="without the second server")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--distinct-code", action="store_true", help="services and releases share no stacks")
    kind.add_argument("--week", action="store_true", help="a week with five deploys per day, and few uploads")
    kind.add_argument("--deploy", action="store_true", help="the delay of verdicts if all services deploy at once")
    parser.add_argument("--recording", type=Path, help="a folder of uploads; it is recorded if it does not exist")
    parser.add_argument("--record-seconds", type=int, default=sized(400, 12))
    parser.add_argument("--phlare", type=Path, default=Path(sys.executable).with_name("phlare"), help="the profiler")
    parser.add_argument("--no-tracing", action="store_true", help="record without span and trace ids")
    parser.add_argument("--data-dir", type=Path, help="an empty folder in which the server's data is left")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as servers:
        recording = options.recording or Path(scratch, "recording")
        if not recording.exists():
            record(recording, options.phlare, options.record_seconds, not options.no_tracing)
        uploads = load(recording)
        cluster = servers.enter_context(running(options.data_dir or Path(scratch, "data"), options))
        if options.deploy:
            measure_deploy(cluster, uploads, options.workers)
        elif options.week:
            measure_week(cluster, uploads, options.workers)
        else:
            fleets = [(cluster, options.workers)]
            if not options.alone:
                fleets.append((servers.enter_context(running(Path(scratch, "small"), options)), options.workers // 10))
            measure(*pushed(fleets, uploads, options.minutes, options.distinct_code), replicas=options.replicas)
        peaks = {role: memory.peak_rss // MIB for role, memory in cluster_memory(cluster).items()}
        show("peak memory of the largest process", max(peaks.values()), "MiB", "<= 1024", str(peaks))


if __name__ == "__main__":
    main()
