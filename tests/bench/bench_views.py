"""The server's CPU time for all requests of a page view: ``make bench ARGS="views --data FOLDER --beside CHECKOUT"``.

One service has run on 20 workers for a week, and in a second data directory on 2 workers for a day. Writing these
takes about ten minutes, so ``--data`` retains them. The servers get copies, and a clock that starts at the end of the
data. They take turns, and their periodic jobs are suspended.

Each view is first opened for another endpoint and a short range, which loads the code and stores the verdict. It is
then measured several times, each for a range and an endpoint that were not queried before. The figure is the median,
and the note has the first time, when fewer samples were cached.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from urllib.parse import urlencode

import psutil

from phlareweb.common.profiles.call_types import CPU_TIME
from tests.bench.bench_end_to_end import show
from tests.bench.fleet.history import SERVICE, WEEKLY_LABEL, labels_of, write_history, write_sums
from tests.bench.fleet.recording import UPLOAD_SECONDS, Upload, load, record
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.hosts.wrong_clock import wrong_clock
from tests.support.waiting import wait_for

#: The time at which every server starts, in Unix seconds: half past an hour.
NOW = 1_798_785_000
#: The uploads continue for this long, so that the service still runs while it is measured.
_AHEAD_SECONDS = sized(300, 20)
_PUSHED_SECONDS = sized(1800, 60)
_WORKERS, _DAYS = sized((20, 7), (10, 1))
_REPEATS = sized(5, 1)
_VIEWS = {
    "service": "/service?",
    "Releases tab": "/service?tab=releases&",
    "endpoint": "/endpoint?",
    "home": "/overview?",
}
_HOUR_GOALS = {"service": "<= 0.3", "endpoint": "<= 0.6", "home": "<= 0.6"}


@dataclass
class Server(Cluster):
    """``phlareweb up`` of any checkout that has a ``.venv``."""

    checkout: Path | None = None

    def _start_supervisor(self) -> subprocess.Popen[bytes]:
        python = self.checkout / ".venv/bin/python" if self.checkout else sys.executable
        options = [f"--{name}=1" for name in ("ingesters", "zones", "replication-factor", "web-workers")]
        options += f"--port={self.port}", "--grpc-port=0", f"--data-dir={self.data_dir}"
        with (self.data_dir / "up.log").open("ab") as log:
            command, environment = [python, "manage.py", "up", *options], clean_environment() | self.environment
            return subprocess.Popen(command, cwd=self.checkout or ROOT, env=environment, stdout=log, stderr=log)

    def view(self, name: str, seconds: int, route: int) -> float:
        """Make the requests that ``fleet.js`` makes for a view of the last ``seconds``, and return the CPU seconds."""
        parameters = {"from": f"now-{seconds}s", "service": SERVICE, "method": "GET"}
        path = _VIEWS[name] + urlencode(parameters | {"route": f"/shelves/{route}/<int:key>/"})
        pids = self._pids()
        before, page = _cpu_seconds(pids), self._page(path, {"Upgrade-Insecure-Requests": "1"})
        if 'id="deferred"' in page:
            page = self._page(path)
        if 'id="since"' in page and 'id="judged">' not in page:
            self._page(f"{path}&verdicts=1")
        assert "data-figure" in page, path
        return _cpu_seconds(pids) - before

    def query(self, path: str) -> float:
        """Return the CPU seconds of one request."""
        pids = self._pids()
        before, _ = _cpu_seconds(pids), self._page(path)
        return _cpu_seconds(pids) - before

    def _pids(self) -> list[int]:
        return [process.pid for process in psutil.Process(self.supervisor_pid).children(recursive=True)]

    def _page(self, path: str, headers: Mapping[str, str] | None = None) -> str:
        status, body, _ = self.request("GET", path, headers=headers, timeout_seconds=600)
        assert (status, re.findall(r'"notice \w+" role="alert">([^<]+)', body.decode())) == (200, []), (
            path,
            body[-3000:],
        )
        return body.decode()


def _cpu_seconds(pids: Sequence[int]) -> float:
    """Read the clocks of ``clock_getcpuclockid``, because ``/proc`` counts in hundredths of a second."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def _clock(data_dir: Path) -> dict[str, str]:
    return wrong_clock(data_dir.parent, NOW - int(time.time()))


