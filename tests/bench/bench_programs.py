"""How much of a program's work reaches the server, for each way to run Python: below `phlare run`, and with
``pyroscope.configure`` at the top of its code.

Run as a script, with names of workloads or without: one JSON line a figure.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from tests.bench.bench_end_to_end import running, show
from tests.integration.agent.workloads import WORKLOADS, Profiled, below_phlare_run
from tests.support.cluster.cluster import Cluster


def measure(cluster: Cluster, name: str) -> None:
    """Print the shares of one workload's processor time that each profiler brings, and that have its labels."""
    workload = WORKLOADS[name]
    variables = {"PYROSCOPE_URL": f"http://127.0.0.1:{cluster.port}", "PYROSCOPE_NAME": f"pyroscope-{name}"}
    profilers = [
        ("phlare run", below_phlare_run(cluster, f"run-{name}"), ">= 90"),
        ("pyroscope.configure", Profiled(cluster, variables["PYROSCOPE_NAME"], variables=variables), ""),
    ]
    for profiler, profiled, goal in profilers:
        seconds = workload.work(profiled)
        show(f"{name}, {profiler}: seen", 100 * profiled.seen() / seconds, "%", goal)
        if workload.labels:
            show(f"{name}, {profiler}: with its labels", 100 * profiled.seen(workload.labels) / seconds, "%", goal)


def main() -> None:
    """Measure each workload."""
    with tempfile.TemporaryDirectory() as folder, running(1, Path(folder), 1) as cluster:
        for name in sys.argv[1:] or WORKLOADS:
            measure(cluster, name)


if __name__ == "__main__":
    main()
