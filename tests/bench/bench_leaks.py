"""How often ``phlare run --memory`` ranks the leaking line of a generated program first, within 20 % of its size, and
how much it slows the program: ``make bench ARGS="leaks --baseline ../checkout --peers tracemalloc memray"``.

The truth is ``sys.getsizeof`` of all that the line has retained. The peers run the same programs; memray must be
installed, and traces Python's allocators. A slowdown is the ratio of the median CPU times of alternating runs.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.bench.bench_end_to_end import show
from tests.bench.profiler_cpu import phlare_of, python_path
from tests.bench.size import sized
from tests.integration.agent.leaks import Measurement, generate, measure, sampled_lines
from tests.integration.agent.receiver import receiving

_TOLERANCE = 0.2
_THIS_CHECKOUT, _BASELINE = "phlare run --memory", "the baseline"


class _Score(NamedTuple):
    leak: str
    is_found: dict[str, bool]  #: by tool
    slowdown: float


def _profile(python: str, path: Path, checkout: Path | None) -> Measurement:
    with receiving() as receiver:
        command = [phlare_of(checkout), "run", "--url", receiver.url, "--memory", "--", python]
        result = measure(command, path, PYTHONPATH=python_path(checkout), PHLARE_AGENT_UPLOAD_SECONDS="300")
        return result._replace(lines=sampled_lines(receiver))


def _is_found(shown: Counter[int], line: int, true_bytes: int) -> bool:
    return shown.most_common(1)[0][0] == line and abs(shown[line] - true_bytes) <= _TOLERANCE * true_bytes


def _score(options: argparse.Namespace, seed: int) -> _Score:
    program, python = generate(seed), options.python
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder, "program.py")).write_text(program.source, encoding="utf-8")
        true_bytes = measure([python], path, "getsizeof").lines[program.leaking_line]
        runs = [(measure([python], path), _profile(python, path, None)) for _ in range(options.runs)]
        results = {_THIS_CHECKOUT: runs[0][1]} | {tool: measure([python], path, tool) for tool in options.peers}
        if options.baseline:
            results[_BASELINE] = _profile(python, path, options.baseline)
    plain, profiled = (statistics.median(run.cpu_seconds for run in side) for side in zip(*runs, strict=True))
    is_found = {tool: _is_found(result.lines, program.leaking_line, true_bytes) for tool, result in results.items()}
    return _Score(program.leak, is_found, profiled / plain)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=int, default=sized(100, 1))
    parser.add_argument("--runs", type=int, default=sized(3, 1), help="of each program, for its slowdown")
    parser.add_argument("--jobs", type=int, default=1, help="programs that run at the same time")
    parser.add_argument("--python", default=sys.executable)
    parser.add_argument("--baseline", type=Path, help="another checkout, with its .venv")
    parser.add_argument("--peers", nargs="*", choices=("tracemalloc", "memray"), default=["tracemalloc"])
    options = parser.parse_args()
    with ThreadPoolExecutor(options.jobs) as pool:
        scores = list(pool.map(partial(_score, options), range(options.programs)))
    for tool in scores[0].is_found:
        missed = Counter(score.leak for score in scores if not score.is_found[tool])
        goal = ">= 95" if tool == _THIS_CHECKOUT else ""
        show(f"leaks found by {tool}", 100 * (1 - missed.total() / len(scores)), "%", goal, f"missed: {dict(missed)}")
    slowdowns = {seed: score.slowdown for seed, score in enumerate(scores)}
    slowest = sorted(slowdowns, key=slowdowns.__getitem__, reverse=True)
    show("slowdown, median", statistics.median(slowdowns.values()), "x")
    note = ", ".join(f"seed {seed}: {slowdowns[seed]:.2f}" for seed in slowest[:10])
    show("slowdown, largest", slowdowns[slowest[0]], "x", "<= 2", note)


if __name__ == "__main__":
    main()
