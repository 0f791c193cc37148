"""``make up`` in a new clone of the last commit, with an empty home folder: ``python -m tests.bench first_start``.

Measures the seconds from the command to the first page, to the first acknowledged push and to its flame graph, then the
memory and CPU of the idle server. All of it is repeated for a second start. The times include downloads, and are
meaningful only on a quiet machine. ``--installed`` uses this checkout and its environment instead of a clone.
``--kernels FOLDER`` starts from a copy of a kernel cache, such as one from which some kernels were removed.
"""

from __future__ import annotations

import argparse
import http.client
import json
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import psutil

from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment, free_port
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push

GOALS = {"first_page": 30.0, "first_flame_graph": 40.0}
IDLE_GOALS = {"MiB": 573.0, "% of a core": 2.7}
PATIENCE_SECONDS = 1800.0
#: How long the processes settle before the idle measurement, and how long that measurement lasts.
REST_SECONDS, IDLE_SECONDS = sized((15.0, 30.0), (0.0, 0.5))


def _command(folder: Path, options: argparse.Namespace, port: int) -> tuple[list[str], Path, dict[str, str]]:
    """Return the command, its working directory and its environment."""
    home, up = folder / "home", ["--port", str(port), "--grpc-port", str(free_port())]
    home.mkdir()
    inherited = {name: value for name, value in clean_environment().items() if not name.startswith(("XDG_", "PYTHON"))}
    environment = {**inherited, "HOME": str(home), "PHLARE_DATA_DIR": str(folder / "data")}
    environment["NUMBA_CACHE_DIR"] = str(folder / "kernels")
    if options.kernels:
        shutil.copytree(options.kernels, folder / "kernels")
    if options.installed:
        return [sys.executable, "manage.py", "up", *up], ROOT, environment
    subprocess.run(["git", "clone", "--quiet", ROOT, folder / "clone"], check=True)
    return ["make", "up", f"ARGS={' '.join(up)}"], folder / "clone", environment


def _seconds_until(holds: Callable[[], bool], up: subprocess.Popen[bytes], started: float) -> float:
    while up.poll() is None and time.monotonic() - started < PATIENCE_SECONDS:
        with suppress(OSError, http.client.HTTPException):
            if holds():
                return time.monotonic() - started
        time.sleep(0.25)
    raise RuntimeError("up has ended, or takes too long")


def _cpu_seconds(processes: list[psutil.Process]) -> float:
    total = 0.0
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            total += sum(process.cpu_times()[:4])
    return total


def _report(name: str, value: float, unit: str, goal: float | None, **more: float) -> None:
    print(json.dumps({"name": name, "value": round(value, 1), "unit": unit, "goal": goal, **more}), flush=True)


def _everybody(up: subprocess.Popen[bytes]) -> list[psutil.Process]:
    return [psutil.Process(up.pid), *psutil.Process(up.pid).children(recursive=True)]


def _measure(up: subprocess.Popen[bytes], server: Cluster, started: float, which: str) -> None:
    def is_shown() -> bool:
        now_ms = time.time_ns() // 1_000_000
        return bool(counted_marks(server, which, now_ms - 600_000, now_ms + 60_000)[0])

    def is_compiled() -> bool:
        with suppress(psutil.NoSuchProcess):
            return not any("compile_kernels" in one.cmdline() for one in _everybody(up))
        return False

    milestones: dict[str, Callable[[], bool]] = {
        f"{which}_page": lambda: b"<main" in server.request("GET", "/", headers={"Accept": "text/html"})[1],
        f"{which}_push": lambda: push(server, marked_profile(f"mark-{which}"), {"service_name": which}) == 200,
        f"{which}_flame_graph": is_shown,
        f"{which}_all_compiled": is_compiled,
    }
    for name, holds in milestones.items():
        seconds = _seconds_until(holds, up, started)
        _report(name, seconds, "s", GOALS.get(name), cpu_seconds=round(_cpu_seconds(_everybody(up)), 1))
    time.sleep(REST_SECONDS)
    processes = _everybody(up)
    before = _cpu_seconds(processes)
    time.sleep(IDLE_SECONDS)
    idle = {
        "idle_cpu": (100 * (_cpu_seconds(processes) - before) / IDLE_SECONDS, "% of a core"),
        "idle_memory": (sum(one.memory_full_info().pss for one in processes) / (1 << 20), "MiB"),
    }
    for name, (value, unit) in idle.items():
        _report(f"{which}_{name}", value, unit, IDLE_GOALS[unit])


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--installed", action="store_true")
    parser.add_argument("--kernels", type=Path)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="first-start-") as name:
        folder = Path(name)
        server = Cluster(folder / "data")
        command, checkout, environment = _command(folder, options, server.port)
        for which in ("first", "second"):
            started = time.monotonic()
            with subprocess.Popen(command, cwd=checkout, env=environment, stdout=sys.stderr) as up:
                try:
                    _measure(up, server, started, which)
                finally:
                    up.send_signal(signal.SIGTERM)  # make passes it on


if __name__ == "__main__":
    main()
