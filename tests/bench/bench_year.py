"""A year-old installation beside a day-old one: ``make bench ARGS="year --data FOLDER --checkout CHECKOUT"``.

Both run ``up`` at the same time, each on its own PostgreSQL, and on SeaweedFS with 20 ms added to each request. They
are idle for five minutes, and then get the uploads of two workers for five minutes, which a database failover loses.
It needs PostgreSQL and ``weed``. Fabricating the year takes several minutes, so ``--data`` retains it.

The pages of a week, 30 days and the whole year come last, or alone with ``--ranges``. A *cold* view is the first of its
range after a start, and downloads the sums. A *warm* one follows views of the same page, with another range and steps.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from statistics import median
from urllib.parse import urlencode

import psutil
import psycopg
from ulid import ULID

from phlareweb.common.profiles.call_types import CPU_TIME
from tests.bench.bench_end_to_end import show
from tests.bench.bench_views import Server
from tests.bench.fleet.history import SERVICE, SERVICES
from tests.bench.fleet.recording import UPLOAD_SECONDS, Upload, load, record
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, clean_environment
from tests.support.cluster.postgresql import ReplicatedDatabase, persistent
from tests.support.cluster.s3_server import BUCKET, Gate, S3Server
from tests.support.cluster.seaweedfs import SeaweedFs

_DAYS = {"day-old": 1, "year-old": sized(365, 3)}
#: Covers the work after a start, and the first two runs of retention.
_WARM_UP_SECONDS = sized(140, 1)
#: Each periodic task runs at least once in this time.
_PHASE_SECONDS = sized(300, 2)
_LATENCY_SECONDS = 0.02
_WORKERS = 2
_VIEWS = ("home", "service", "endpoint")
_REPEATS = sized(9, 1)
#: The days of each long range, and the goal for its warm pages relative to those of the first.
_RANGES = {"a week": (sized(7, 1), ""), "30 days": (sized(30, 2), "<= 2"), "a year": (_DAYS["year-old"], "<= 5")}
_RECOVERY_LIMIT_SECONDS = 120
#: Amazon S3's prices in US dollars per million requests.
_PRICES = {"PUT": 5.0, "POST": 5.0, "LIST": 5.0, "GET": 0.4, "HEAD": 0.4, "DELETE": 0.0}
_SQL_TOTALS = "SELECT active_time, tup_returned + tup_fetched FROM pg_stat_database WHERE datname = 'postgres'"


@dataclass(frozen=True)
class Installation:
    server: Server
    database: ReplicatedDatabase
    gate: Gate

    def totals(self) -> Counter[str]:
        """Return what the installation has used since its start."""
        with psycopg.connect(self.database.url) as connection:
            [(sql_ms, rows)] = connection.execute(_SQL_TOTALS).fetchall()
        methods = Counter(method for method, _ in self.gate.requests)
        used = {"bucket requests": methods.total(), "CPU s": self.cpu_seconds(), "SQL ms": sql_ms, "SQL rows": rows}
        return Counter({**methods, **used})

    def cpu_seconds(self) -> float:
        return sum(sum(process.cpu_times()[:4]) for process in self._processes())

    def memory_mib(self) -> float:
        return sum(process.memory_full_info().pss for process in self._processes()) / 2**20

    def push(self, upload: Upload, worker: int, time_ns: int, service: str = SERVICE) -> None:
        body = upload.body({"service_name": service, "pod": f"store-{worker}", "version": "now"}, time_ns, {})
        headers = {"Content-Type": "application/proto"}
        status, text, _ = self.server.request("POST", "/push.v1.PusherService/Push", body, headers)
        assert status == 200, text

    def can_query(self) -> bool:
        query = urlencode({"query": CPU_TIME.id + "{}", "from": "now-1h"})
        return self.server.request("GET", f"/api/v1/flamegraph?{query}")[0] == 200

    def _processes(self) -> list[psutil.Process]:
        supervisor = psutil.Process(self.server.supervisor_pid)
        return [supervisor, *supervisor.children(recursive=True)]


def fabricate(folder: Path, store: S3Server, filer_url: str, uploads: Sequence[Upload]) -> None:
    """Fill the bucket, and save a dump of each database."""
    if not (template := folder / "template").exists():
        server = Server(template)
        server.start()
        try:
            for turn, upload in enumerate(uploads):
                body = upload.body({"service_name": SERVICE}, time.time_ns() - turn * UPLOAD_SECONDS * 10**9, {})
                server.request("POST", "/push.v1.PusherService/Push", body, {"Content-Type": "application/proto"})
            server.manage("flush")
        finally:
            server.kill_everything()
        # The sums of a day are final some hours after its end.
        (folder / "end_day").write_text(str(int(time.time() - 6 * 3600) // 86_400))
    [meta] = template.glob("bucket/*/*/meta.json")
    for age, days in _DAYS.items():
        if (folder / f"{age}.dump").exists():
            continue
        with closing(ReplicatedDatabase()) as database, tempfile.TemporaryDirectory() as data_dir:
            arguments = str(meta.parent), str(days), (folder / "end_day").read_text(), filer_url
            code = f"from tests.bench.aged_installation import fabricate; fabricate(*{arguments!r})"
            own = {"PHLARE_DATA_DIR": data_dir, "PHLARE_DATABASE_URL": database.url}
            environment = clean_environment() | store.environment(age) | own
            for command in (["migrate"], ["shell", "-c", code]):
                subprocess.run([sys.executable, "manage.py", *command, "-v0"], cwd=ROOT, env=environment, check=True)
            subprocess.run(["pg_dump", "--format=custom", f"--file={folder / age}.dump", database.url], check=True)


def remove_earlier_run(store: S3Server, age: str, end_day: int) -> None:
    """Return the bucket to its state after the fabrication."""
    first_new = str(ULID.from_timestamp(float(end_day * 86_400)))
    ranges = [(f"{age}/anonymous/{kind}0", f"{age}/anonymous/{kind}{first_new}") for kind in ("", "rollups/")]
    ranges += [(f"{age}/{folder}/", "") for folder in ("anonymous/metrics", "installation.meta")]
    for prefix, marker in ranges:
        for page in store.client.get_paginator("list_objects").paginate(Bucket=BUCKET, Prefix=prefix, Marker=marker):
            for key in (entry["Key"] for entry in page.get("Contents", ())):
                if "/deletions/" not in key:
                    store.client.delete_object(Bucket=BUCKET, Key=key)


@contextmanager
def running(folder: Path, store: S3Server, age: str, checkout: Path | None) -> Iterator[Installation]:
    remove_earlier_run(store, age, int((folder / "end_day").read_text()))
    with ExitStack() as stack:
        database, gate = stack.enter_context(closing(ReplicatedDatabase())), Gate(store.gate.port)
        subprocess.run(["pg_restore", f"--dbname={database.url}", f"{folder / age}.dump"], check=True)
        subprocess.run(["vacuumdb", "--quiet", "--analyze", f"--dbname={database.url}"], check=True)
        gate.latency_seconds = _LATENCY_SECONDS
        gate.open()
        stack.callback(gate.shut)
        endpoints = {"PHLARE_S3_ENDPOINT_URL": f"http://127.0.0.1:{gate.port}", "PHLARE_DATABASE_URL": database.url}
        data_dir = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = Server(data_dir, environment=store.environment(age) | endpoints, checkout=checkout)
        server.start()
        stack.callback(lambda: (folder / f"{age}.log").write_text(server.log()))
        stack.callback(server.kill_everything)
        yield Installation(server, database, gate)


def compare(name: str, unit: str, values: Mapping[str, float], goal: str = "") -> None:
    for age, value in values.items():
        show(f"{name}, {age}", value, unit)
    if goal and values["day-old"]:
        show(f"{name}: year-old relative to day-old", values["year-old"] / values["day-old"], "x", goal)


def measure_phase(title: str, installations: Mapping[str, Installation], run: Callable[[], None]) -> None:
    began, before = time.monotonic(), {age: installation.totals() for age, installation in installations.items()}
    run()
    used = {age: installation.totals() - before[age] for age, installation in installations.items()}
    hours = (time.monotonic() - began) / 3600
    for name, goal in {"bucket requests": "<= 1.5", "CPU s": "<= 1.5", "SQL ms": "", "SQL rows": ""}.items():
        compare(f"{title}: {name}", "per hour", {age: totals[name] / hours for age, totals in used.items()}, goal)
    for age, totals in used.items():
        per_day = {method: 24 * totals[method] / hours for method in _PRICES if totals[method]}
        dollars = 30 * sum(count * _PRICES[method] / 1e6 for method, count in per_day.items())
        note = ", ".join(f"{count:.0f} {method}" for method, count in per_day.items()) + " per day"
        show(f"{title}: cost of the requests, {age}", dollars, "$ per month", note=note)


def send_load(installations: Mapping[str, Installation], uploads: Sequence[Upload]) -> None:
    """Push in real time, and upload one block halfway."""
    began, turns = time.monotonic(), max(2, _PHASE_SECONDS // UPLOAD_SECONDS)
    for turn in range(turns):
        for installation in installations.values():
            for worker in range(_WORKERS):
                installation.push(uploads[(turn + worker) % len(uploads)], worker, time.time_ns())
            if turn == turns // 2:
                installation.server.manage("flush")
        time.sleep(max(0.0, began + (turn + 1) * _PHASE_SECONDS / turns - time.monotonic()))


def measure_pages(installations: Mapping[str, Installation]) -> None:
    """Show the CPU time of the server for the pages of the last hour."""
    for name in _VIEWS:
        turns = [
            {age: installation.server.view(name, 3600 + turn, 0) for age, installation in installations.items()}
            for turn in range(1 + _REPEATS)
        ]
        medians = {age: median(turn[age] for turn in turns[1:]) for age in installations}
        compare(f"{name}, last hour", "CPU s", medians, "<= 1.2")


def measure_cold_ranges(server: Server, name: str) -> None:
    """Show the CPU time of one page for each long range, after a restart, and its ratio to the first."""
    costs = []
    for title, (days, _) in _RANGES.items():
        server.kill_everything()
        server.start()
        with server.halted("beat"):
            server.view(name, 3600, 1)  # loads the code
            began = time.monotonic()
            cpu_seconds = server.view(name, days * 86_400, 1)
        show(f"{name}, {title}, cold", cpu_seconds, "CPU s", note=f"{time.monotonic() - began:.1f} s elapsed")
        costs.append(cpu_seconds)
    show(f"{name}, a year, cold: relative to a week", costs[-1] / costs[0], "x", "<= 5")


def measure_warm_ranges(server: Server, name: str) -> None:
    """Show the CPU time of one page for each long range, and its ratio to the first. The ranges take turns."""
    with server.halted("beat"):
        turns = [
            [server.view(name, days * 86_400 - turn * 3600, 1) for days, _ in _RANGES.values()]
            for turn in range(1 + _REPEATS)
        ]
    medians = list(map(median, zip(*turns[1:], strict=True)))
    for (title, (_, goal)), cpu_seconds in zip(_RANGES.items(), medians, strict=True):
        show(f"{name}, {title}, warm", cpu_seconds, "CPU s")
        if goal:
            show(f"{name}, {title}, warm: relative to a week", cpu_seconds / medians[0], "x", goal)


def measure_ranges(installation: Installation, uploads: Sequence[Upload]) -> None:
    # The current release needs calls, or the pages would have no tables.
    for service, (turn, upload) in product(SERVICES, enumerate(reversed(uploads), 1)):
        installation.push(upload, 0, time.time_ns() - turn * UPLOAD_SECONDS * 10**9, service)
    for name in sized(_VIEWS, _VIEWS[1:2]):
        measure_cold_ranges(installation.server, name)
        measure_warm_ranges(installation.server, name)


def measure_failover(installations: Mapping[str, Installation]) -> None:
    for age, installation in installations.items():
        server, began, requests = installation.server, time.monotonic(), len(installation.gate.requests)
        installation.database.fail_over()
        deadline = began + _RECOVERY_LIMIT_SECONDS
        while not ("database_recovered" in server.log() and installation.can_query()) and time.monotonic() < deadline:
            time.sleep(0.5)
        note = f"{len(installation.gate.requests) - requests} bucket requests"
        note += "; not recovered" if time.monotonic() >= deadline else ""
        show(f"queries work after the failover, {age}", time.monotonic() - began, "s", "<= 60", note)


def measure(installations: Mapping[str, Installation], uploads: Sequence[Upload]) -> None:
    # For a service that has fallen silent, a check would read weeks of roll-ups.
    for installation, service in product(installations.values(), SERVICES):
        installation.push(uploads[0], 0, time.time_ns(), service)
    time.sleep(_WARM_UP_SECONDS)
    measure_phase("idle", installations, lambda: time.sleep(_PHASE_SECONDS))
    for installation in installations.values():
        installation.database.replicate()
    measure_phase("light load", installations, lambda: send_load(installations, uploads))
    compare("memory", "MiB", {age: installation.memory_mib() for age, installation in installations.items()}, "<= 1.5")
    measure_pages(installations)
    measure_failover(installations)


def measure_ages(folder: Path, store: S3Server, uploads: Sequence[Upload], checkout: Path | None) -> None:
    with ExitStack() as stack:
        installations, starts = {}, {}
        for age in _DAYS:
            installations[age] = stack.enter_context(running(folder, store, age, checkout))
            starts[age] = installations[age].cpu_seconds()
        compare("start", "CPU s", starts, "<= 1.2")
        measure(installations, uploads)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="bench year", description=__doc__)
    parser.add_argument("--data", type=Path, help="folder in which the installations stay for the next run")
    parser.add_argument("--checkout", type=Path, help="measure this checkout, with its .venv")
    parser.add_argument("--ranges", action="store_true", help="measure only the pages of long ranges")
    options = parser.parse_args()
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    with ExitStack() as stack:
        folder = (options.data or Path(stack.enter_context(tempfile.TemporaryDirectory()))).absolute()
        if not (recording := folder / "recording").exists():
            record(recording, Path(sys.executable).with_name("phlare"), sized(80, 12), with_tracing=True)
        folder.chmod(0o755)  # for PostgreSQL's user
        # A trial uses moto, so that it needs no further program.
        filer_url = stack.enter_context(sized(persistent(folder / "filer"), nullcontext("")))
        store = SeaweedFs(folder / "s3", filer_url) if filer_url else S3Server(folder / "s3.log")
        uploads = load(recording)
        stack.callback(store.stop)
        store.start()
        fabricate(folder, store, filer_url, uploads)
        if not options.ranges:
            measure_ages(folder, store, uploads, options.checkout)
        with running(folder, store, "year-old", options.checkout) as installation:
            measure_ranges(installation, uploads)


if __name__ == "__main__":
    sys.exit(main())
