"""How much of a program's CPU time each profiler puts on the function that used it, and how close the figures of
servers and queue workers at 10 % load are to what their handlers measure.

Run as a script, with names of programs and services or without: one JSON line per figure. With the word ``crowded``,
two busy processes per core compete with the program. A service takes five minutes, because it is measured during its
warm-up, and again once the budget for stacks applies.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from phlareweb.agent.delivery.worker_groups import WARM_UP_SECONDS
from tests.bench.bench_end_to_end import show
from tests.bench.size import sized
from tests.integration.agent.accuracy import KINDS, score, true_costs
from tests.integration.agent.receiver import receiving, run
from tests.integration.agent.services import SERVICES, shown_shares

#: CPU seconds of each program and service.
SECONDS = float(os.environ.get("PHLARE_BENCH_SECONDS", sized(3, 0.5)))


def _phlare_run(program: list[str]) -> float:
    with receiving() as receiver:
        return score(true_costs(receiver.profile(program).stdout), receiver.cpu_seconds)


def _pyroscope(program: list[str]) -> float:
    with receiving() as receiver:
        done = run(program, PYROSCOPE_URL=receiver.url, PYROSCOPE_NAME="bench")
        return score(true_costs(done.stdout), receiver.cpu_seconds)


def _py_spy(program: list[str]) -> float:
    with tempfile.NamedTemporaryFile("r", encoding="utf-8") as file:
        py_spy = str(Path(sys.executable).with_name("py-spy"))
        done = run([py_spy, "record", "--subprocesses", "--nolineno", "-f", "raw", "-o", file.name, "--", *program])
        samples: Counter[str] = Counter()
        for line in Path(file.name).read_text("utf-8").splitlines():
            stack, _, count = line.rpartition(" ")
            samples.update({frame.partition(" ")[0]: int(count) for frame in stack.split(";")})
    return score(true_costs(done.stdout), lambda function: samples[function] / 100)


def measure_program(kind: str) -> None:
    """Print the score of each profiler."""
    program = [sys.executable, "known_costs.py", kind, str(SECONDS)]
    show(f"{kind}, phlare run", 100 * _phlare_run(program), "%", ">= 90")
    show(f"{kind}, pyroscope-io", 100 * _pyroscope(program), "%")
    show(f"{kind}, py-spy", 100 * _py_spy(program), "%")


def measure_service(service: str) -> None:
    """Print the largest error among the functions and routes of a service, before and under the budget."""
    for phase, skipped_seconds in (("warm-up", 0), ("steady state", sized(WARM_UP_SECONDS + 30, 1))):
        with receiving() as receiver, tempfile.TemporaryDirectory() as folder:
            shares = shown_shares(receiver, service, Path(folder), SECONDS, 0.1, skipped_seconds)
        samples = receiver.total("samples", "compute", __name__="process_cpu")
        unsampled = receiver.cpu_seconds("[not sampled]") / receiver.cpu_seconds()
        note = ", ".join(f"{name} {share:.0%}" for name, share in shares.items())
        note += f"; {samples} samples, {unsampled:.0%} stored without a stack"
        error = 100 * max(abs(share - 1) for share in shares.values())
        show(f"{service}, {phase}: largest error", error, "%", "" if skipped_seconds else "<= 10", note)


def main() -> None:
    """Measure what the command line names, or everything."""
    with ExitStack() as stack:
        for _ in range(2 * len(os.sched_getaffinity(0)) if "crowded" in sys.argv else 0):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"])).kill)
        everything = sized((*KINDS, "fixed_schedule", *SERVICES), (min(KINDS), min(SERVICES)))
        for name in [word for word in sys.argv[1:] if word != "crowded"] or everything:
            (measure_service if name in SERVICES else measure_program)(name)


if __name__ == "__main__":
    main()
