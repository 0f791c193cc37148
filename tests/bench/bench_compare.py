"""False positive and detection rates of release comparisons: ``python -m tests.bench.bench_compare``.

Each comparison is between an hour of five processes and the next hour of five, using the successive profiles of
:mod:`tests.bench.varying_load`. The functions that are made slower are only a part of their request. A slowdown of a
whole request is indistinguishable from more requests of that kind, so it is measured separately.
"""

from __future__ import annotations

import json
import random
import time

from ingest.insights.releases.analysis.comparison import AlignedSides
from ingest.profiles.comparison_side import Side
from tests.bench.size import sized
from tests.support.comparing.recorded_load import recorded_load

RUNS = sized(100, 2)
PODS, MINUTES, POINTS = 5, 60, 5.0
INNER = ("dumps", "message_from_string", "_split_chunks", "ratio", "stdev")
ENTRIES = ("price_basket", "render_product", "search_catalogue")


def changed(sides: tuple[Side, Side]) -> set[str]:
    """Return the functions that changed significantly."""
    return {one.function for one in AlignedSides(*sides).compare(0.01).findings if one.is_certain}


def main() -> None:
    """Measure and print every figure."""
    load, rng = recorded_load(), random.Random(2)
    started = time.perf_counter()
    equal = sum(not changed(load.releases(rng, PODS, MINUTES)) for _ in range(RUNS))
    seconds = (time.perf_counter() - started) / RUNS

    def found(functions: tuple[str, ...], points: float) -> int:
        chosen = [functions[run % len(functions)] for run in range(RUNS)]
        return sum(one in changed(load.releases(rng, PODS, MINUTES, load.slower(one, points))) for one in chosen)

    def report(name: str, value: float, unit: str, goal: str | None = None) -> None:
        print(json.dumps({"name": name, "value": value, "unit": unit, "goal": goal}), flush=True)

    report("equal_releases_without_a_finding", equal, "%", ">= 95")
    report("comparison_of_two_hours", round(1000 * seconds), "ms")
    report("function_with_5_points_more_found", found(INNER, POINTS), "%", ">= 90")
    report("request_with_5_points_more_found", found(ENTRIES, POINTS), "%")
    report("request_with_20_points_more_found", found(ENTRIES, 4 * POINTS), "%")


if __name__ == "__main__":
    main()
