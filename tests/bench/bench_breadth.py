"""CPU time of every command, page, upload format, export and MCP tool, on a small input and on ten times that.

Run ``python -m tests.bench breadth``. Each size gets a new server with three replicas, the demo's history and generated
profiles. A figure is the CPU time of all server processes and of the command, as the median of rounds with different
inputs. The table at the end is sorted by cost. With ``--beside``, two servers take turns.
"""

from __future__ import annotations

import argparse
import json
import re
import resource
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

import psutil

from ingest.profiles.formats.detect import FileFormat
from tests.bench.breadth.cases import (
    Case,
    CaseFailedError,
    Inputs,
    Installation,
    commands,
    requests,
    unusual_uploads,
    upload,
)
from tests.bench.breadth.files import WRITERS, call_tree
from tests.bench.checkouts import checkouts, running
from tests.bench.side_by_side import formatted
from tests.bench.size import sized
from tests.support.waiting import wait_for


class Size(NamedTuple):
    stacks: int  #: of a generated profile
    interval_seconds: int  #: between the demo's profiles


SIZES = sized({"small": Size(1500, 150), "large": Size(15_000, 15)}, {"small": Size(50, 300)})
_WAITS_FOR_CHECKS = sized(True, False)
_OURS, _OTHER = "this checkout", "other checkout"
#: A server counts as idle if it uses less than this share of a core for this long.
_IDLE_CORES, _IDLE_MS = 0.1, 100

#: Milliseconds of CPU time, by case, size and checkout.
Costs = dict[str, dict[str, dict[str, float]]]


def server_seconds(installation: Installation) -> float:
    """Return the CPU time of a server's processes, including those that have exited."""
    root, seconds = psutil.Process(installation.cluster.supervisor_pid), 0.0
    for process in (root, *root.children(recursive=True)):
        with suppress(psutil.NoSuchProcess, OSError):
            # The process's own clock, as from `clock_getcpuclockid`, is finer than the 10 ms of `cpu_times`.
            seconds += time.clock_gettime(~process.pid << 3 | 2) + sum(process.cpu_times()[2:4])
    return seconds


def cpu_ms(installation: Installation, work: Callable[[], object]) -> float:
    """Return the CPU time that the server and any command spend while ``work`` runs."""

    def seconds() -> float:
        return server_seconds(installation) + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    before = seconds()
    work()
    return 1000 * (seconds() - before)


def wait_until_idle(installation: Installation) -> None:
    """Wait for a pause in the periodic checks, whose CPU time would count for the next case."""

    def is_idle() -> bool:
        return cpu_ms(installation, partial(time.sleep, _IDLE_MS / 1000)) < _IDLE_MS * _IDLE_CORES

    wait_for(is_idle, "the server is idle", 600)


def fill(installations: Mapping[str, Installation], size: Size) -> dict[str, float]:
    """Run the demo for each checkout, and return its CPU time."""
    costs = {}
    for checkout, installation in installations.items():
        started = time.monotonic()
        demo = partial(installation.run, "phlareweb", "demo", f"--interval={size.interval_seconds}")
        costs[checkout] = cpu_ms(installation, demo)
        seconds = round(time.monotonic() - started, 1)
        print(json.dumps({"name": f"duration of the demo, {checkout}", "value": seconds, "unit": "s"}), flush=True)
    return costs


def generated_inputs(size: Size, seed: int, number: int) -> Inputs:
    tree = call_tree(size.stacks, f"{seed} {number}")
    return Inputs(number, tree, cache(lambda file_format: WRITERS[file_format](tree)))


def measure(case: Case, installations: Mapping[str, Installation], rounds: Sequence[Inputs]) -> dict[str, float]:
    """Return a case's median cost in each checkout in which it succeeds."""
    costs: dict[str, list[float]] = {checkout: [] for checkout in installations}
    for inputs in rounds:
        for checkout in sorted(costs, reverse=bool(inputs.number % 2)):
            installation = installations[checkout]
            try:
                work = case.prepare(installation, inputs)
                if _WAITS_FOR_CHECKS:
                    wait_until_idle(installation)
                costs[checkout].append(cpu_ms(installation, work))
            except CaseFailedError as error:
                print(f"{case.name} failed in {checkout}: {error}", file=sys.stderr)
                del costs[checkout]
    return {checkout: statistics.median(values) for checkout, values in costs.items()}


def measure_size(name: str, options: argparse.Namespace, costs: Costs) -> None:
    """Add the cost of each selected case to ``costs``."""
    size = SIZES[name]

    def record(case_name: str, by_checkout: dict[str, float]) -> None:
        costs[case_name][name] = by_checkout
        if ours := by_checkout.get(_OURS):
            figure = {"name": f"{case_name}, {name}", "value": round(ours, 1), "unit": "ms"}
            if other := by_checkout.get(_OTHER):
                figure |= {"other": round(other, 1), "ratio_to": round(ours / other, 2)}
            print(json.dumps(figure), flush=True)

    with tempfile.TemporaryDirectory() as scratch, ExitStack() as servers:
        installations = {
            label: Installation(checkout, servers.enter_context(running(checkout, Path(scratch, str(at), "data"), 1)))
            for at, (label, checkout) in enumerate(checkouts(options).items())
        }
        record("phlareweb demo", fill(installations, size))
        rounds = [generated_inputs(size, options.seed, number) for number in range(options.rounds)]
        for installation in installations.values():
            for inputs in rounds:
                upload(FileFormat.PPROF, installation, inputs)()
        # A trial has no time for every command.
        for case in (*requests(installations[_OURS]), *list(commands())[:: sized(1, 6)], *unusual_uploads()):
            if re.search(options.only, case.name):
                record(case.name, measure(case, installations, rounds))


def show_table(costs: Costs, sizes: Sequence[str]) -> None:
    """Print all costs, the highest first."""
    print(f"\n| CPU time, ms | {' | '.join(sizes)} |", "| --- |" + " ---: |" * len(sizes), sep="\n")
    for name, cost in sorted(costs.items(), key=lambda item: -item[1][sizes[-1]].get(_OURS, 0)):
        print(f"| {name} | {' | '.join(_cell(cost[size]) for size in sizes)} |")


def _cell(by_checkout: Mapping[str, float]) -> str:
    ours, other = by_checkout.get(_OURS), by_checkout.get(_OTHER)
    if ours is None:
        return "failed"
    return formatted(ours) + (f" ({ours / other:.2f} of {formatted(other)})" if other else "")


def main() -> None:
    """Print all figures. Exits with 1 if a case fails in this checkout."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", type=Path, help="another checkout, with its .venv")
    parser.add_argument("--seed", type=int, default=1, help="of the generated profiles")
    parser.add_argument("--rounds", type=int, default=sized(3, 1))
    parser.add_argument("--only", default="", metavar="REGEX", help="measure the demo and the cases that match")
    parser.add_argument("--size", choices=SIZES, help="measure only this size")
    options = parser.parse_args()
    sizes = [options.size] if options.size else list(SIZES)
    costs: Costs = defaultdict(dict)
    for size in sizes:
        measure_size(size, options, costs)
    show_table(costs, sizes)
    sys.exit(any(_OURS not in cost[size] for cost in costs.values() for size in sizes))


if __name__ == "__main__":
    main()
