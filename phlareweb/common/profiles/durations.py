"""A mergeable histogram of call durations.

The profiler sends one stack per bucket, with the single frame ``<= N ns``. The upper bounds N are powers of 2 ** (1/8).
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

#: A bucket's upper bound divided by its lower bound.
BUCKET_FACTOR: Final = 2 ** (1 / 8)
_BUCKET_FRAME: Final = re.compile(r"<= ([0-9]{1,18}) ns")


def bucket_bound_ns(frame: str) -> int | None:
    """Return the upper bound that a frame names, or None if the frame is not a bucket."""
    found = _BUCKET_FRAME.fullmatch(frame)
    return int(found[1]) if found else None


class DurationBucket(NamedTuple):
    """The calls of one bucket and the exact sum of their durations."""

    calls: int
    sum_ns: int


@dataclass(frozen=True, slots=True)
class DurationHistogram:
    """The durations of some calls."""

    buckets: Mapping[int, DurationBucket] = field(default_factory=dict)  #: by upper bound in ns; none is empty

    @classmethod
    def together(cls, histograms: Iterable[DurationHistogram]) -> DurationHistogram:
        """Add up many histograms, without the copy that each ``+`` makes."""
        by_bound: dict[int, list[DurationBucket]] = defaultdict(list)
        for histogram in histograms:
            for bound, bucket in histogram.buckets.items():
                by_bound[bound].append(bucket)
        return cls({bound: DurationBucket(*map(sum, zip(*own, strict=True))) for bound, own in by_bound.items()})

    def __add__(self, other: DurationHistogram) -> DurationHistogram:
        if not (self.buckets and other.buckets):
            return self if self.buckets else other
        merged = dict(self.buckets)
        for bound, bucket in other.buckets.items():
            calls, sum_ns = merged.get(bound, (0, 0))
            merged[bound] = DurationBucket(calls + bucket.calls, sum_ns + bucket.sum_ns)
        return DurationHistogram(merged)

    @property
    def calls(self) -> int:
        """The number of calls."""
        return sum(bucket.calls for bucket in self.buckets.values())

    def calls_above(self, duration_ns: float) -> int:
        """Return the number of calls in the buckets whose upper bound exceeds ``duration_ns``."""
        return sum(bucket.calls for bound, bucket in self.buckets.items() if bound > duration_ns)

    def quantile(self, q: float) -> float | None:
        """Return the duration in nanoseconds that the fraction ``q`` of the calls did not exceed; None without calls.

        A bucket's calls are taken to be spread evenly around their exact mean, as widely as the bounds allow.
        """
        rank = q * self.calls
        for bound, (calls, sum_ns) in sorted(self.buckets.items()):
            if rank <= calls:
                lower = bound / BUCKET_FACTOR
                mean = min(max(sum_ns / calls, lower), bound)
                reach = min(mean - lower, bound - mean) * (calls - 1) / calls
                return float(mean + reach * (2 * rank / calls - 1))
            rank -= calls
        return None
