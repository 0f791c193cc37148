"""Prints the CPU time of a CI run beside its budget: ``python -m tests.ci.cpu_report FILE [release]``.

Each line of the file has the name of a step or of a test file, and seconds that add up. The figures are scaled to the
reference core. They are a report, and never fail a run, because no scaling makes two machines equal.
"""

import statistics
import sys
import time
import timeit
import tomllib
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path

REFERENCE_LOOP = "sum(i * i for i in range(1_000_000))"
REFERENCE_SECONDS = 0.068
#: The name of the lines that each have one timing of that loop.
LOOP_NAME = "reference-loop"
BUDGETS_FILE = Path(__file__).with_name("budgets.toml")


def loop_seconds() -> float:
    """Return the CPU time of the reference loop on this machine."""
    return timeit.timeit(REFERENCE_LOOP, timer=time.thread_time, number=1)


def seconds_by_budget(lines: Iterable[str], names: Iterable[str]) -> Counter[str]:
    """Sum the lines. Each counts for the longest of ``names`` that it is in or equal to, or else for itself."""
    totals = Counter(dict.fromkeys(names, 0.0))
    longest_first = sorted(totals, key=len, reverse=True)
    for line in lines:
        path, *seconds = line.split()
        name = next((name for name in longest_first if f"{path}/".startswith(f"{name}/")), path)
        totals[name] += sum(map(float, seconds))
    return totals


def table(seconds: Mapping[str, float], budgets: Mapping[str, int], scale: float) -> Iterable[str]:
    """Yield the lines of the report. ``scale`` converts this machine's seconds to the reference core's."""
    rows = [(name, scale * used, budgets.get(name, 0)) for name, used in seconds.items()]
    rows.append(("total", sum(used for _, used, _ in rows), sum(budgets.values())))
    yield f"{'CPU seconds on the reference core':<40}{'used':>6}{'budget':>8}"
    for name, used, budget in rows:
        yield f"{name:<40}{used:>6.0f}{budget:>8}{'  over budget' if round(used) > budget else ''}"


def main(path: str, selection: str = "default") -> None:
    budgets = {name: columns[selection] for name, columns in tomllib.loads(BUDGETS_FILE.read_text("utf-8")).items()}
    lines = Path(path).read_text("utf-8").splitlines()
    seconds = seconds_by_budget((line for line in lines if not line.startswith(LOOP_NAME)), budgets)
    loops = [float(line.split()[1]) for line in lines if line.startswith(LOOP_NAME)]
    measured = statistics.median(loops or [loop_seconds()])
    print(f"The reference loop took {measured * 1000:.0f} ms during this run.")
    print(*table(seconds, budgets, REFERENCE_SECONDS / measured), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
