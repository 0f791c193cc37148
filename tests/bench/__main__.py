"""All benchmarks in turn: ``python -m tests.bench [module [argument ...] ...]``. One JSON line per figure, with ``met``
where it has a goal; a summary of the goals at the end.

A goal is written with its comparison, as ``<= 0.8``; a plain number is an upper bound. Compare only figures of the same
run: the machine may be slower the next time.

Each benchmark takes its sizes from :func:`tests.bench.size.sized`, and ``test_trials.py`` runs it at its trial size.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

MODULES = (
    "start",
    "first_start",
    "footprint",
    "decode",
    "jfr",
    "symbols",
    "wal",
    "head_block",
    "compaction",
    "blocks",
    "storage",
    "histograms",
    "long_ranges",
    "ring",
    "ring_traffic",
    "scale",
    "shared_reads",
    "rules",
    "tenants",
    "large_tenant",
    "end_to_end",
    "overload",
    "worst_cases",
    "scaled_pushes",
    "readers",
    "redises",
    "backup",
    "access",
    "compare",
    "releases",
    "findings",
    "shortfalls",
    "services",
    "first_page",
    "breadth",
    "accuracy",
    "waits",
    "loop",
)
ROOT = Path(__file__).resolve().parents[2]
_GOAL = re.compile(r"(<=|>=|<|>)? *([0-9.]+)")
_RATIO_GOAL = re.compile(r"ratio *(<=|>=) *([0-9.]+)")


def is_met(figure: dict[str, Any]) -> bool | None:
    """Return whether a figure meets its goal; None when it has none."""
    goal = str(figure.get("goal") or "")
    ratio = _RATIO_GOAL.search(goal)
    verdicts = [] if ratio is None else [_holds(figure["ratio_to"], ratio[1], ratio[2])]
    bound = _GOAL.match(goal)
    if bound is not None:
        verdicts.append(_holds(figure["value"], bound[1] or "<=", bound[2]))
    return all(verdicts) if verdicts else None


def _holds(value: float, comparison: str, limit: str) -> bool:
    return value >= float(limit) if comparison.startswith(">") else value <= float(limit)


def selected(words: Sequence[str]) -> list[tuple[str, list[str]]]:
    """Return the modules named on a command line, each with the arguments that follow it; all modules by default."""
    known = {path.stem.removeprefix("bench_") for path in Path(__file__).parent.glob("bench_*.py")}
    found: list[tuple[str, list[str]]] = []
    for word in words:
        if found and word not in known:
            found[-1][1].append(word)
        else:
            found.append((word, []))
    return found or [(module, []) for module in MODULES]


def run(module: str, arguments: Sequence[str]) -> tuple[list[dict[str, Any]], int]:
    """Run one module, printing its figures as they come; returns them and its exit code."""
    command = [sys.executable, "-m", f"tests.bench.bench_{module}", *arguments]
    figures = []
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as running:
        assert running.stdout is not None
        for line in running.stdout:
            if not line.startswith("{"):
                print(line, end="", flush=True)
                continue
            figure = {"bench": module, **json.loads(line)}
            met = is_met(figure)
            if met is not None:
                figure["met"] = met
            figures.append(figure)
            print(json.dumps(figure), flush=True)
    return figures, running.returncode


def main() -> int:
    """Run the modules named on the command line, or all; returns 1 when one of them could not be run to its end."""
    failed, with_goal = [], []
    for module, arguments in selected(sys.argv[1:]):
        figures, code = run(module, arguments)
        with_goal += [figure for figure in figures if "met" in figure]
        failed += [module] if code else []
    missed = [figure["name"] for figure in with_goal if not figure["met"]]
    print(json.dumps({"goals": len(with_goal), "met": len(with_goal) - len(missed), "missed": missed}))
    if failed:
        print(f"did not run to the end: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
