"""Decides from a handler's finished calls at which age a running call is stuck. Runs no queries.

The history is the last eight days, of all hosts and releases. A duration is usual up to the 99th percentile, or if
calls reached it on two days (in the last two hours: in two ten-minute periods). Calls that ended with their process do
not count.
"""

from collections.abc import Sequence
from typing import NamedTuple

from ingest.insights.process_state.thresholds import (
    MIN_HISTORY_CALLS,
    MIN_STUCK_SECONDS,
    NO_HISTORY_SECONDS,
    SHORT_HISTORY_FACTOR,
    STUCK_FACTOR,
    USUAL_QUANTILE,
)
from ingest.profiles.calls import LABEL_TASK, Handler
from phlareweb.common.profiles.durations import BUCKET_FACTOR, DurationBucket, DurationHistogram
from phlareweb.common.time_units import NS_PER_SECOND


class StuckLimit(NamedTuple):
    """The age from which the calls of a handler are stuck."""

    seconds: float | None = None  #: None if they never are
    usual_ns: float | None = None  #: the longest usual duration; None without history

    def is_exceeded(self, age_seconds: int) -> bool:
        """Return whether a call of this age is stuck."""
        return self.seconds is not None and age_seconds >= self.seconds


def stuck_limit(handler: Handler, periods: Sequence[DurationHistogram]) -> StuckLimit:
    """Return the limit of a handler, given the durations of its calls in each period of its history."""
    history = sum(periods, DurationHistogram())
    quantile_ns = history.quantile(USUAL_QUANTILE)
    if quantile_ns is None:
        return StuckLimit(None if handler.label == LABEL_TASK else NO_HISTORY_SECONDS)
    longest_ns = sorted((period.quantile(1.0) or 0.0 for period in periods if period.buckets), reverse=True)
    usual_ns = max([quantile_ns, *longest_ns[1:2]])
    factor = STUCK_FACTOR if history.calls >= MIN_HISTORY_CALLS else SHORT_HISTORY_FACTOR
    return StuckLimit(max(MIN_STUCK_SECONDS, factor * usual_ns / NS_PER_SECOND), usual_ns)


def without_ended(histogram: DurationHistogram, calls: int, total_ns: float) -> DurationHistogram:
    """Remove the calls that were ended with their process, so that a hang does not become the usual duration.

    Only their number and total duration are known, so the longest calls that fit into both are removed.
    """
    buckets = dict(histogram.buckets)
    for bound, bucket in sorted(buckets.items(), reverse=True):
        shortest_ns = max(1.0, bound / BUCKET_FACTOR)
        removed = min(bucket.calls, calls, int(total_ns // shortest_ns))
        calls, total_ns = calls - removed, total_ns - removed * shortest_ns
        if left := bucket.calls - removed:
            buckets[bound] = DurationBucket(left, bucket.sum_ns * left // bucket.calls)
        else:
            del buckets[bound]
    return DurationHistogram(buckets)
