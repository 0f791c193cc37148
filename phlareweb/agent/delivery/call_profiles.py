"""Builds the profiles of completed calls: counts, histograms of durations, and failures."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from math import ceil

from phlareweb.agent import schemas
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples, Stack
from phlareweb.agent.schemas import SamplesBySchema, add_sample

#: The buckets' inclusive upper bounds in nanoseconds: eight per power of two, for all 64-bit durations.
_BOUNDS = [ceil(2 ** (index / 8)) for index in range(8 * 63 + 1)]


def bucket_frame(duration_ns: int) -> Frame:
    """Return the frame that names the histogram bucket of a duration."""
    return f"<= {bucket_bound(duration_ns)} ns", "", 0


def bucket_bound(duration_ns: int) -> int:
    """Return the upper bound of a duration's bucket."""
    return _BOUNDS[bisect_left(_BOUNDS, duration_ns)]


class CallTotals:
    """The calls that have ended since the last :meth:`take`."""

    def __init__(self) -> None:
        self._durations: defaultdict[LabelPairs, list[int]] = defaultdict(list)
        self._failures: Samples = {}

    def add(self, pairs: LabelPairs, durations_ns: list[int]) -> None:
        """Add calls that have the same labels, whether or not they failed."""
        self._durations[pairs] += durations_ns

    def add_failure(self, pairs: LabelPairs, duration_ns: int, failure: Stack) -> None:
        """Record that one of the added calls failed."""
        add_sample(self._failures, (failure, pairs), 1, duration_ns)

    def take(self) -> SamplesBySchema:
        """Return the three profiles, and start again."""
        calls: Samples = {}
        buckets: Samples = {}
        for pairs, durations in self._durations.items():
            calls[((pairs[0][1] or "[unknown]", "", 0),), pairs] = [len(durations), sum(durations)]
            durations.sort()
            start = 0
            while start < len(durations):
                end = bisect_right(durations, bucket_bound(durations[start]), start)
                buckets[(bucket_frame(durations[start]),), pairs] = [end - start, sum(durations[start:end])]
                start = end
        failures, self._failures = self._failures, {}
        self._durations.clear()
        return {schemas.CALLS: calls, schemas.CALL_DURATIONS: buckets, schemas.CALL_FAILURES: failures}
