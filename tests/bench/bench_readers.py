"""One tenant offers ten times the read capacity for five minutes: ``make bench ARGS="readers --beside CHECKOUT"``.

The tenant ``analytics`` sends heavy PromQL, REST, Connect, gRPC and page requests at a fixed rate, and gives up on each
after a minute. The capacity is the rate at which four of its clients get results. Meanwhile both tenants push, and the
tenant ``shop`` sends small queries and adds alerting rules. The servers run one after the other.

``--part memory`` requests six large PromQL results at once, and ``--part cost`` compares the CPU time of small requests
in interleaved rounds.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import re
import resource
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from urllib.parse import urlencode

import grpc
import numpy as np
import psutil

from ingest.api.proto import querier_pb2
from phlareweb.common.proto import profile_pb2, push_pb2
from tests.bench import load
from tests.bench.bench_end_to_end import show
from tests.bench.bench_fleet import server_cpu_seconds
from tests.bench.bench_writes import compare
from tests.bench.checkouts import argument_parser, checkouts, running
from tests.bench.size import sized
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster, free_port
from tests.support.profiles.pprof import pprof

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SETTINGS = {
    **OF_ANY_TIME,
    "PHLARE_MULTITENANCY_ENABLED": "1",
    "PHLARE_LIMIT_INGESTION_RATE_BYTES_PER_SECOND": str(1 << 30),
    "PHLARE_LIMIT_INGESTION_BURST_BYTES": str(1 << 30),
}
_PODS, _HOURS = sized(600, 4), 24
_HOUR_SECONDS, _DAY_SECONDS = 3_600, 86_400
_CAPACITY_SECONDS, _IDLE_SECONDS = sized((30, 15), (1, 1))
_GREEDY_TIMEOUT_SECONDS, _AGENT_TIMEOUT_SECONDS = 60, 10
_RULE_INTERVAL_SECONDS = 10
#: The server counts as idle below this load. Its own checks need about a tenth of a core.
_IDLE_CORES = 0.4


def http_request(tenant: str, path: str, body: bytes = b"", content_type: str = "application/proto") -> bytes:
    head = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Scope-OrgID: {tenant}\r\n"
    return f"{head}Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


async def send(port: int, request: bytes, timeout_seconds: float) -> int:
    """Return the status, or 0 if there is no whole response in time."""
    with suppress(OSError, EOFError):
        async with asyncio.timeout(timeout_seconds):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                writer.write(request.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
                status = int((await reader.readuntil(b"\r\n"))[9:12])
                while await reader.read(1 << 20):
                    pass
                return status
    return 0


def store_day(cluster: Cluster) -> None:
    """Store a profile per hour for each pod of ``analytics``."""
    now_seconds = int(time.time())
    stacks = [
        {("main", f"handler{service}", f"step{step % 20}", f"helper{step}"): 10**9 + step for step in range(100)}
        for service in range(20)
    ]
    for hour in range(_HOURS, 0, -1):
        start = profile_pb2.Profile(
            time_nanos=(now_seconds - hour * _HOUR_SECONDS) * 10**9, duration_nanos=_HOUR_SECONDS * 10**9
        )
        profiles = [pprof(own) + start.SerializeToString() for own in stacks]
        push = push_pb2.PushRequest()
        for pod in range(_PODS):
            series = push.series.add()
            for name, value in (("__name__", "process_cpu"), ("service_name", f"s{pod % 20}"), ("pod", f"p{pod}")):
                series.labels.add(name=name, value=value)
            series.samples.add(raw_profile=profiles[pod % 20])
        status = asyncio.run(
            send(cluster.port, http_request("analytics", load.PUSH_PATH, push.SerializeToString()), 60)
        )
        assert status == 200, status


def range_query(expression: str, step_seconds: int) -> bytes:
    now_seconds = int(time.time())
    parameters = {"query": expression, "start": now_seconds - _DAY_SECONDS, "end": now_seconds, "step": step_seconds}
    return http_request("analytics", f"/prometheus/api/v1/query_range?{urlencode(parameters)}")


def small_query() -> bytes:
    parameters = {"profile_type": CPU, "query": '{service_name="checkout-0"}', "from": "now-30s"}
    return http_request("shop", f"/api/v1/flamegraph?{urlencode(parameters)}")


def pushes(tenant: str) -> Iterator[bytes]:
    at = load.packed(pprof())
    for number in itertools.count():
        yield load.request(load.labels(number % 8), at(time.time_ns()), f"X-Scope-OrgID: {tenant}\r\n")


class GreedyTenant:
    """Sends requests that no cache can serve, through each protocol in turn."""

    def __init__(self, cluster: Cluster, channel: grpc.aio.Channel) -> None:
        self._port, self._channel = cluster.port, channel
        self._numbers = itertools.count()
        self.statuses: Counter[int] = Counter()

    async def query(self) -> None:
        number, now_ms = next(self._numbers), time.time_ns() // 10**6
        start_ms = now_ms - 1000 * (_DAY_SECONDS - number)
        merge = querier_pb2.SelectMergeProfileRequest(
            profile_typeID=CPU, label_selector="{}", start=start_ms, end=now_ms
        ).SerializeToString()
        export = {"format": "speedscope", "profile_type": CPU, "query": "{}", "from": start_ms // 1000}
        requests = (
            range_query(f"topk(5, quantile_over_time(0.9{number:05}, profile_value[1d]))", 60),
            http_request("analytics", f"/api/v1/export?{urlencode(export)}"),
            http_request("analytics", "/querier.v1.QuerierService/SelectMergeProfile", merge),
            http_request("analytics", f"/service?tenant=analytics&service=s{number % 20}&from=now-3h"),
        )
        protocol = number % (len(requests) + 1)
        if protocol < len(requests):
            status = await send(self._port, requests[protocol], _GREEDY_TIMEOUT_SECONDS)
        else:
            status = await self._call_grpc(merge)
        self.statuses[status] += 1

    async def _call_grpc(self, message: bytes) -> int:
        method = self._channel.unary_unary("/querier.v1.QuerierService/SelectMergeProfile")
        try:
            await method(message, metadata=[("x-scope-orgid", "analytics")], timeout=_GREEDY_TIMEOUT_SECONDS)
        except grpc.aio.AioRpcError as error:
            return {grpc.StatusCode.RESOURCE_EXHAUSTED: 429, grpc.StatusCode.DEADLINE_EXCEEDED: 0}.get(
                error.code(), 503
            )
        return 200

    async def measure_capacity(self) -> float:
        """Return the results per second that four clients get."""
        started = time.monotonic()

        async def query_in_turn() -> None:
            while time.monotonic() < started + _CAPACITY_SECONDS:
                await self.query()

        await asyncio.gather(*(query_in_turn() for _ in range(4)))
        assert self.statuses.keys() == {200}, self.statuses
        return self.statuses.pop(200) / (time.monotonic() - started)


class Bystanders:
    """The pushes of both tenants, and the queries and alerts of ``shop``."""

    def __init__(self, cluster: Cluster, notified_seconds: dict[str, float]) -> None:
        self._cluster, self._notified_seconds = cluster, notified_seconds
        self._pushes = itertools.chain.from_iterable(zip(pushes("shop"), pushes("analytics"), strict=True))
        self._web_pids = cluster.pids("web")
        self._loaded_seconds: dict[str, float] = {}
        self.push_results: list[tuple[int, float]] = []  #: each status and its seconds
        self.query_results: list[tuple[int, float]] = []
        self.web_bytes: list[int] = []  #: resident memory of the largest web process

    async def push(self) -> None:
        await self._time(next(self._pushes), self.push_results)

    async def query(self) -> None:
        await self._time(small_query(), self.query_results)
        self.web_bytes.append(max(psutil.Process(pid).memory_info().rss for pid in self._web_pids))

    async def add_alert(self) -> None:
        name = f"Outage{len(self._loaded_seconds):03}"
        group = {
            "name": name,
            "interval": f"{_RULE_INTERVAL_SECONDS}s",
            "rules": [{"alert": name, "expr": "vector(1)"}],
        }
        self._loaded_seconds[name] = time.monotonic()
        path, body = "/prometheus/config/v1/rules/shop", json.dumps(group).encode()
        await send(self._cluster.port, http_request("shop", path, body, "application/yaml"), _GREEDY_TIMEOUT_SECONDS)

    def alert_delays_seconds(self) -> list[float]:
        """Return how long each alert took from the request that added its rule. A missing one counts until now."""
        return [self._notified_seconds.get(name, time.monotonic()) - at for name, at in self._loaded_seconds.items()]

    async def _time(self, request: bytes, results: list[tuple[int, float]]) -> None:
        started = time.monotonic()
        status = await send(self._cluster.port, request, _AGENT_TIMEOUT_SECONDS)
        results.append((status, time.monotonic() - started))


async def repeat(
    action: Callable[[], Awaitable[None]], per_second: float, seconds: float
) -> list[asyncio.Future[None]]:
    """Start ``action`` at a fixed rate, whether or not the earlier ones have ended. Return their tasks."""
    started, tasks = time.monotonic(), []
    while len(tasks) < per_second * seconds:
        tasks.append(asyncio.ensure_future(action()))
        await asyncio.sleep(min(len(tasks) / per_second, seconds) - (time.monotonic() - started))
    return tasks


async def receive_alerts(port: int, notified_seconds: dict[str, float]) -> asyncio.Server:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        body = await reader.readexactly(int(re.search(rb"(?i)content-length: (\d+)", head)[1]))
        for name in re.findall(r"Outage\d+", body.decode()):
            notified_seconds.setdefault(name, time.monotonic())
        with closing(writer):
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")

    return await asyncio.start_server(respond, "127.0.0.1", port)


async def seconds_until_idle(cluster: Cluster) -> float:
    """Return the start of the first second in which the server is idle. Gives up after two minutes."""
    started, cpu_seconds = time.monotonic(), server_cpu_seconds(cluster).total()
    while (waited_seconds := time.monotonic() - started) < sized(120, 1):
        await asyncio.sleep(1)
        before, cpu_seconds = cpu_seconds, server_cpu_seconds(cluster).total()
        if cpu_seconds - before < _IDLE_CORES:
            break
    return waited_seconds


def p95_seconds(results: list[tuple[int, float]]) -> float:
    return float(np.quantile([seconds for _, seconds in results], 0.95))


def show_failures(name: str, results: list[tuple[int, float]]) -> None:
    statuses = Counter(status for status, _ in results)
    show(name, statuses.total() - statuses[200], f"of {statuses.total()}", "<= 0", str(dict(statuses)))


async def overload(name: str, cluster: Cluster, webhook_port: int, seconds: int) -> None:
    notified_seconds: dict[str, float] = {}
    async with (
        await receive_alerts(webhook_port, notified_seconds),
        grpc.aio.insecure_channel(f"127.0.0.1:{cluster.grpc_port}") as channel,
    ):
        greedy = GreedyTenant(cluster, channel)
        capacity = await greedy.measure_capacity()
        idle, busy = Bystanders(cluster, notified_seconds), Bystanders(cluster, notified_seconds)
        tasks = await asyncio.gather(repeat(idle.push, 4, _IDLE_SECONDS), repeat(idle.query, 2, _IDLE_SECONDS))
        await asyncio.gather(*itertools.chain(*tasks))

        greedy_tasks, *tasks = await asyncio.gather(
            repeat(greedy.query, 10 * capacity, seconds),
            repeat(busy.push, 4, seconds),
            repeat(busy.query, 2, seconds),
            repeat(busy.add_alert, 1 / 60, seconds),
        )
        for task in greedy_tasks:
            task.cancel()
        idle_after_seconds = await seconds_until_idle(cluster)
        await asyncio.gather(*greedy_tasks, *itertools.chain(*tasks), return_exceptions=True)

    idle_p95 = p95_seconds(idle.query_results)
    show(f"{name}: read capacity", capacity, "queries/s")
    show(f"{name}: greedy tenant's results", greedy.statuses[200] / seconds, "queries/s", note=str(greedy.statuses))
    show_failures(f"{name}: failed pushes", busy.push_results)
    show(f"{name}: push, p95", p95_seconds(busy.push_results), "s")
    show_failures(f"{name}: failed small queries", busy.query_results)
    goal = f"<= {max(1.0, 5 * idle_p95):.2f}"
    show(f"{name}: small query, p95", p95_seconds(busy.query_results), "s", goal, f"idle: {idle_p95:.3f}")
    show(f"{name}: slowest alert", max(busy.alert_delays_seconds()), "s", f"<= {2 * _RULE_INTERVAL_SECONDS}")
    note = f"before: {max(idle.web_bytes) >> 20}"
    show(f"{name}: peak memory of a web process", max(busy.web_bytes) >> 20, "MiB", note=note)
    show(f"{name}: idle after the clients have left", idle_after_seconds, "s", "<= 5")


async def large_results(name: str, cluster: Cluster) -> None:
    def peak_mib() -> int:
        statuses = (Path(f"/proc/{pid}/status").read_text() for pid in cluster.pids("web"))
        return max(int(re.search(r"VmHWM:\s+(\d+)", status)[1]) for status in statuses) >> 10

    before_mib, started = peak_mib(), time.monotonic()
    requests = [range_query(f"profile_value / {3 + number}", 12) for number in range(6)]
    statuses = await asyncio.gather(*(send(cluster.port, request, 600) for request in requests))
    assert set(statuses) == {200}, statuses
    note = f"before: {before_mib}; took {time.monotonic() - started:.1f} s"
    show(f"{name}: peak memory with six large results", peak_mib(), "MiB", note=note)


def compare_costs(paths: dict[str, Path], scratch: Path) -> None:
    with ExitStack() as servers:
        clusters = {
            name: servers.enter_context(running(path, scratch / f"cost of {name}", **SETTINGS))
            for name, path in paths.items()
        }
        compare("a small push, one connection", clusters, pushes("shop"), 1, 500)
        flame_graph = small_query().replace(b"now-30s", b"now-1h")
        compare("a small flame graph, one connection", clusters, itertools.repeat(flame_graph), 1, 300, "query")
        promql = http_request("shop", "/prometheus/api/v1/query?query=up")
        compare("PromQL without results, one connection", clusters, itertools.repeat(promql), 1, 500, "query")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=sized(300, 1))
    parser.add_argument("--part", choices=("greedy", "memory", "cost"), action="append", help="by default all")
    options = parser.parse_args()
    parts = options.part or ("greedy", "memory", "cost")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as scratch:
        for name, checkout in checkouts(options).items():
            if "greedy" in parts:
                webhook_port = free_port()
                settings = {**SETTINGS, "PHLARE_ALERT_WEBHOOK": f"http://127.0.0.1:{webhook_port}/"}
                with running(checkout, Path(scratch, name), grpc_port=free_port(), **settings) as cluster:
                    store_day(cluster)
                    asyncio.run(overload(name, cluster, webhook_port, options.seconds))
            if "memory" in parts:
                with running(checkout, Path(scratch, f"memory of {name}"), web_workers=1, **SETTINGS) as cluster:
                    store_day(cluster)
                    asyncio.run(large_results(name, cluster))
        if "cost" in parts:
            compare_costs(checkouts(options), Path(scratch))


if __name__ == "__main__":
    main()
