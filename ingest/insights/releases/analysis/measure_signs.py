"""Says how each kind of measure is observed, and how much it must change. For CPU time, see :mod:`.cpu_time`.

A busy host prolongs calls although the code is unchanged, and does so significantly. A change in duration is therefore
only a proposal. It counts if CPU time or queries explain it, or if :mod:`.waiting` finds the line that waits.
"""

from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import (
    CLEAR_FACTOR,
    MAJORITY,
    MAX_MACHINE_FACTOR,
    MIN_CALLS,
    MIN_CHANGE,
    MIN_DELAY_NS,
    MIN_DURATION_NS,
    MIN_FAILURE_CHANGE,
    MIN_FAILURE_RATE,
    MIN_QUERIES,
    MIN_UNTESTED_DELAY_NS,
)
from ingest.profiles.stacks.columns import I64
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind
from phlareweb.common.profiles.durations import DurationHistogram

#: The smallest change, as a difference and as a fraction of the smaller value.
_SMALLEST: Final = {
    MeasureKind.OUTCOME: (MIN_FAILURE_RATE, MIN_FAILURE_CHANGE),
    MeasureKind.COUNT: (MIN_QUERIES, MIN_CHANGE),
    MeasureKind.DURATION: (MIN_DURATION_NS, MIN_CHANGE),
    MeasureKind.WAIT: (MIN_DURATION_NS, MIN_CHANGE),
    MeasureKind.DELAY: (MIN_DELAY_NS, CLEAR_FACTOR - 1),
}


def smallest_change(measure: Measure, before: F64, after: F64) -> F64:
    """Return the smallest difference between two values of a measure that is reported."""
    difference, fraction = _SMALLEST[MEASURE_TABLE[measure].kind]
    least: F64 = np.maximum(difference, fraction * np.minimum(before, after))
    return least


def replayed_handlers(left: CallSide, right: CallSide) -> Mask:
    """Return the handlers that received the same calls on both sides, as in two runs of a test suite.

    Their counts can be compared directly, however few calls there are.
    """
    is_equal: Mask = (left.calls == right.calls) & (left.calls > 0)
    return is_equal & bool(left.calls[is_equal].sum() >= MAJORITY * left.calls.sum())


def mean_signs(left: CallSide, right: CallSide, measure: Measure, is_replayed: Mask) -> I64:
    """Return 1 for each handler whose mean grew, -1 if it shrank, and otherwise 0."""
    was, now = left.observations_of(measure), right.observations_of(measure)
    smaller, larger = np.sort([was.steps.overall, now.steps.overall], axis=0)
    is_clear = (larger >= CLEAR_FACTOR * smaller) & ~np.logical_and(was.has_steps, now.has_steps)
    match MEASURE_TABLE[measure].kind:
        case MeasureKind.OUTCOME:
            is_known = left.has_outcomes & right.has_outcomes
            is_exact = is_replayed & (smaller == 0) & (larger >= MIN_CHANGE)
        case MeasureKind.COUNT:
            is_known = np.full_like(is_replayed, measure in left.steps.measures)
            is_exact = is_replayed | is_clear
        case MeasureKind.DELAY:
            is_known = np.minimum(*(side.steps.denominators.sum(axis=0) for side in (was, now))) >= MIN_CALLS
            is_exact = is_clear & (larger - smaller >= MIN_UNTESTED_DELAY_NS)
        case _:
            is_known, is_exact = smaller > 0, np.zeros_like(is_replayed)
    least = np.where(is_known, smallest_change(measure, smaller, larger), np.inf)
    return significant_signs(was, now, least, is_exact=is_exact)


def duration_signs(left: CallSide, right: CallSide, is_replayed: Mask, has_cpu_change: Mask) -> I64:
    """Return 1 for each handler whose mean, median or 95th percentile grew, -1 if it shrank, and otherwise 0.

    Outside ``has_cpu_change``, a change in CPU time is put down to the machine. It shifts all calls, and so would make
    a quantile significant, after which a few long waits would get the blame.
    """
    before, after = left.mean(Measure.CPU), right.mean(Measure.CPU)
    machine_ns = (np.clip(after, before / MAX_MACHINE_FACTOR, before * MAX_MACHINE_FACTOR) - before) * ~has_cpu_change
    signs = mean_signs(left, right, Measure.DURATION, is_replayed)
    for q, factor in ((0.5, 1 + MIN_CHANGE), (0.95, CLEAR_FACTOR)):
        signs = np.where(signs, signs, quantile_signs(left, right, q, factor, machine_ns))
    return signs


def quantile_signs(
    left: CallSide, right: CallSide, q: float, least_factor: float, machine_ns: F64 | float = 0.0
) -> I64:
    """Test a quantile of the durations, by counting the calls that are longer than a value between the two sides'.

    This needs many calls, but not many steps, and a few outliers do not affect it. The mean must agree.
    A shift by ``machine_ns`` does not count towards the smallest difference.
    """
    before, after = (
        np.array([histogram.quantile(q) or 0.0 for histogram in side.histograms]) for side in (left, right)
    )
    smaller, larger = np.sort([before, after], axis=0)
    least_ns = MIN_DURATION_NS + np.maximum(0.0, np.sign(after - before) * machine_ns)
    is_large = (smaller > 0) & (larger >= np.maximum(smaller + least_ns, least_factor * smaller))
    if not is_large.any():
        return np.zeros(len(is_large), np.int64)

    def observed(side: CallSide) -> Observed:
        slow_calls = list(map(DurationHistogram.calls_above, side.histograms, np.sqrt(before * after), strict=True))
        counts = Observed.of_hits(slow_calls, [histogram.calls for histogram in side.histograms])
        return side.observations_of(Measure.DURATION)._replace(hits=counts.hits)

    signs = significant_signs(observed(left), observed(right), np.where(is_large, (1 - q) * MIN_DURATION_NS, np.inf))
    return np.where(signs == np.sign(after - before), signs, 0)


def wait_signs(left: CallSide, right: CallSide, measure: Measure, durations: I64) -> I64:
    """Return the signs ``durations`` of the handlers in which a wait accounts for much of that change, otherwise 0."""
    before, after = left.mean(measure), right.mean(measure)
    added_ns = np.abs(right.mean(Measure.DURATION) - left.mean(Measure.DURATION))
    min_ns = np.maximum(smallest_change(measure, before, after), MIN_CHANGE * added_ns)
    return durations * (durations * (after - before) >= min_ns)
