"""This database beside another server that speaks Pyroscope's protocol and runs on this machine already:
``make bench ARGS="versus http://127.0.0.1:4100"``.

Both get the same pushes and the same questions in turns, so that whatever else the machine does slows both. A figure
has the other server's value beside its own, and the ratio of the two; the same comes as a Markdown table at the end.
"""

from __future__ import annotations

import argparse
import http.client
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil
from google.protobuf.json_format import ParseDict

from ingest.api.proto import profile_pb2, querier_pb2
from tests.bench import hour
from tests.bench.bench_end_to_end import Load, push, running, show
from tests.bench.load import PROFILES, run
from tests.support.cluster.cluster import Cluster, wait_for

#: The profiles end before now, because servers refuse those of the future.
_LENGTH_MS = 50 * 60_000
#: Share of the rate that the slower server reaches, at which latencies are those of a server with room.
_CALM = 0.7


@dataclass(frozen=True)
class Server:
    """One of the two."""

    port: int
    pid: int | None  #: of the process above all of its processes; None: not known

    def processes(self) -> dict[str, list[int]]:
        """Return the process ids under one name; none when they are not known."""
        if self.pid is None:
            return {}
        parent = psutil.Process(self.pid)
        return {"all": [self.pid, *(child.pid for child in parent.children(recursive=True))]}

    def call(self, procedure: str, body: bytes, kind: str = "json") -> tuple[float, bytes]:
        """Call a procedure; returns the milliseconds until its answer was here, and the answer."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        try:
            connection.connect()
            started = time.perf_counter()
            connection.request("POST", f"/{procedure}", body, {"Content-Type": f"application/{kind}"})
            response = connection.getresponse()
            answer = response.read()
            took_ms = (time.perf_counter() - started) * 1e3
        finally:
            connection.close()
        if response.status != 200:
            raise RuntimeError(f"{procedure} of port {self.port} answers {response.status}: {answer[:500]!r}")
        return took_ms, answer


@dataclass(frozen=True)
class BenchQuery:
    """What is asked of both."""

    name: str
    method: str
    arguments: dict[str, Any]
    heads_goal: str = ""  #: while the profiles are in memory
    blocks_goal: str = ""


QUESTIONS = (
    BenchQuery("flame graph, one service", "SelectMergeStacktraces",
             {"labelSelector": '{service_name="service-1"}'}, "ratio <= 1.0"),
    BenchQuery("flame graph, one pod", "SelectMergeStacktraces",
             {"labelSelector": f'{{pod="{hour.pod_name(1, 3)}"}}'}, "ratio <= 1.0"),
    BenchQuery("flame graph, all services", "SelectMergeStacktraces", {"labelSelector": "{}"}, "ratio <= 0.7",
             "ratio <= 0.4"),
    BenchQuery("timeline by service", "SelectSeries", {"labelSelector": "{}", "step": 15, "groupBy": ["service_name"]}),
    BenchQuery("label values", "LabelValues", {"name": "pod"}, "ratio <= 1.5"),
    BenchQuery("series", "Series", {"matchers": [], "labelNames": ["service_name", "pod"]}, "ratio <= 1.5"),
    BenchQuery("pprof of all services", "SelectMergeProfile", {"labelSelector": "{}"}),
)  # fmt: skip


def encoded(method: str, arguments: dict[str, Any]) -> tuple[bytes, str]:
    """Return a question as those ask it who use the answer, and the kind of message that is: pages read JSON, tools
    read profiles as they are.
    """
    if method != "SelectMergeProfile":
        return json.dumps(arguments).encode(), "json"
    message: bytes = ParseDict(arguments, querier_pb2.SelectMergeProfileRequest()).SerializeToString()
    return message, "proto"


def content(method: str, body: bytes) -> int:
    """Return what both answers to a question have to agree in: the sum of all values, or how many there are."""
    if method == "SelectMergeProfile":
        return sum(sample.value[0] for sample in profile_pb2.Profile.FromString(body).sample)
    answer = json.loads(body)
    match method:
        case "SelectMergeStacktraces":
            return int(answer["flamegraph"]["total"])
        case "SelectSeries":
            return round(sum(point.get("value", 0) for one in answer["series"] for point in one["points"]))
        case _:
            return len(answer.get("names") or answer["labelsSet"])


class Report:
    """Prints figures as they come, and all of them as a table."""

    def __init__(self) -> None:
        self._rows: list[str] = []

    def add(self, name: str, unit: str, ours: float, other: float, goal: str = "", note: str = "") -> None:
        """Print one figure of both."""
        ratio = ours / other if other else float("inf")
        figure = {"name": name, "value": round(ours, 2), "unit": unit, "other": round(other, 2)}
        print(json.dumps({**figure, "ratio_to": round(ratio, 2), "goal": goal, "note": note}), flush=True)
        self._rows.append(
            f"| {name}, {unit} | {_shown(ours)} | {_shown(other)} | {ratio:.2f} | {goal.removeprefix('ratio ')} |"
        )

    def add_rounds(self, name: str, unit: str, ours: Sequence[float], other: Sequence[float], goal: str = "") -> None:
        """Print the medians of both, and how far the ratio went from round to round."""
        ratios = [one / another for one, another in zip(ours, other, strict=True) if another]
        note = f"ratios of {len(ratios)} rounds: {min(ratios):.2f} to {max(ratios):.2f}" if ratios else ""
        self.add(name, unit, statistics.median(ours), statistics.median(other), goal, note)

    def show(self) -> None:
        """Print the table."""
        print("\n| | phlareweb | other | ratio | goal |\n| --- | ---: | ---: | ---: | ---: |", *self._rows, sep="\n")


def _shown(value: float) -> str:
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"


def bench_pushes(
    report: Report, servers: Sequence[Server], seconds: float, rounds: int, connections: int, profile: str
) -> None:
    """Push as much as either takes, and then as much as both take with ease."""

    def measure(a_second: float) -> list[list[Load]]:
        loads: list[list[Load]] = [[] for _ in servers]
        for _ in range(rounds):
            for server, found in zip(servers, loads, strict=True):
                load = push(server.port, server.processes(), connections, seconds, a_second, profile)
                if load.errors:  # a refusal costs less than what it refuses
                    raise RuntimeError(f"port {server.port} refused {load.errors} pushes: raise its limits")
                found.append(load)
        return loads

    for server in servers:  # the first pushes open connections and heads
        push(server.port, server.processes(), connections, 1.0, profile=profile)
    most = measure(0.0)
    ours, other = ([load.rate for load in loads] for loads in most)
    report.add_rounds("pushes", "1/s", ours, other, "ratio >= 1.0")
    if all(server.pid is not None for server in servers):
        report.add_rounds("CPU a push", "ms", *([one.cpu_ms["all"] for one in loads] for loads in most))
        report.add_rounds("context switches", "a push", *([one.switches["all"] for one in loads] for loads in most))
    calm = round(_CALM * min(statistics.median(ours), statistics.median(other)))
    for when, measured in (("", most), (f" at {calm} pushes/s", measure(calm))):
        report.add_rounds(f"latency, median{when}", "ms", *([one.p50_ms for one in loads] for loads in measured))
        report.add_rounds(f"latency, p99{when}", "ms", *([one.p99_ms for one in loads] for loads in measured))


def bench_queries(report: Report, servers: Sequence[Server], where: str, start_ms: int, rounds: int) -> None:
    """Ask both the same in turns, each question once before it counts."""
    for question in QUESTIONS:
        arguments = {"start": start_ms - 1000, "end": start_ms + _LENGTH_MS + 1000, **question.arguments}
        if "labelSelector" in arguments:
            arguments["profileTypeID"] = hour.CPU.id
        body, kind = encoded(question.method, arguments)
        took: list[list[float]] = [[] for _ in servers]
        found = [0 for _ in servers]
        for number in range(1 + rounds):
            for index, server in enumerate(servers):
                took_ms, answer = server.call(f"querier.v1.QuerierService/{question.method}", body, kind)
                if number:
                    took[index].append(took_ms)
                else:
                    found[index] = content(question.method, answer)
        note = "" if len(set(found)) == 1 else f"the answers differ: {found[0]} and {found[1]}"
        goal = question.heads_goal if where == "heads" else question.blocks_goal
        report.add(f"{where}: {question.name}", "ms", *map(statistics.median, took), goal, note)


def fill(servers: Sequence[Server], profiles: int, start_ms: int) -> None:
    """Push the same profiles to both."""
    for server in servers:
        pushes = hour.requests(profiles, start_ms * 10**6, _LENGTH_MS * 10**6)
        statuses = run(server.port, 16, pushes, 0.0, 3600.0, _nothing)["statuses"]
        if set(statuses) != {200}:
            raise RuntimeError(f"port {server.port} did not take all profiles: {statuses}")


def flush(cluster: Cluster, other: Server) -> None:
    """Have both write what they have in memory as blocks."""
    cluster.manage("flush")

    def is_flushed() -> bool:
        members = json.loads(cluster.request("GET", "/ring", headers={"Accept": "application/json"})[1])["instances"]
        return not any(one["status"].get("head_profiles") for one in members)

    wait_for(is_flushed, 120, "all heads are blocks")
    other.call("ingester.v1.IngesterService/Flush", b"{}")


def _nothing() -> None:
    """What happens when nobody wants to know."""


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="bench versus", description=__doc__)
    parser.add_argument("url", help="address of the other server, on this machine and without data")
    parser.add_argument("--pid", type=int, help="its process, to compare CPU time")
    parser.add_argument("--copies", type=int, default=3, help="replication factor of this database")
    parser.add_argument("--web-workers", type=int, default=2, help="web processes of this database")
    parser.add_argument("--profiles", type=int, default=12_000, help="how many the questions are about; 0: none")
    parser.add_argument("--seconds", type=float, default=5.0, help="length of a measurement of pushes; 0: none")
    parser.add_argument(
        "--rounds", type=int, default=3, help="measurements of pushes; each question has five times more"
    )
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument("--profile", choices=PROFILES, default="go", help="what is pushed; python has sample labels")
    arguments = parser.parse_args()
    address = urlsplit(arguments.url)
    if address.hostname not in ("127.0.0.1", "localhost") or not address.port:
        parser.error("the other server has to be on this machine, as http://127.0.0.1:PORT")
    other = Server(address.port, arguments.pid)
    report = Report()
    # Builds of the same version differ by a tenth.
    print(json.dumps({"name": "interpreter", "value": f"{sys.version}, {Path(sys.executable).resolve()}"}), flush=True)
    with (
        tempfile.TemporaryDirectory(prefix="phlareweb-bench-") as name,
        running(arguments.copies, Path(name), arguments.web_workers) as own,
    ):
        servers = (Server(own.port, own.supervisor_pid), other)
        if arguments.profiles:
            start_ms = time.time_ns() // 10**6 - _LENGTH_MS - 60_000
            fill(servers, arguments.profiles, start_ms)
            bench_queries(report, servers, "heads", start_ms, 5 * arguments.rounds)
            flush(own, other)
            stored = sum(path.stat().st_size for path in (own.data_dir / "bucket").rglob("*") if path.is_file())
            show("in the bucket, for each copy", stored / arguments.copies / 1e6, "MB")
            bench_queries(report, servers, "blocks", start_ms, 5 * arguments.rounds)
        if arguments.seconds:
            bench_pushes(report, servers, arguments.seconds, arguments.rounds, arguments.connections, arguments.profile)
    report.show()


if __name__ == "__main__":
    sys.exit(main())
