"""What profilers add to the CPU time per request of a web application, at a third of its capacity:
``make bench ARGS="overhead --gunicorn /site/venv/bin/gunicorn --folder /site --paths paths.txt mysite.wsgi"``.

A *start* runs three instances, and one client sends each request to all of them in random order. The first has no
profiler. In the comparisons ``default`` and ``source`` (``--source --sql``), the second runs under ``phlare run``, and
the third under that of ``--baseline``, or again without a profiler, which shows the noise. In ``memory``, they run with
``--memory`` and with ``--native-memory``; ``--baseline`` adds its own ``--memory``, and ``--memray`` adds memray. The
uploader's CPU time is included.

Each start is measured in its first minute. It then ages while the next ones are measured, and is measured again in its
steady state. That takes about two minutes per start and comparison. The default is the fleet's Django application.

``peers`` measures only the steady state of ``default``, and adds four instances: pyroscope-io and ddtrace with their
defaults, the first with its signal sampler, and the second with its tracer. Both must be installed beside the
application. Each of the seven instances then gets about a seventh of its capacity.

``tasks`` is no web application, but a script with 100 000 live asyncio tasks.
"""

from __future__ import annotations

import argparse
import random
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.bench.bench_agent import OTHER_PROFILERS, PHLARE, discarding_server
from tests.bench.bench_end_to_end import show
from tests.bench.profiler_cpu import (
    SAMPLERS,
    SETTLING_SECONDS,
    STEADY,
    UPLOADER,
    YOUNG,
    cpu_seconds,
    phlare_of,
    python_path,
    wait_for_warm_up,
)
from tests.bench.size import sized
from tests.support.agent.uploaders import uploader_of
from tests.support.cluster import postgresql
from tests.support.cluster.cluster import clean_environment

_PLAIN, _CONTROL, _BASELINE = "plain", "no profiler", "the baseline"
_COMPARISONS = ("default", "source", "peers", "memory", "tasks")
_FLEET = Path(__file__).with_name("fleet")
_MEMORY_OPTIONS = ("--memory", "--native-memory")
#: The code that starts another profiler in a worker.
_PEERS = OTHER_PROFILERS | {
    "pyroscope-io, signal sampler": OTHER_PROFILERS["pyroscope-io"].replace(
        ")", ", cpu_implementation=pyroscope.ProfilerImplementation.Signal)"
    ),
    "ddtrace, with tracer": OTHER_PROFILERS["ddtrace"].replace('"TRACE", ', "") + "import ddtrace.auto",
}
_STARTS = _PEERS | {
    "memray": "import memray, os; worker.tracker = memray.Tracker(os.path.expanduser('~/memray.bin')).__enter__()"
}
#: Code is still being loaded during this time.
_LOADING_SECONDS = sized(10, 0)
_DDTRACE_UPLOAD_SECONDS = sized(60, 1)
_TASKS = sized(100_000, 100)

#: The CPU seconds per request, by instance and by part.
_Measurement = dict[str, Counter[str]]


class _Instance(NamedTuple):
    url: str
    master: psutil.Process
    has_uploader: bool

    def cpu_seconds(self) -> Counter[str]:
        family = [self.master, *self.master.children(recursive=True)]
        return cpu_seconds(family, uploader_of(self.master) if self.has_uploader else None)


class _Start:
    """Instances that get the same requests."""

    def __init__(self, instances: dict[str, _Instance], paths: list[str], seed: int) -> None:
        self._instances, self._paths, self._rng = instances, paths, random.Random(seed)
        self.send(0)  # the first response waits for the start
        self.started = time.monotonic()

    def beside(self, instances: dict[str, _Instance], seed: int) -> _Start:
        """Return a start with further instances."""
        return _Start(self._instances | instances, self._paths, seed)

    def send(self, seconds: float) -> int:
        """Return how many requests each instance has served, which is at least one."""
        requests, end = 0, time.monotonic() + seconds
        while not requests or time.monotonic() < end:
            path = self._rng.choice(self._paths)
            for instance in self._rng.sample(list(self._instances.values()), len(self._instances)):
                with urllib.request.urlopen(instance.url + path, timeout=120) as response:
                    response.read()
            requests += 1
        return requests

    def measure(self, unmeasured_seconds: float, seconds: float) -> _Measurement:
        self.send(unmeasured_seconds)
        before = {name: instance.cpu_seconds() for name, instance in self._instances.items()}
        requests = self.send(seconds)
        used = {name: instance.cpu_seconds() - before[name] for name, instance in self._instances.items()}
        return {name: Counter({part: parts[part] / requests for part in parts}) for name, parts in used.items()}


