"""Histograms have exactly the calls and durations of the totals that they are built from."""

import random
from collections import Counter

import numpy as np
import pytest

from ingest.profiles.stacks.columns import Labels
from ingest.querier.duration_histograms import histograms_of
from ingest.querier.totals import Totals
from phlareweb.common.profiles.durations import DurationBucket, DurationHistogram

GROUPS = [(("pod", pod), ("route", route)) for pod in "ab" for route in ("/cart", "/pay", "/")]
BOUNDS_NS = {"<= 0 ns": 0, "<= 9 ns": 9, "<= 10 ns": 10, "<= 010 ns": 10, f"<= {10**17} ns": 10**17, "main": None}


def route_of(labels: Labels) -> str:
    return dict(labels)["route"]


def random_totals(rng: random.Random, count: int) -> tuple[Totals, Counter[tuple[str, int, int]]]:
    """Return a table, and its totals by route, step and bound."""
    groups, leaves = rng.sample(GROUPS, 5), rng.sample(list(BOUNDS_NS), 5)
    rows = [(rng.randrange(5), rng.randrange(3), rng.randrange(5), rng.randrange(1, 2**55)) for _ in range(count)]
    expected: Counter[tuple[str, int, int]] = Counter()
    for group, step, leaf, total in rows:
        if (bound_ns := BOUNDS_NS[leaves[leaf]]) is not None:
            expected[route_of(groups[group]), step, bound_ns] += total
    return Totals(groups, leaves, *np.array(rows, np.int64).reshape(-1, 4).T), expected


@pytest.mark.parametrize("count", [0, 1, 5, 20, 200])
def test_each_bucket_with_calls_has_the_totals_of_its_key_and_step(count: int) -> None:
    rng = random.Random(count)
    (calls, counts), (sums, sums_ns) = random_totals(rng, count), random_totals(rng, count)
    histograms = histograms_of(calls, sums, route_of)
    assert histograms.keys() == {(route, step) for route, step, _ in counts + sums_ns}
    buckets = {(*key, bound_ns): own.buckets[bound_ns] for key, own in histograms.items() for bound_ns in own.buckets}
    assert buckets == {cell: DurationBucket(counts[cell], sums_ns[cell]) for cell in counts}
    assert DurationHistogram.together(histograms.values()) == sum(histograms.values(), DurationHistogram())