@contextmanager
def running(data_dir: Path, checkout: Path | None = None, **settings: str) -> Iterator[Server]:
    """Run a server whose clock starts at ``NOW``."""
    settings |= {"PHLARE_COMPACTION_ENABLED": "false", "PHLARE_QUERY_DEADLINE_SECONDS": "300"}
    server = Server(data_dir, environment=_clock(data_dir) | settings, checkout=checkout)
    server.start()
    try:
        yield server
    finally:
        server.kill_everything()


@contextmanager
def copy_of(data_dir: Path) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=data_dir.parent) as scratch:
        copy = shutil.copytree(data_dir, Path(scratch, "data"), ignore=shutil.ignore_patterns("bucket", "*.sock"))
        shutil.copytree(data_dir / "bucket", copy / "bucket", copy_function=os.link)
        yield copy


@contextmanager
def serving_copy(data_dir: Path, checkout: Path | None = None, **settings: str) -> Iterator[Server]:
    with copy_of(data_dir) as copy, running(copy, checkout, **settings) as server, server.halted("beat"):
        for name in _VIEWS:
            server.view(name, 600, 0)
        yield server


def push(cluster: Cluster, uploads: Sequence[Upload], workers: int, start: int, end: int) -> None:
    def send(worker: int) -> None:
        for turn, seconds in enumerate(range(start, end, UPLOAD_SECONDS)):
            upload, time_ns = uploads[(turn + 7 * worker) % len(uploads)], int((seconds + 9 * worker / workers) * 1e9)
            body, headers = upload.body(labels_of(worker, 0), time_ns, {}), {"Content-Type": "application/proto"}
            status, text, _ = cluster.request("POST", "/push.v1.PusherService/Push", body, headers)
            assert status == 200, text

    with ThreadPoolExecutor(workers) as senders:
        list(senders.map(send, range(workers)))


def template_block(folder: Path, uploads: Sequence[Upload]) -> Path:
    """Return a block with each of the uploads. It is written in ``folder`` unless it is there."""
    template = folder / "template"
    if not template.exists():
        with running(template) as cluster:
            push(cluster, uploads, 1, NOW - UPLOAD_SECONDS * len(uploads), NOW)
            cluster.manage("flush")
            wait_for(lambda: any(template.glob("bucket/*/*/meta.json")), "the recording is stored")
    [meta] = template.glob("bucket/*/*/meta.json")
    return meta.parent


def prepare(folder: Path, name: str, workers: int, hours: int) -> None:
    """Fill a data directory. The current half hour is pushed, and stays in the ingester's WAL."""
    uploads = load(folder / "recording")
    template, unfinished = template_block(folder, uploads), folder / "unfinished"
    shutil.rmtree(unfinished, ignore_errors=True)
    with running(unfinished) as cluster:
        push(cluster, uploads, workers, NOW - _PUSHED_SECONDS, NOW + _AHEAD_SECONDS)
    call(unfinished, write_history, str(template), str(workers), str(hours), str(NOW))
    unfinished.rename(folder / name)


def call(data_dir: Path, function: Callable[..., None], *arguments: str) -> None:
    """Like :meth:`Cluster.call`, without a time limit."""
    code = f"import {function.__module__} as module; module.{function.__name__}(*{arguments!r})"
    environment = (
        clean_environment() | _clock(data_dir) | {"PHLARE_DATA_DIR": str(data_dir), "PHLARE_COMPACTION_ENABLED": "true"}
    )
    for command in (["migrate"], ["shell", "-c", code]):
        subprocess.run([sys.executable, "manage.py", *command, "-v0"], cwd=ROOT, env=environment, check=True)