@contextmanager
def _served(options: argparse.Namespace, comparison: str, profiler: str, url: str, seed: int) -> Iterator[_Instance]:
    with socket.create_server(("127.0.0.1", 0)) as listener, tempfile.TemporaryDirectory() as home:
        start = _STARTS.get(profiler, "").format(url=url)
        (config := Path(home, "config.py")).write_text(f"def post_fork(server, worker): exec({start!r})", "utf-8")
        command = [options.gunicorn, f"--config={config}", f"--bind=fd://{listener.fileno()}", "--log-level=warning"]
        command += [f"--worker-class={options.worker_class}", "--timeout=120", options.application]
        checkout = options.baseline if profiler == _BASELINE else None
        if has_uploader := profiler in (PHLARE, _BASELINE, *_MEMORY_OPTIONS):
            memory_option = "--memory" if profiler == _BASELINE else profiler
            flags = {"source": ["--source", "--sql"], "memory": [memory_option]}.get(comparison, [])
            command = [phlare_of(checkout), "run", f"--url={url}", *flags, "--", *command]
        environment = clean_environment() | dict(pair.split("=", 1) for pair in options.env)
        environment |= {"HOME": home, "PYTHONHASHSEED": str(seed)}
        if options.folder is None:  # the fleet's application creates its database in the working directory
            environment |= {"PYTHONPATH": python_path(checkout, _FLEET), "TRACING": "0"}
        with psutil.Popen(command, cwd=options.folder or home, env=environment, pass_fds=[listener.fileno()]) as master:
            try:
                yield _Instance(f"http://127.0.0.1:{listener.getsockname()[1]}", master, has_uploader)
            finally:
                master.terminate()


def _profilers(options: argparse.Namespace, comparison: str) -> tuple[str, ...]:
    if comparison == "memory":
        optional = {_BASELINE: options.baseline, "memray": options.memray}
        return (*_MEMORY_OPTIONS, *(name for name, is_chosen in optional.items() if is_chosen))
    return PHLARE, _BASELINE if options.baseline else _CONTROL


@contextmanager
def _all_served(
    options: argparse.Namespace, comparison: str, profilers: Iterable[str], url: str, seed: int
) -> Iterator[dict[str, _Instance]]:
    with ExitStack() as running:
        yield {name: running.enter_context(_served(options, comparison, name, url, seed)) for name in profilers}


def _compare(options: argparse.Namespace, comparison: str, paths: list[str], url: str) -> None:
    ageing, young, steady = {}, [], []
    peers, seconds = (_PEERS, _DDTRACE_UPLOAD_SECONDS) if comparison == "peers" else ((), options.seconds)
    with ExitStack() as running:
        for seed in range(1, options.starts + 1):
            names = (_PLAIN, *_profilers(options, comparison))
            instances = running.enter_context(_all_served(options, comparison, names, url, seed))
            ageing[seed] = _Start(instances, paths, seed)
            if not peers:
                young.append(ageing[seed].measure(_LOADING_SECONDS, options.seconds))
        if young:
            _report(comparison, YOUNG, young)
        for seed, start in ageing.items():
            wait_for_warm_up(start.started)
            # The peers have no warm-up, and would use CPU time while they wait.
            with _all_served(options, comparison, peers, url, seed) as instances:
                steady.append(start.beside(instances, seed).measure(SETTLING_SECONDS, seconds))
    added = _report(comparison, STEADY, steady)
    if peers:
        best_default = min(added[name] for name in OTHER_PROFILERS)
        show("peers: overhead relative to the better peer's default", added[PHLARE] / best_default, "x", "<= 1")


