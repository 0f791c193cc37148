"""200 workers as 10 services and as 200: ``make bench ARGS="services --data FOLDER --beside CHECKOUT"``.

Two servers with one replica have two hours of history, and get the same uploads in real time. All services were
deployed five minutes before the start. The run measures the CPU time until their verdicts are due, and then until all
are stored. Meanwhile the calls of one service fail, and a webhook waits for the message.

The two servers run at the same time, because the speed of a shared machine changes within minutes. Another checkout
runs after this one. Compaction is off: it would run once or not at all. ``--data`` retains the history for later runs.

``--verdicts`` measures only the CPU time of first verdicts, without uploads. Both checkouts then take turns.
"""

from __future__ import annotations

import argparse
import math
import shutil
import sqlite3
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from subprocess import PIPE, Popen

from tests.bench.bench_end_to_end import show
from tests.bench.bench_fleet import check_durations_ms, server_cpu_seconds
from tests.bench.bench_views import NOW, Server, call, copy_of, running, template_block
from tests.bench.fleet.many_services import DEPLOYED, WORKERS, Fleet, upload_times, write_history
from tests.bench.fleet.recording import UPLOAD_SECONDS, Upload, load, record
from tests.bench.size import sized
from tests.support.clients.scripted_server import Script, ScriptedResponse, serving
from tests.support.cluster.cluster import ROOT, clean_environment
from tests.support.hosts.wrong_clock import wrong_clock

_FLEETS = Fleet(sized(10, 1)), Fleet(WORKERS)
#: Seconds after ``NOW``. The caches are warm by the start, and no verdict is due before the end.
_QUIET_START, _QUIET_END = sized((85, 205), (0, 5))
#: The failures begin when the first verdicts are due. Their message takes minutes, so a trial does not wait for it.
_FAULT, _WAITS_FOR_MESSAGE = sized((210, True), (10, False))
_TIMEOUT = 1500
_VERDICT_ROUNDS, _VERDICTS_PER_ROUND = sized((6, 8), (2, 2))
_VERDICT_SCRIPT = Path(__file__).with_name("fleet") / "first_verdicts.py"
_CONNECTIONS = 4
_FAST_TICKS = sized({}, {"PHLARE_TICK_SECONDS": "1"})