def measure(title: str, servers: Mapping[str, Server], hours: int, repeats: int = _REPEATS) -> dict[str, list[float]]:
    """Show and return the CPU seconds of each view on each server."""
    medians = {}
    for name in _VIEWS:
        # A long range starts on the hour, so it takes another hour to make it a new one.
        lengths = (3600 * hours + (repeats // 2 - turn) * (3600 if hours > 13 else 20) for turn in range(repeats))
        turns = [[server.view(name, length, at) for server in servers.values()] for at, length in enumerate(lengths, 1)]
        medians[name] = list(map(median, zip(*turns, strict=True)))
        for label, seconds, first in zip(servers, medians[name], turns[0], strict=True):
            show(f"{name}, {title}, {label}", seconds, "CPU s", note=f"first {first:.2f}")
    return medians


def measure_small_queries(servers: Mapping[str, Server]) -> None:
    selector = {"query": f'{{service_name="{SERVICE}",process="0"}}', "profile_type": CPU_TIME.id}
    for name in ("labels", "timeline", "flamegraph"):
        paths = (f"/api/v1/{name}?from=now-{600 + turn}s&{urlencode(selector)}" for turn in range(3 * _REPEATS))
        turns = [[server.query(path) for server in servers.values()] for path in paths]
        for label, seconds in zip(servers, zip(*turns, strict=True), strict=True):
            show(f"{name}, 10 minutes, {label}", 1000 * median(seconds), "CPU ms")


def measure_all(folder: Path, beside: Path | None, beside_hours: int) -> None:
    with ExitStack() as stack:
        ours = {"this checkout": stack.enter_context(serving_copy(folder / "full"))}
        both = ours | ({"other checkout": stack.enter_context(serving_copy(folder / "full", beside))} if beside else {})
        hour = measure("1 hour", both, 1)
        for name, goal in _HOUR_GOALS.items() if beside else ():
            show(f"{name}, 1 hour: relative to the other checkout", hour[name][0] / hour[name][1], "x", goal)
        measure_small_queries(both)
        show_week("five deploys per day", ours, hour)
        with serving_copy(folder / "tenth") as tenth:
            for name, (many, few) in measure("1 day", ours | {"a tenth of the workers": tenth}, 24).items():
                show(f"{name}, 1 day: relative to a tenth of the workers", many / few, "x", "<= 2")
        measure(f"{beside_hours} hours", both, beside_hours, repeats=1)
    with serving_copy(folder / "full", PHLARE_LIMIT_RELEASE_LABEL=WEEKLY_LABEL) as weekly:
        ours = {"this checkout": weekly}
        show_week("one deploy per week", ours, measure("1 hour, one deploy per week", ours, 1))


def show_week(deploys: str, ours: Mapping[str, Server], hour: Mapping[str, Sequence[float]]) -> None:
    for name, [seconds] in measure(f"1 week, {deploys}", ours, 24 * _DAYS).items():
        show(f"{name}, 1 week, {deploys}: relative to 1 hour", seconds / hour[name][0], "x", "<= 3")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--data", type=Path, help="a folder for the data; what it lacks is written")
    parser.add_argument("--beside", type=Path, help="another checkout, with its .venv")
    parser.add_argument("--hours", type=int, default=6, help="a further range that both checkouts show once")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        folder = (options.data or Path(scratch)).resolve()
        if not (folder / "recording").exists():
            record(folder / "recording", Path(sys.executable).with_name("phlare"), sized(300, 12), with_tracing=False)
        for name, workers, days in (("tenth", _WORKERS // 10, 1), ("full", _WORKERS, _DAYS)):
            if not (folder / name).exists():
                prepare(folder, name, workers, sized(24 * days + 3, 4))
            call(folder / name, write_sums, str(workers))
        measure_all(folder, options.beside, options.hours)


if __name__ == "__main__":
    main()