def _script_cpu_seconds(checkout: Path | None, launcher: list[str]) -> float:
    """Return the CPU time of the script's process. That includes the launcher, but not the uploader."""
    command = [*launcher, sys.executable, str(_FLEET / "many_tasks.py"), str(_TASKS)]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with tempfile.TemporaryDirectory() as home:
        environment = clean_environment() | {"HOME": home, "PYTHONPATH": python_path(checkout)}
        subprocess.run(command, cwd=home, env=environment, capture_output=True, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _compare_tasks(options: argparse.Namespace, url: str) -> None:
    checkouts = {PHLARE: None} | ({_BASELINE: options.baseline} if options.baseline else {})
    plain_seconds, ratios = [], {name: [] for name in checkouts}
    for _ in range(options.starts):
        plain_seconds.append(_script_cpu_seconds(None, []))
        for name, checkout in checkouts.items():
            seconds = _script_cpu_seconds(checkout, [phlare_of(checkout), "run", f"--url={url}", "--"])
            ratios[name].append(seconds / plain_seconds[-1])
    show("tasks: CPU time without a profiler", statistics.median(plain_seconds), "s")
    for name, values in ratios.items():
        goal, note = "<= 1.25" if name == PHLARE else "", "starts: " + " ".join(f"{value:.2f}" for value in values)
        show(f"tasks: CPU time with {name}, relative to that", statistics.median(values), "x", goal, note)


def _report(comparison: str, phase: str, starts: list[_Measurement]) -> dict[str, float]:
    """Print the figures, and return the per cent that each profiler adds."""
    title, means = f"{comparison}, {phase}", {}
    plain_ms = 1000 * statistics.mean(start[_PLAIN].total() for start in starts)
    show(f"{title}: CPU time per request without a profiler", plain_ms, "ms")
    for name in [name for name in starts[0] if name != _PLAIN]:
        added = [100 * (start[name].total() / start[_PLAIN].total() - 1) for start in starts]
        notes = [_spread(added)]
        for part in (SAMPLERS, UPLOADER):
            if share := statistics.mean(start[name][part] / start[_PLAIN].total() for start in starts):
                notes.append(f"{part} {100 * share:.2f}")
        means[name] = statistics.mean(added)
        show(f"{title}: added by {name}", means[name], "%", note="; ".join(notes))
    if _BASELINE in means:
        current = "--memory" if comparison == "memory" else PHLARE
        show(f"{title}: overhead relative to the baseline", means[current] / means[_BASELINE], "x")
        # The instances of one start share the machine's load, so their difference varies less than either.
        points = [100 * (start[current].total() - start[_BASELINE].total()) / start[_PLAIN].total() for start in starts]
        show(f"{title}: added beyond the baseline", statistics.mean(points), "points", note=_spread(points))
    return means


def _spread(values: list[float]) -> str:
    """Describe the values of all starts, and the standard error of their mean."""
    listing = "starts: " + " ".join(f"{value:.1f}" for value in values)
    if len(values) == 1:
        return listing
    return f"{listing}; standard error {statistics.stdev(values) / len(values) ** 0.5:.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("application", nargs="?", default="store_app")
    parser.add_argument("--asyncio", action="store_true", help="measure a FastAPI application with PostgreSQL")
    parser.add_argument("--gunicorn", default=Path(sys.executable).with_name("gunicorn"))
    parser.add_argument("--worker-class", default="sync")
    parser.add_argument("--folder", help="the application's working directory")
    parser.add_argument("--paths", type=Path, help="a file with the paths to request, one per line")
    parser.add_argument("--env", action="append", default=[], metavar="NAME=VALUE")
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="another checkout, with its own .venv")
    parser.add_argument("--only", action="append", choices=_COMPARISONS)
    parser.add_argument("--memray", action="store_true", help="it must be installed beside the application")
    parser.add_argument("--starts", type=int, default=sized(6, 1), help="per comparison")
    parser.add_argument("--seconds", type=int, default=sized(30, 1), help="per measurement; a multiple of 10")
    options = parser.parse_args()
    paths = options.paths.read_text("utf-8").split() if options.paths else [f"/shelves/{n}/{n}/" for n in range(50)]
    with discarding_server() as url, ExitStack() as running:
        if options.asyncio:
            options.application, options.worker_class = "orders_app", "uvicorn.workers.UvicornWorker"
            options.env.append(f"DATABASE_URL={running.enter_context(postgresql.running()).direct}")
            paths = [f"/{kind}/{number}" for kind in ("orders", "customers") for number in range(50)]
        for comparison in options.only or _COMPARISONS:
            if comparison == "tasks":
                _compare_tasks(options, url)
            else:
                _compare(options, comparison, paths, url)


if __name__ == "__main__":
    main()
