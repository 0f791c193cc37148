"""What a server costs before it has any load: ``make bench ARGS="footprint --beside CHECKOUT"``.

That is its idle memory, and the CPU time of short commands, of a small push and query, and of starting the process that
reads large files. Two servers take turns. Each CPU time is the median of the rounds after the first.
"""

from __future__ import annotations

import resource
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from statistics import median

import psutil

from tests.bench.bench_end_to_end import show
from tests.bench.bench_fleet import server_cpu_seconds
from tests.bench.checkouts import argument_parser, checkouts, running
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster, clean_environment
from tests.support.cluster.marked_profiles import PROFILE_TYPE, marked_profile, push

_ROUNDS, _REQUESTS = sized(11, 1), sized(200, 2)
#: The first runs of the periodic jobs load their modules.
_REST_SECONDS = sized(20, 0)
_COMMANDS = {
    "phlare --help": ("phlare", "--help"),
    "tenant show": ("phlareweb", "tenant", "show", "anonymous"),
    "ring status": ("phlareweb", "ring", "status"),
    # It exits at the end of its input.
    "start of a file reader": ("python", "-m", "ingest.adapters.files.file_reader", "60", str(1 << 30)),
}

#: Does something once with a checkout and its server, and returns the CPU time in milliseconds.
Measurement = Callable[[Path, Cluster], float]


def memory_mib(cluster: Cluster) -> float:
    supervisor = psutil.Process(cluster.supervisor_pid)
    size_bytes = 0
    for process in (supervisor, *supervisor.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):  # a short-lived helper
            size_bytes += process.memory_full_info().pss
    return size_bytes / 2**20


def command_ms(command: tuple[str, ...], checkout: Path, cluster: Cluster) -> float:
    program, *arguments = command
    environment = clean_environment() | {"PHLARE_DATA_DIR": str(cluster.data_dir), "OPENBLAS_NUM_THREADS": "1"}
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    line = [checkout / ".venv" / "bin" / program, *arguments]
    subprocess.run(line, cwd=checkout, env=environment, input=b"", capture_output=True, check=True)
    return 1e3 * (sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)


def request_ms(send: Callable[[Cluster], int], _checkout: Path, cluster: Cluster) -> float:
    before = server_cpu_seconds(cluster).total()
    assert {send(cluster) for _ in range(_REQUESTS)} == {200}
    return 1e3 * (server_cpu_seconds(cluster).total() - before) / _REQUESTS


def send_push(cluster: Cluster) -> int:
    return push(cluster, marked_profile("work", time.time_ns()), {"service_name": "small"})


def send_query(cluster: Cluster) -> int:
    return cluster.request("GET", f"/api/v1/flamegraph?profile_type={PROFILE_TYPE}&from=now-1h")[0]


def show_sides(name: str, unit: str, values: Mapping[str, list[float]]) -> None:
    for checkout, own in values.items():
        show(f"{name}, {checkout}", median(own), unit)
    if len(values) > 1:
        ratios = [ours / other for ours, other in zip(*values.values(), strict=True)]
        show(f"{name}, ratio", median(ratios), "x", note=f"{min(ratios):.2f} to {max(ratios):.2f}")


def main() -> None:
    paths = checkouts(argument_parser(__doc__).parse_args())
    measurements: dict[str, Measurement] = {name: partial(command_ms, line) for name, line in _COMMANDS.items()}
    measurements |= {"a push": partial(request_ms, send_push), "a small query": partial(request_ms, send_query)}
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as servers:
        clusters = {name: servers.enter_context(running(path, Path(scratch, name))) for name, path in paths.items()}
        time.sleep(_REST_SECONDS)
        show_sides("idle memory", "MiB", {name: [memory_mib(cluster)] for name, cluster in clusters.items()})
        for title, measure in measurements.items():
            cpu_ms = defaultdict(list)
            for number in range(1 + _ROUNDS):
                for name in sorted(paths, reverse=number % 2 == 1):
                    cpu_ms[name].append(measure(paths[name], clusters[name]))
            show_sides(f"CPU time of {title}", "ms", {name: cpu_ms[name][1:] for name in paths})


if __name__ == "__main__":
    main()
