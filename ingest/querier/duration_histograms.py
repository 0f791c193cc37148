"""Builds histograms of call durations from the results of queries for totals."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import TypeVar

from ingest.profiles.durations import DurationBucket, DurationHistogram, bucket_bound_ns
from ingest.profiles.stacks.columns import Labels
from ingest.querier.totals import Totals

K = TypeVar("K")


def histograms_of(calls: Totals, sums: Totals, key_of: Callable[[Labels], K]) -> dict[tuple[K, int], DurationHistogram]:
    """Return the histogram of each key and step, given the totals by leaf of both sample types of the buckets."""
    cells: dict[tuple[K, int], dict[int, list[int]]] = defaultdict(lambda: defaultdict(lambda: [0, 0]))
    for column, totals in enumerate((calls, sums)):
        keys, bounds = [key_of(labels) for labels in totals.groups], [bucket_bound_ns(leaf) for leaf in totals.leaves]
        rows = (column.tolist() for column in (totals.group, totals.step, totals.leaf, totals.total))
        for group, step, leaf, total in zip(*rows, strict=True):
            if (bound := bounds[leaf]) is not None:
                cells[keys[group], step][bound][column] += total
    return {
        key: DurationHistogram({bound: DurationBucket(*bucket) for bound, bucket in buckets.items() if bucket[0]})
        for key, buckets in cells.items()
    }
