"""Compares phlareweb with empty Pyroscope-compatible servers that already run on this machine:
``make bench ARGS="versus http://127.0.0.1:4100 http://127.0.0.1:4200"``.

All servers get the same pushes and queries in interleaved rounds, so that other load on the machine affects them alike.
Each figure is a median, and its ratio is to the best of the other servers. A Markdown table at the end repeats them.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import re
import selectors
import statistics
import sys
import tempfile
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil
from google.protobuf.json_format import ParseDict

from ingest.api.proto import querier_pb2
from ingest.storage.files.fs import directory_bytes
from phlareweb.common.proto import profile_pb2
from tests.bench import hour
from tests.bench.bench_end_to_end import Load, cpu_seconds, push, running, show
from tests.bench.load import PROFILES, Connection
from tests.bench.side_by_side import Server, formatted
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

#: The time span of the profiles. It ends before now, because servers reject profiles from the future.
_LENGTH_MS = 50 * 60_000
#: The length of a query's range, which starts later in each round, so that no results cache can serve it. It is a
#: multiple of the timeline step, because servers differ in whether they return an incomplete last step.
_RANGE_MS = _LENGTH_MS - 60_000
#: Pyroscope 2 acknowledges pushes only twice per second, so it needs many connections to be filled quickly.
_FILL_CONNECTIONS = 256
#: Filling a server fails if it needs more than this many retries per push on average.
_MAX_RETRIES = 3
#: Latency without overload is measured at this share of the slowest compared server's highest rate.
_CALM = 0.7
#: How long another server gets to compact its last segments.
_COMPACTION_SECONDS = 90


@dataclass(frozen=True, kw_only=True)
class ProfileServer(Server):
    """A server that implements Pyroscope's API."""

    name: str
    data_dir: Path | None = None  #: the folder of its blocks, if known
    replicas: int = 1
    cluster: Cluster | None = field(default=None, compare=False)  #: set for phlareweb

    def processes(self) -> dict[str, list[int]]:
        """Return all process ids under ``all``. Those of phlareweb are also listed by role."""
        return super().processes() | (self.cluster.processes() if self.cluster else {})

    def call(self, procedure: str, body: bytes, codec: str = "json") -> tuple[float, int, bytes]:
        """Call a procedure. Return the milliseconds until the whole response arrived, its status and its body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        try:
            connection.connect()
            started = time.perf_counter()
            connection.request("POST", f"/{procedure}", body, {"Content-Type": f"application/{codec}"})
            response = connection.getresponse()
            content = response.read()
            return (time.perf_counter() - started) * 1e3, response.status, content
        finally:
            connection.close()


@dataclass(frozen=True)
class BenchQuery:
    """A query, and the highest acceptable ratio of its latency."""

    name: str
    method: str
    arguments: dict[str, Any]
    goal: float | None = None

    def send(self, server: ProfileServer, start_ms: int, end_ms: int) -> tuple[float, int]:
        """Return the latency in milliseconds, and the result's total or, for a list, its length.

        The codec is that of the usual client: JSON for pages, protobuf for tools that read pprof.
        """
        arguments = {"start": start_ms, "end": end_ms, **self.arguments}
        if "labelSelector" in arguments:
            arguments["profileTypeID"] = hour.CPU_TYPE
        body, codec = json.dumps(arguments).encode(), "json"
        if self.method == "SelectMergeProfile":
            body, codec = ParseDict(arguments, querier_pb2.SelectMergeProfileRequest()).SerializeToString(), "proto"
        took_ms, status, content = server.call(f"querier.v1.QuerierService/{self.method}", body, codec)
        if status != 200:
            raise RuntimeError(f"{server.name} responded to {self.method} with {status}: {content[:500]!r}")
        return took_ms, self._total(content)

    def sent_total(self, sent: Sequence[hour.Push], start_ms: int, end_ms: int) -> dict[str, int]:
        """Return the CPU time that was sent, under the key ``sent``, if the query sums exactly this range."""
        if not self.method.startswith("SelectMerge"):
            return {}
        wanted = set(re.findall(r'(\w+)="([^"]*)"', self.arguments["labelSelector"]))
        selected = (push for push in sent if start_ms <= push.time_ms <= end_ms and wanted <= push.labels.items())
        return {"sent": sum(push.cpu_ns for push in selected)}

    def _total(self, content: bytes) -> int:
        if self.method == "SelectMergeProfile":
            return sum(sample.value[0] for sample in profile_pb2.Profile.FromString(content).sample)
        result = json.loads(content)
        match self.method:
            case "SelectMergeStacktraces":
                return int(result.get("flamegraph", {}).get("total", 0))
            case "SelectSeries":
                points = (point for one in result.get("series", ()) for point in one["points"])
                return sum(round(point.get("value", 0)) for point in points)
            case _:
                return len(result.get("names") or result.get("labelsSet", ()))


_JAVA, _GO = '{service_name="billing"}', '{service_name="catalog"}'
_ALL_SERVICES = BenchQuery("flame graph of all services", "SelectMergeStacktraces", {"labelSelector": "{}"}, 0.5)
QUERIES = (
    BenchQuery("flame graph of a Java service", "SelectMergeStacktraces", {"labelSelector": _JAVA}, 0.7),
    BenchQuery("flame graph of a Go service", "SelectMergeStacktraces", {"labelSelector": _GO}, 0.7),
    BenchQuery("flame graph of a pod", "SelectMergeStacktraces",
               {"labelSelector": f'{{pod="{hour.pod_name("billing", 3)}"}}'}, 0.7),
    BenchQuery("timeline by pod", "SelectSeries", {"labelSelector": _JAVA, "step": 15, "groupBy": ["pod"]}, 0.8),
    BenchQuery("timeline by service", "SelectSeries", {"labelSelector": "{}", "step": 15, "groupBy": ["service_name"]}),
    BenchQuery("label values", "LabelValues", {"name": "pod"}, 1.0),
    BenchQuery("series", "Series", {"labelNames": ["service_name", "__profile_type__"]}, 1.0),
    _ALL_SERVICES,
    BenchQuery("pprof of all services", "SelectMergeProfile", {"labelSelector": "{}"}, 0.5),
)  # fmt: skip


class RatioTable:
    """Prints figures as they are measured, and all of them as a table."""

    def __init__(self, servers: Sequence[ProfileServer]) -> None:
        self._servers = servers
        self._rows: list[list[str]] = []

    def add(
        self,
        name: str,
        unit: str,
        rounds: Mapping[ProfileServer, Sequence[float]],
        goals: Mapping[int, str] | None = None,
        best: Callable[[list[float]], float] = min,
    ) -> None:
        """Print the median of each server's rounds, and phlareweb's ratios to the ``best`` other server.

        ``goals`` has the goal of the ratio by number of replicas. Does nothing if no other server was measured.
        """
        medians = {server: statistics.median(values) for server, values in rounds.items()}
        others = [value for server, value in medians.items() if server.cluster is None]
        if not others:
            return
        ratios = {server: value / best(others) for server, value in medians.items() if server.cluster}
        for server, ratio in ratios.items():
            goal = (goals or {}).get(server.replicas)
            figure = {"name": f"{name}, {server.name}", "value": round(medians[server], 2), "unit": unit}
            figure |= {"other": round(best(others), 2), "ratio_to": round(ratio, 2)}
            print(json.dumps(figure | {"goal": f"ratio {goal}" if goal else ""}), flush=True)
        values = [formatted(medians[server]) if server in medians else "" for server in self._servers]
        self._rows.append([f"{name}, {unit}", *values, *(f"{ratio:.2f}" for ratio in ratios.values())])

    def show(self) -> None:
        """Print the table."""
        columns = [one.name for one in self._servers] + [f"ratio, {one.name}" for one in self._servers if one.cluster]
        print()
        for row in (["", *columns], ["---", *["---:"] * len(columns)], *self._rows):
            print(f"| {' | '.join(row)} |")


def in_turns(servers: Sequence[ProfileServer], round_number: int) -> Iterator[ProfileServer]:
    """Yield the servers in a different order each round, because a server's background work slows the next one."""
    orders = list(itertools.permutations(servers))
    yield from orders[round_number * 7 % len(orders)]


