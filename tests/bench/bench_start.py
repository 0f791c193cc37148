"""The duration of a second start, with nothing to prepare: from the command ``up`` to "phlareweb is ready".

Run as a script: one JSON line per figure. Two cases are measured in turns: with Python's usual bytecode cache, and with
no cached bytecode and none written, as in a read-only folder or with ``PYTHONDONTWRITEBYTECODE``. Wall-clock time is
meaningful only on a quiet machine; on a busy one, CPU time shows the effect of a change better.
``python -m tests.bench.bench_start ANOTHER_CHECKOUT`` also measures that checkout, in the same turns.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import psutil

from tests.bench.size import sized
from tests.support.cluster.cluster import free_port

ROOT = Path(__file__).resolve().parents[2]
ROUNDS = int(os.environ.get("PHLARE_BENCH_ROUNDS", sized(5, 1)))
GOAL_SECONDS = 8.0
READY = b"phlareweb is ready"


@dataclass(slots=True)
class Case:
    """One way to start, and the durations of its runs."""

    name: str
    checkout: Path
    data_dir: Path
    environment: dict[str, str]
    seconds: list[float] = field(default_factory=list)
    cpu_seconds: list[float] = field(default_factory=list)

    def run(self) -> tuple[float, float]:
        """Start the server, wait until it is ready, and stop it. Returns wall-clock seconds and CPU seconds."""
        python = self.checkout / ".venv/bin/python"
        command = [str(python), "manage.py", "up", "--port", str(free_port()), "--grpc-port", str(free_port())]
        clean = {name: value for name, value in os.environ.items() if not name.startswith(("PHLARE_", "PYTHON"))}
        environment = {**clean, "PHLARE_DATA_DIR": str(self.data_dir), **self.environment}
        started = time.monotonic()
        with subprocess.Popen(
            command, cwd=self.checkout, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        ) as up:
            assert up.stdout is not None
            written = []
            for line in up.stdout:
                written.append(line)
                if READY in line:
                    took = time.monotonic() - started
                    cpu = sum(map(_cpu_seconds, [up.pid, *(one.pid for one in psutil.Process(up.pid).children(True))]))
                    up.send_signal(signal.SIGTERM)
                    up.stdout.read()
                    return took, cpu
        raise RuntimeError(b"".join(written).decode())


def _cpu_seconds(pid: int) -> float:
    """Return the CPU seconds used by a process and its terminated children."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return sum(psutil.Process(pid).cpu_times()[:4])
    return 0.0


def _cases(folder: Path, checkout: Path) -> Iterator[Case]:
    label = "" if checkout == ROOT else f"_of_{checkout.name}"
    data_dir = folder / f"data{label}"
    nothing = folder / "no-bytecode"  # never made
    yield Case(f"second_start{label}", checkout, data_dir, {})
    without = {"PYTHONDONTWRITEBYTECODE": "1", "PYTHONPYCACHEPREFIX": str(nothing)}
    yield Case(f"second_start_without_bytecode{label}", checkout, data_dir, without)


def main() -> None:
    """Measure and print."""
    folder = Path(tempfile.mkdtemp(prefix="phlareweb-bench-start-"))
    try:
        checkouts = [ROOT, *(Path(name).resolve() for name in sys.argv[1:])]
        cases = [case for checkout in checkouts for case in _cases(folder, checkout)]
        for case in cases:
            case.run()  # the first start does the one-time preparation
        for _ in range(ROUNDS):
            for case in cases:
                took, cpu = case.run()
                case.seconds.append(took)
                case.cpu_seconds.append(cpu)
        for case in cases:
            figure = {
                "name": case.name,
                "value": round(min(case.seconds), 2),
                "unit": "s",
                "median": round(statistics.median(case.seconds), 2),
                "runs": len(case.seconds),
                "cpu_seconds": round(min(case.cpu_seconds), 2),
            }
            print(json.dumps({**figure, "goal": GOAL_SECONDS} if case.checkout == ROOT else figure), flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