@dataclass
class Run:
    """One server, with its fleet and its webhook. Times are seconds after ``NOW``."""

    fleet: Fleet
    server: Server
    webhook: Script
    statuses: Counter[int] = field(default_factory=Counter)
    first_verdict: float = math.inf
    last_verdict: float = math.inf
    notified: float = math.inf

    @property
    def is_finished(self) -> bool:
        return self.last_verdict < math.inf and (self.notified < math.inf or not _WAITS_FOR_MESSAGE)

    @property
    def failing_service(self) -> str:
        """The last by name, which a check comes to last."""
        return self.fleet.service_of(WORKERS - 1)

    def push(self, uploads: Sequence[Upload], clock: Callable[[], float], is_done: threading.Event) -> None:
        """Send each upload at the end of its ten seconds."""
        times, lock = upload_times(NOW, NOW + _TIMEOUT), threading.Lock()
        failing = [upload.failing() for upload in uploads]

        def send(_: int) -> None:
            while True:
                with lock:
                    seconds, worker = next(times)
                if is_done.wait(seconds - NOW + UPLOAD_SECONDS - clock()):
                    return
                fails = seconds >= NOW + _FAULT and self.fleet.service_of(worker) == self.failing_service
                upload = (failing if fails else uploads)[(int(seconds) // UPLOAD_SECONDS + 7 * worker) % len(uploads)]
                body = upload.body(self.fleet.labels_of(worker, seconds), int(seconds * 1e9), {})
                headers = {"Content-Type": "application/proto"}
                status, _, _ = self.server.request("POST", "/push.v1.PusherService/Push", body, headers)
                with lock:
                    self.statuses[status] += 1

        with ThreadPoolExecutor(_CONNECTIONS) as senders:
            list(senders.map(send, range(_CONNECTIONS)))

    def observe(self, seconds: float) -> None:
        """Note what has happened for the first time."""
        with closing(sqlite3.connect(next(self.server.data_dir.glob("*.sqlite3")))) as database:
            [(verdicts,)] = database.execute("SELECT COUNT(*) FROM ingest_verdictrecord")
        if verdicts:
            self.first_verdict = min(self.first_verdict, seconds)
        if verdicts == self.fleet.services:
            self.last_verdict = min(self.last_verdict, seconds)
        if any(self.failing_service.encode() in body for *_, body in self.webhook.requests):
            self.notified = min(self.notified, seconds)


def prepare(folder: Path, fleet: Fleet, uploads: Sequence[Upload]) -> Path:
    """Return the data directory with a fleet's history, after writing it if necessary."""
    data_dir, unfinished = folder / f"{fleet.services}-services", folder / "unfinished"
    if not data_dir.exists():
        shutil.rmtree(unfinished, ignore_errors=True)
        call(unfinished, write_history, str(template_block(folder, uploads)), str(fleet.services))
        unfinished.rename(data_dir)
    return data_dir


@contextmanager
def started(data_dir: Path, fleet: Fleet, checkout: Path | None, seconds_ahead: int) -> Iterator[Run]:
    with copy_of(data_dir) as copy, serving(ScriptedResponse(200)) as webhook:
        settings = {"PHLARE_ALERT_WEBHOOK": webhook.url, "PHLARE_NOTIFY_INCIDENTS": "1"} | _FAST_TICKS
        with running(copy, checkout, **settings, **wrong_clock(copy.parent, seconds_ahead)) as server:
            yield Run(fleet, server, webhook)


def measure(label: str, checkout: Path | None, data_dirs: Sequence[Path], uploads: Sequence[Upload]) -> None:
    seconds_ahead, is_done = NOW - int(time.time()), threading.Event()

    def clock() -> float:
        return time.time() + seconds_ahead - NOW

    with ExitStack() as stack:
        pushers, runs, pushing = stack.enter_context(ThreadPoolExecutor()), list[Run](), []
        for data_dir, fleet in zip(data_dirs, _FLEETS, strict=True):
            runs.append(stack.enter_context(started(data_dir, fleet, checkout, seconds_ahead)))
            pushing.append(pushers.submit(runs[-1].push, uploads, clock, is_done))
        stack.callback(is_done.set)

        def usage_when(condition: Callable[[], bool]) -> Usage:
            while not condition():
                assert clock() < _TIMEOUT, [(run.first_verdict, run.last_verdict, run.notified) for run in runs]
                time.sleep(0.5)
                for run in runs:
                    run.observe(clock())
            return clock(), [server_cpu_seconds(run.server) for run in runs]

        start = usage_when(lambda: clock() >= _QUIET_START)
        quiet = usage_when(lambda: clock() >= start[0] + _QUIET_END - _QUIET_START)
        show_cpu(f"before the verdicts, {label}", start, quiet)
        for run in runs:
            show_checks(label, run)
        end = usage_when(lambda: clock() >= quiet[0] + UPLOAD_SECONDS and all(run.is_finished for run in runs))
        is_done.set()
        for pusher in pushing:
            pusher.result()
    show_cpu(f"with the verdicts, {label}", quiet, end)
    show_cpu(f"whole run, {label}", start, end)
    for run in runs:
        show_delays(label, run)


#: A time in seconds, and each server's CPU seconds until then, by role.
Usage = tuple[float, list[Counter[str]]]


def show_cpu(title: str, start: Usage, end: Usage) -> None:
    seconds = end[0] - start[0]
    few, many = used = [later - earlier for earlier, later in zip(start[1], end[1], strict=True)]
    for fleet, by_role in zip(_FLEETS, used, strict=True):
        roles = ", ".join(f"{role} {cpu_seconds / seconds:.3f}" for role, cpu_seconds in by_role.most_common(3))
        show(
            f"{fleet.services} services, {title}", by_role.total() / seconds, "cores", note=f"{seconds:.0f} s; {roles}"
        )
    show(f"CPU time of many services relative to few, {title}", many.total() / few.total(), "x", "<= 1.3")


def show_checks(label: str, run: Run) -> None:
    took_ms = check_durations_ms(run.server)
    for name in ("rises", "shortfalls", "releases"):
        show(f"{run.fleet.services} services, the latest run of the check {name}, {label}", took_ms[name], "ms")


def show_delays(label: str, run: Run) -> None:
    title = f"{run.fleet.services} services"
    show(f"{title}, from the first verdict to the last, {label}", run.last_verdict - run.first_verdict, "s")
    if run.notified < math.inf:
        show(f"{title}, from the first failure to its message, {label}", run.notified - _FAULT, "s")
    show(f"{title}, rejected uploads, {label}", run.statuses.total() - run.statuses[200], "", "<= 0")


def measure_verdicts(data_dir: Path, beside: Path | None) -> None:
    checkouts = {"this checkout": None} | ({"other checkout": beside.absolute()} if beside else {})
    seconds: dict[str, list[float]] = {label: [] for label in checkouts}
    with ExitStack() as stack:
        judges = {label: stack.enter_context(judging(data_dir, checkout)) for label, checkout in checkouts.items()}
        for first in range(0, _VERDICT_ROUNDS * _VERDICTS_PER_ROUND, _VERDICTS_PER_ROUND):
            services = list(map(_FLEETS[1].service_of, range(first, first + _VERDICTS_PER_ROUND)))
            for label, judge in judges.items():
                seconds[label].append(judge(services) / len(services))
    for label, rounds in seconds.items():
        show(f"a first verdict, {label}", 1000 * median(rounds[1:]), "CPU ms")  # the first round loads the code
    if beside:
        ratios = [ours / theirs for ours, theirs in zip(*seconds.values(), strict=True)]
        show("a first verdict: relative to the other checkout", median(ratios[1:]), "x")


@contextmanager
def judging(data_dir: Path, checkout: Path | None) -> Iterator[Callable[[Sequence[str]], float]]:
    """Yield a function that runs the check for releases on some services, and returns all processes' CPU seconds."""
    python = checkout / ".venv/bin/python" if checkout else sys.executable
    code = f"import runpy; runpy.run_path({str(_VERDICT_SCRIPT)!r})['judge_each_line']({1000 * (DEPLOYED + 720)})"
    with copy_of(data_dir) as copy, running(copy, checkout) as server, server.halted("beat"):
        environment = clean_environment() | server.environment | {"PHLARE_DATA_DIR": str(copy)}
        command = [python, "manage.py", "shell", "-v0", "-c", code]
        with Popen(command, cwd=checkout or ROOT, env=environment, stdin=PIPE, stdout=PIPE, text=True) as checker:

            def judge(services: Sequence[str]) -> float:
                assert checker.stdout is not None
                before = server_cpu_seconds(server).total()
                print(*services, file=checker.stdin, flush=True)
                return float(checker.stdout.readline()) + server_cpu_seconds(server).total() - before

            yield judge


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--data", type=Path, help="a folder for the data; what it lacks is written")
    parser.add_argument("--beside", type=Path, help="another checkout, with its .venv")
    parser.add_argument("--verdicts", action="store_true", help="measure only the CPU time of a verdict")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        folder = (options.data or Path(scratch)).resolve()
        if not (folder / "recording").exists():
            record(folder / "recording", Path(sys.executable).with_name("phlare"), sized(100, 12), with_tracing=False)
        uploads = load(folder / "recording", with_heartbeats=True)
        if options.verdicts:
            measure_verdicts(prepare(folder, _FLEETS[1], uploads), options.beside)
            return
        data_dirs = [prepare(folder, fleet, uploads) for fleet in _FLEETS]
        measure("this checkout", None, data_dirs, uploads)
        if options.beside:
            measure("other checkout", options.beside.absolute(), data_dirs, uploads)


if __name__ == "__main__":
    main()
