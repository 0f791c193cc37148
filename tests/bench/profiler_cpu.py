"""Reads the CPU time of a profiled server from the kernel, in nanosecond resolution."""

from __future__ import annotations

import os
import sys
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

import psutil

from phlareweb.agent.delivery.worker_groups import WARM_UP_SECONDS
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT

PROGRAM, SAMPLERS, UPLOADER = "program", "sampler threads", "uploader"
YOUNG, STEADY = "first minutes", "steady state"
#: The load before a measurement of the steady state, from which the profiler learns the routes.
SETTLING_SECONDS = sized(30, 0)


def phlare_of(checkout: Path | None) -> str:
    """Return the ``phlare`` command of another checkout, or of this one."""
    return str(checkout.resolve() / ".venv/bin/phlare" if checkout else Path(sys.executable).with_name("phlare"))


def python_path(checkout: Path | None, *folders: Path) -> str:
    """Return a ``PYTHONPATH`` for a program of this environment, which would otherwise prefer its own profiler."""
    return os.pathsep.join(str(folder.resolve()) for folder in (*folders, checkout or ROOT))


def wait_for_warm_up(started: float) -> None:
    """Leave a server idle until its warm-up ends halfway through ``SETTLING_SECONDS``. ``started`` is monotonic."""
    time.sleep(max(0, started + sized(WARM_UP_SECONDS, 0) - SETTLING_SECONDS / 2 - time.monotonic()))


def cpu_seconds(family: list[psutil.Process], uploader: psutil.Process | None) -> Counter[str]:
    """Return the CPU time so far of the program, of the profiler's threads in it, and of the uploader."""
    seconds = Counter({UPLOADER: _process_seconds(uploader) if uploader else 0})
    for task in (task for process in family for task in Path(f"/proc/{process.pid}/task").iterdir()):
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            if (task / "comm").read_text("utf-8").startswith("phlare-"):
                seconds[SAMPLERS] += int((task / "schedstat").read_text("utf-8").split()[0]) / 1e9
    seconds[PROGRAM] = sum(map(_process_seconds, family)) - seconds[SAMPLERS]
    return seconds


def _process_seconds(process: psutil.Process) -> float:
    return time.clock_gettime(~process.pid << 3 | 2)  # as `clock_getcpuclockid`; it includes ended threads