def fill(table: RatioTable, servers: Sequence[ProfileServer], sent: Sequence[hour.Push], rounds: int) -> None:
    """Push the same profiles to all servers, and print what that costs."""
    profiles, pushes = len(sent), (push.request for push in sent)
    before = {server: cpu_seconds(server.processes()) for server in servers}
    rates: dict[ProfileServer, list[float]] = {server: [] for server in servers}
    for number in range(rounds):
        batch = list(itertools.islice(pushes, -(-profiles // rounds)))
        for server in in_turns(servers, number):
            started = time.perf_counter()
            _push_all(server, batch)
            rates[server].append(len(batch) / (time.perf_counter() - started))
            if number == 0 and server.cluster:  # no head is full yet, so the WAL is complete
                wal_bytes = sum(map(directory_bytes, server.cluster.data_dir.glob("ingesters/*/w[ab]l")))
                show(f"recordings: WAL per replica, {server.name}", wal_bytes / server.replicas / len(batch), "B/push")
        if number == 0:
            show("recordings: request", sum(map(len, batch)) / len(batch), "B/push")
    cpu_ms = {
        server: {
            role: (seconds - before[server].get(role, 0)) * 1e3 / profiles
            for role, seconds in cpu_seconds(server.processes()).items()
        }
        for server in servers
    }
    table.add("recordings: pushes", "1/s", rates, best=max)
    table.add("recordings: CPU per push", "ms", {server: [used["all"]] for server, used in cpu_ms.items() if used})
    for server in servers:
        for role in sorted(cpu_ms[server].keys() - {"all"}):
            show(f"recordings: CPU of {role}, {server.name}", cpu_ms[server][role], "ms/push")


def _push_all(server: ProfileServer, pushes: Sequence[bytes]) -> None:
    """Store every push, retrying rejected ones as an agent would. Raises RuntimeError after too many rejections."""
    waiting = deque(pushes)
    sent: dict[Connection, bytes] = {}
    rejected: Counter[int] = Counter()
    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        idle = [Connection(server.port) for _ in range(_FILL_CONNECTIONS)]
        for connection in idle:
            selector.register(stack.enter_context(connection.socket), selectors.EVENT_READ, connection)
        while waiting or sent:
            while waiting and idle:
                connection = idle.pop()
                sent[connection] = waiting.popleft()
                connection.send(sent[connection])
            for key, _ in selector.select():
                if status := key.data.receive():
                    idle.append(key.data)
                    request = sent.pop(key.data)
                    if status != 200:
                        rejected[status] += 1
                        waiting.append(request)
            if rejected.total() > _MAX_RETRIES * len(pushes):
                raise RuntimeError(f"{server.name} rejects pushes; raise its limits. By status: {dict(rejected)}")
    if rejected:
        show(f"recordings: retried, {server.name}", rejected.total(), "pushes", "<= 0", f"by status: {dict(rejected)}")


def bench_queries(
    table: RatioTable, servers: Sequence[ProfileServer], when: str, sent: Sequence[hour.Push], rounds: int
) -> bool:
    """Time each query after one round of warm-up. Return whether all servers gave the totals that were sent."""
    agree, start_ms = True, sent[0].time_ms
    for query in QUERIES:
        took: dict[ProfileServer, list[float]] = {server: [] for server in servers}
        differences = []
        for number in range(1 + rounds):
            from_ms = start_ms + (number + 1) * (_LENGTH_MS - _RANGE_MS) // (rounds + 2) + len(when)
            totals = query.sent_total(sent, from_ms, from_ms + _RANGE_MS)
            for server in in_turns(servers, number):
                took_ms, totals[server.name] = query.send(server, from_ms, from_ms + _RANGE_MS)
                took[server] += [took_ms] if number else []
            differences += [totals] if len(set(totals.values())) > 1 else []
        goals = dict.fromkeys((1, 3), f"<= {query.goal}") if query.goal else None
        table.add(f"{when}: {query.name}", "ms", took, goals)
        if differences:
            agree = False
            show(f"{when}: {query.name}: totals differ", len(differences), "rounds", "<= 0", json.dumps(differences[0]))
    return agree


def ingester_statuses(cluster: Cluster) -> list[dict[str, Any]]:
    ring = json.loads(cluster.request("GET", "/ring", headers={"Accept": "application/json"})[1])
    return [one["status"] for one in ring["instances"]]


def flush(server: ProfileServer) -> None:
    """Make the server write its heads as blocks. Pyroscope 2 has no heads, and does not implement the call."""
    if (cluster := server.cluster) is None:
        server.call("ingester.v1.IngesterService/Flush", b"{}")
        return
    cluster.manage("flush")
    wait_for(lambda: not any(one["head_profiles"] for one in ingester_statuses(cluster)), "all heads are blocks")


def compact_segments(server: ProfileServer, sent: Sequence[hour.Push]) -> None:
    """Push a later profile until the total of all services is complete, or the time is up.

    Pyroscope 2 leaves uncompacted segments out of queries that name no service. Only new segments start a compaction.
    """
    range_ms, started = (sent[0].time_ms, sent[-1].time_ms + 1), time.monotonic()
    expected_ns = sum(push.cpu_ns for push in sent)
    [later] = hour.pushes(1, time.time_ns() // 10**6, 0)
    while _ALL_SERVICES.send(server, *range_ms)[1] != expected_ns and time.monotonic() - started < _COMPACTION_SECONDS:
        _push_all(server, [later.request])


def memory_mib(server: ProfileServer) -> float:
    """Return the proportional set size of all processes, which counts shared pages once."""
    size_bytes = 0
    for pid in server.processes()["all"]:
        with suppress(psutil.NoSuchProcess):
            size_bytes += psutil.Process(pid).memory_full_info().pss
    return size_bytes / 2**20


def bench_reads(
    table: RatioTable, servers: Sequence[ProfileServer], profiles: int, rounds: int, files: Sequence[Path]
) -> None:
    """Fill the servers, and query them right after the pushes and after a flush."""
    start_ms = time.time_ns() // 10**6 - _LENGTH_MS - 60_000
    show("recordings: profiles", profiles, "profiles")
    sent = list(hour.pushes(profiles, start_ms, _LENGTH_MS, files))
    fill(table, servers, sent, rounds)
    agree = bench_queries(table, servers, "after the pushes", sent, 3 * rounds)
    table.add("after the pushes: memory", "MiB", {server: [memory_mib(server)] for server in servers if server.pid})
    for server in servers:
        if server.cluster:
            status = ingester_statuses(server.cluster)[0]
            show(f"after the pushes: heads of an ingester, {server.name}", status["head_bytes"], "B", ">= 1")
            show(f"after the pushes: blocks of an ingester, {server.name}", status["local_blocks"], "blocks", ">= 1")
        flush(server)
        if not server.cluster:
            compact_segments(server, sent)
    agree &= bench_queries(table, servers, "after a flush", sent, 3 * rounds)
    show("all totals agree", agree, "", ">= 1")
    stored = {one: [directory_bytes(one.data_dir) / one.replicas / profiles] for one in servers if one.data_dir}
    table.add("stored per replica", "B/push", stored, dict.fromkeys((1, 3), "<= 0.31"))


def bench_pushes(
    table: RatioTable, servers: Sequence[ProfileServer], seconds: float, rounds: int, connections: int, profile: str
) -> None:
    """Push one profile repeatedly: first as fast as possible, then at a rate that overloads no server."""

    def measure(chosen: Sequence[ProfileServer], rounds: int, per_second: float) -> dict[ProfileServer, list[Load]]:
        loads: dict[ProfileServer, list[Load]] = {server: [] for server in chosen}
        for number in range(rounds):
            for server in in_turns(chosen, number):
                load = push(server.port, server.processes(), connections, seconds, per_second, profile)
                if load.errors:  # a rejection is cheaper than a push, so it distorts the CPU time and the latency
                    show(f"rejected, {server.name}", load.errors, "pushes", "<= 0")
                loads[server].append(load)
        return loads

    most = measure(servers, rounds, 0.0)
    rates = {server: [one.rate for one in loads] for server, loads in most.items()}
    table.add("pushes", "1/s", rates, {1: ">= 1.5", 3: ">= 1.0"}, best=max)
    cpu_ms = {server: [one.cpu_ms["all"] for one in loads] for server, loads in most.items() if server.pid}
    table.add("CPU per push", "ms", cpu_ms, {1: "<= 0.55"})
    switches = {server: [one.switches["all"] for one in loads] for server, loads in most.items() if server.pid}
    table.add("context switches", "per push", switches)
    fastest = max((one for one in servers if not one.cluster), key=lambda one: statistics.median(rates[one]))
    compared = [one for one in servers if one.cluster or one is fastest]
    calm = round(_CALM * min(statistics.median(rates[one]) for one in compared))
    for when, measured in (("", most), (f" at {calm} pushes/s", measure(compared, -(-rounds // 3), calm))):
        table.add(f"median latency{when}", "ms", {one: [x.p50_ms for x in loads] for one, loads in measured.items()})
        table.add(f"p99 latency{when}", "ms", {one: [x.p99_ms for x in loads] for one, loads in measured.items()})


def parse_arguments() -> tuple[argparse.Namespace, list[ProfileServer]]:
    """Return the options and the other servers."""
    parser = argparse.ArgumentParser(prog="bench versus", description=__doc__)
    parser.add_argument("urls", nargs="+", metavar="url", help="another server, on this machine and without data")
    parser.add_argument("--pid", type=int, action="append", default=[], help="its process, to compare CPU; one per URL")
    parser.add_argument("--data-dir", type=Path, action="append", default=[], help="its blocks, to compare their size")
    parser.add_argument("--copies", type=int, action="append", help="replicas of phlareweb; default: both 1 and 3")
    parser.add_argument("--web-workers", type=int, default=2, help="web processes of phlareweb")
    parser.add_argument(
        "--profiles", type=int, default=sized(12_000, 200), help="number of profiles to query; 0: no queries"
    )
    parser.add_argument("--seconds", type=float, default=sized(3.0, 0.3), help="length of a round of pushes; 0: none")
    parser.add_argument(
        "--rounds", type=int, default=sized(7, 1), help="rounds of pushes; queries have three times as many"
    )
    parser.add_argument("--files", type=Path, nargs="+", default=[], help="pprof files to query: Go, Java, then any")
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument("--profile", choices=PROFILES, default="go", help="what is pushed; python has sample labels")
    arguments = parser.parse_args()
    if any(len(given) not in (0, len(arguments.urls)) for given in (arguments.pid, arguments.data_dir)):
        parser.error("give --pid and --data-dir once for each URL, in the same order, or not at all")
    others = []
    for url, pid, data_dir in itertools.zip_longest(arguments.urls, arguments.pid, arguments.data_dir):
        address = urlsplit(url)
        if address.hostname not in ("127.0.0.1", "localhost") or not address.port:
            parser.error(f"{url} is not on this machine; expected http://127.0.0.1:PORT")
        others.append(ProfileServer(address.port, pid, name=f"port {address.port}", data_dir=data_dir))
    return arguments, others


def main() -> None:
    """Measure and print."""
    arguments, servers = parse_arguments()
    # Builds of the same Python version differ in speed by a tenth.
    print(json.dumps({"name": "interpreter", "value": f"{sys.version}, {Path(sys.executable).resolve()}"}), flush=True)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="phlareweb-bench-")))
        for replicas in sorted(set(arguments.copies or sized((1, 3), (1,)))):
            own = stack.enter_context(running(replicas, folder, arguments.web_workers))
            servers.append(
                ProfileServer(
                    own.port,
                    own.supervisor_pid,
                    name=f"RF {replicas}",
                    data_dir=own.data_dir / "bucket",
                    replicas=replicas,
                    cluster=own,
                )
            )
        table = RatioTable(servers)
        stack.callback(table.show)  # also after a failure
        if arguments.profiles:
            bench_reads(table, servers, arguments.profiles, arguments.rounds, arguments.files)
        if arguments.seconds:
            bench_pushes(table, servers, arguments.seconds, arguments.rounds, arguments.connections, arguments.profile)


if __name__ == "__main__":
    main()
