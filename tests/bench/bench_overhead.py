"""What profilers add to the CPU time per request of any WSGI application, at a third of its capacity:
``make bench ARGS="overhead --gunicorn /site/venv/bin/gunicorn --folder /site --paths paths.txt mysite.wsgi"``.

One client sends each request to three instances in turn: one without a profiler, one under ``phlare run``, and one with
another profiler, which must be installed beside the application. The uploader's CPU time is included. The default is
the fleet's Django application.
"""

from __future__ import annotations

import argparse
import random
import socket
import statistics
import sys
import tempfile
import time
import urllib.request
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.bench.bench_agent import OTHER_PROFILERS, PHLARE, discarding_server, uploader_of
from tests.bench.bench_end_to_end import show
from tests.bench.size import sized
from tests.support.cluster.cluster import clean_environment

_PLAIN, _UPLOADER = "", "its uploader"
_WARM_UP_SECONDS = sized(15, 0)


class _Instance(NamedTuple):
    url: str
    master: psutil.Process


@contextmanager
def _served(options: argparse.Namespace, profiler: str, profiles_to: str) -> Iterator[_Instance]:
    with socket.create_server(("127.0.0.1", 0)) as listener, tempfile.TemporaryDirectory() as home:
        start = OTHER_PROFILERS.get(profiler, "").format(url=profiles_to)
        (config := Path(home, "config.py")).write_text(f"def post_fork(server, worker): exec({start!r})", "utf-8")
        command = [options.gunicorn, f"--config={config}", f"--bind=fd://{listener.fileno()}", "--log-level=warning"]
        if profiler == PHLARE:
            command[:0] = [Path(sys.executable).with_name("phlare"), "run", f"--url={profiles_to}", "--"]
        environment = clean_environment() | dict(pair.split("=", 1) for pair in options.env)
        environment |= {"HOME": home, "PYTHONHASHSEED": "1"}
        if options.folder is None:  # the fleet's application creates its database in the working directory
            environment |= {"PYTHONPATH": str(Path(__file__).with_name("fleet")), "TRACING": "0"}
        command.append(options.application)
        with psutil.Popen(command, cwd=options.folder or home, env=environment, pass_fds=[listener.fileno()]) as master:
            try:
                yield _Instance(f"http://127.0.0.1:{listener.getsockname()[1]}", master)
            finally:
                master.terminate()


def _send(instances: list[_Instance], paths: list[str], seconds: float, rng: random.Random) -> int:
    """Return how many requests each instance has served, which is at least one."""
    requests, end = 0, time.monotonic() + seconds
    while not requests or time.monotonic() < end:
        path = rng.choice(paths)
        for instance in rng.sample(instances, len(instances)):
            with urllib.request.urlopen(instance.url + path, timeout=120) as response:
                response.read()
        requests += 1
    return requests


def _cpu_seconds(instances: dict[str, _Instance]) -> dict[str, float]:
    families = {name: [master, *master.children(recursive=True)] for name, (_, master) in instances.items()}
    families[_UPLOADER] = [uploader_of(instances[PHLARE].master)]
    families[PHLARE] += families[_UPLOADER]
    return {name: sum(sum(process.cpu_times()[:2]) for process in family) for name, family in families.items()}


def _one_start(options: argparse.Namespace, other: str, profiles_to: str, rng: random.Random) -> dict[str, float]:
    """Return the CPU seconds per request, by profiler."""
    paths = options.paths.read_text("utf-8").split() if options.paths else [f"/shelves/{n}/{n}/" for n in range(50)]
    with ExitStack() as running:
        instances = {
            name: running.enter_context(_served(options, name, profiles_to)) for name in (_PLAIN, PHLARE, other)
        }
        for seconds in (0, _WARM_UP_SECONDS):  # the first response waits for the start
            _send(list(instances.values()), paths, seconds, rng)
        before = _cpu_seconds(instances)
        requests = _send(list(instances.values()), paths, options.seconds, rng)
        return {name: (used - before[name]) / requests for name, used in _cpu_seconds(instances).items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("application", nargs="?", default="store_app")
    parser.add_argument("--gunicorn", default=Path(sys.executable).with_name("gunicorn"))
    parser.add_argument("--folder", help="the application's working directory")
    parser.add_argument("--paths", type=Path, help="a file with the paths to request, one per line")
    parser.add_argument("--env", action="append", default=[], metavar="NAME=VALUE")
    parser.add_argument("--starts", type=int, default=sized(3, 1), help="per other profiler")
    parser.add_argument("--seconds", type=int, default=sized(60, 1), help="per start; ddtrace uploads once per minute")
    options, rng = parser.parse_args(), random.Random(1)
    added: defaultdict[str, list[float]] = defaultdict(list)
    plain_ms = []
    with discarding_server() as profiles_to:
        for other in [*OTHER_PROFILERS] * options.starts:
            seconds = _one_start(options, other, profiles_to, rng)
            plain = seconds.pop(_PLAIN)
            plain_ms.append(1000 * plain)
            for name, used in seconds.items():
                added[name].append(100 * (used / plain - (name != _UPLOADER)))
    show("CPU time per request without a profiler", statistics.mean(plain_ms), "ms")
    for name, shares in added.items():
        note = f"from {min(shares):.1f} to {max(shares):.1f}"
        show(f"added by {name}", statistics.mean(shares), "%", "<= 3" if name == PHLARE else "", note)


if __name__ == "__main__":
    main()
