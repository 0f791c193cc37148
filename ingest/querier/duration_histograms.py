"""Builds histograms of call durations from the results of queries for totals."""

from collections.abc import Callable
from itertools import islice
from typing import Final

import numpy as np

from ingest.profiles.stacks.columns import Labels
from ingest.querier.totals import Totals
from ingest.storage.parts.grouping import sum_by
from phlareweb.common.profiles.durations import DurationBucket, DurationHistogram, bucket_bound_ns

_NO_BUCKET: Final = -1


def histograms_of[K](
    calls: Totals, sums: Totals, key_of: Callable[[Labels], K]
) -> dict[tuple[K, int], DurationHistogram]:
    """Return the histogram of each key and step, given the totals by leaf of both sample types of the buckets."""
    numbers: dict[K, int] = {}
    columns = []
    for totals, is_count in ((calls, True), (sums, False)):
        key = np.array([numbers.setdefault(key_of(labels), len(numbers)) for labels in totals.groups], np.int64)
        bounds = map(bucket_bound_ns, totals.leaves)
        bound = np.array([_NO_BUCKET if bound is None else bound for bound in bounds], np.int64)[totals.leaf]
        cells = key[totals.group], totals.step, bound, totals.total * is_count, totals.total * (not is_count)
        columns.append(np.stack(cells)[:, bound != _NO_BUCKET])
    key, step, bound, count, sum_ns = np.concatenate(columns, axis=1)
    bounds_ns, bucket = np.unique(bound, return_inverse=True)
    key, step, bucket, count, sum_ns = sum_by((key, step, bucket), count, sum_ns)
    starts = np.flatnonzero(np.diff(key, prepend=-1) | np.diff(step, prepend=-1))
    # Each histogram has the buckets with calls between its start and the next.
    used = np.flatnonzero(count)
    buckets = zip(
        bounds_ns[bucket[used]].tolist(),
        map(DurationBucket, count[used].tolist(), sum_ns[used].tolist(), strict=True),
        strict=True,
    )
    sizes, keys = np.diff(np.searchsorted(used, starts), append=len(used)), list(numbers)
    return {
        (keys[number], own_step): DurationHistogram(dict(islice(buckets, size)))
        for number, own_step, size in zip(key[starts].tolist(), step[starts].tolist(), sizes.tolist(), strict=True)
    }
