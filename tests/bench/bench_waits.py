"""How well the profiler divides a call's duration among its lines: ``make bench ARGS="waits --baseline ../checkout"``.

The truth is the critical path that each program records for itself. A program's error is the largest difference between
the two shares of one of its lines. The programs are generated ones, and servers built with real libraries.

Scripts that wait in other libraries time their own steps. Their tables may have gaps, but no line with too much time.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.bench.bench_end_to_end import show
from tests.bench.library_waits import LIBRARIES, Outcome, measure_libraries
from tests.bench.profiler_cpu import python_path
from tests.bench.size import sized
from tests.integration.agent.waits import STACKS, LineSeconds, measure_generated, measure_stack
from tests.support.cluster.cluster import ROOT

_TOLERANCE_POINTS = 10
_LOOPS = ("asyncio", "uvloop")


def _errors_in_points(measurements: Iterable[Callable[[], LineSeconds]], jobs: int) -> list[float]:
    with ThreadPoolExecutor(jobs) as pool:
        return list(pool.map(lambda measure: 100 * measure().error, measurements))


def _show_generated(profiler: str, path: str, options: argparse.Namespace, has_goal: bool) -> None:
    measurements = (
        partial(measure_generated, sys.executable, _LOOPS[seed % len(_LOOPS)], seed, "added", path)
        for seed in range(options.programs)
    )
    errors = _errors_in_points(measurements, options.jobs)
    accurate = sum(error <= _TOLERANCE_POINTS for error in errors)
    note = f"median error {statistics.median(errors):.1f}, largest {max(errors):.1f} (seed {errors.index(max(errors))})"
    name = f"{profiler}: generated programs within {_TOLERANCE_POINTS} points"
    show(name, 100 * accurate / len(errors), "%", ">= 95" if has_goal else "", note)


def _show_stacks(profiler: str, path: str, options: argparse.Namespace, has_goal: bool) -> None:
    for stack in options.stacks:
        errors = _errors_in_points((partial(measure_stack, stack, loop, path) for loop in _LOOPS), options.jobs)
        note = ", ".join(f"{loop} {error:.1f}" for loop, error in zip(_LOOPS, errors, strict=True))
        show(f"{profiler}: {stack}", max(errors), "points", f"<= {_TOLERANCE_POINTS}" if has_goal else "", note)


def _show_libraries(libraries: Sequence[str]) -> None:
    outcomes = []
    for result in measure_libraries(libraries):
        outcomes.append(result.outcome)
        steps = (f"{step} {result.shown.get(step, 0):.2f} of {true:.2f} s" for step, true in result.true.items())
        note = f"{result.outcome}: {', '.join(steps)}"
        show(f"{result.library}: wrong lines", int(result.outcome is Outcome.WRONG), "tables", "<= 0", note)
    show("libraries whose waits are all on their lines", outcomes.count(Outcome.RIGHT), f"of {len(outcomes)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=int, default=sized(100, 1))
    parser.add_argument("--stacks", nargs="*", choices=STACKS, default=sized(list(STACKS), ["aiohttp_server"]))
    parser.add_argument("--libraries", nargs="*", choices=LIBRARIES, default=sized(list(LIBRARIES), []))
    parser.add_argument("--jobs", type=int, default=6, help="programs that run at the same time; they mostly wait")
    parser.add_argument("--baseline", type=Path, help="another checkout, with its C extension built")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as own_tests:
        # The programs import the reference from this checkout's tests, whichever profiler they run under.
        Path(own_tests, "tests").symlink_to(ROOT / "tests")
        checkouts = {"this checkout": ROOT} | ({"the baseline": options.baseline} if options.baseline else {})
        for profiler, checkout in checkouts.items():
            path = python_path(checkout, Path(own_tests))
            if options.programs:
                _show_generated(profiler, path, options, has_goal=checkout is ROOT)
            _show_stacks(profiler, path, options, has_goal=checkout is ROOT)
    if options.libraries:
        _show_libraries(options.libraries)


if __name__ == "__main__":
    main()
