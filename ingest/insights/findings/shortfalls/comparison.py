"""Finds the time from which a work's successes fall short of the expectation.

The missing share must have risen, by the test that also finds slower and failing calls. ``lost_successes`` then tests
whether the successes themselves have fallen.
"""

from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.change_points import ChangePoint, find_rise, true_runs
from ingest.insights.findings.series import StepTotals, UsualRate, median
from ingest.insights.findings.shortfalls.expectations import WorkSeries
from ingest.insights.findings.shortfalls.rates import mean_rate, rate_until_fall
from ingest.insights.findings.shortfalls.thresholds import (
    BASELINE_MINUTES,
    EDGE_MINUTES,
    MIN_MISSING,
    MISSING_PATTERN,
    STOPPED_SHARE,
)
from ingest.insights.findings.thresholds import MIN_BAD_CALLS
from phlareweb.common.time_units import MS_PER_MINUTE

#: A shortfall is ending if the missing share of its last minutes is this much below that of the whole time.
_RECOVERED_SHARE: Final = 0.45


class Onset(NamedTuple):
    """The start of a shortfall."""

    step: int
    baseline: slice  #: the steps before it that give the usual rate
    usual_rate: float  #: successes per minute
    usual_share: float  #: of the expected work, the part that is missing anyway
    share: float  #: the part that has been missing since
    minutes: float  #: for which it is known to have lasted


def find_onset(series: WorkSeries, observed: F64) -> Onset | None:
    """Return the start of a shortfall that lasts until the end of a series, or None if there is none.

    ``observed`` is the fraction of each minute for which the counts are known.
    """
    succeeded, expected = series.succeeded, series.expected
    if expected is None:
        expected = rate_until_fall(succeeded, observed)
    if expected is None:
        return None
    missing = np.maximum(expected - succeeded, 0)
    if missing.sum() < MIN_BAD_CALLS or has_recovered(succeeded, expected, 0.0):
        return None
    point = find_rise(StepTotals.regular(0, MS_PER_MINUTE, expected, missing), UsualRate, MIN_MISSING, MISSING_PATTERN)
    if point is None:
        return None
    start = int(point.since.starts[0]) // MS_PER_MINUTE
    if series.expected is None:  # a lull before a complete stop is not a part of it
        stops = true_runs(missing >= STOPPED_SHARE * expected)
        if stops and observed[stops[-1]].sum() >= EDGE_MINUTES:
            start = max(start, stops[-1].start - 1)
    # Over the whole time, a task that runs in a later minute is not missing. The first minute is partly a usual one.
    counted = start + 1 if len(point.since) > 1 else start
    share = 1 - float(succeeded[counted:].sum() / expected[counted:].sum())
    if share < MIN_MISSING.added or point.since.totals.sum() < MIN_BAD_CALLS:
        return None
    if has_recovered(succeeded[start:], expected[start:], max(point.usual.mean, share - _RECOVERED_SHARE)):
        return None
    baseline = _baseline(succeeded, expected, start)
    usual_rate = mean_rate(succeeded, observed, baseline)
    if not usual_rate:
        return None
    return Onset(start, baseline, usual_rate, point.usual.mean, share, _duration(series, observed, point, start))


def find_discard_onset(series: WorkSeries, observed: F64) -> Onset | None:
    """Return since when workers have been discarding a task whose name they do not know.

    No baseline is needed, because every such task is lost.
    """
    assert series.expected is not None
    discarded = series.expected - series.succeeded
    steps = np.flatnonzero(discarded)
    # Each rolling deploy may discard a few. If the task has run without a loss in between, those do not add up.
    healthy = np.flatnonzero((series.succeeded > 0) & (discarded == 0))
    steps = steps[steps > healthy.max(initial=-1)]
    if discarded[steps].sum() < MIN_BAD_CALLS:
        return None
    start, last = int(steps[0]), int(steps[-1])
    share = float(discarded[start:].sum() / series.expected[start:].sum())
    rate = mean_rate(series.expected, observed, slice(start, last + 1))
    return Onset(start, slice(start, start), rate, 0.0, share, minutes=last - start)


def _baseline(succeeded: F64, expected: F64, start: int) -> slice:
    """Return the last steps before ``start``, or all of them if those have less than one success per minute."""
    first = int(np.argmax((succeeded > 0) | (expected > 0)))
    recent = slice(max(first, start - BASELINE_MINUTES), start)
    if succeeded[recent].sum() >= BASELINE_MINUTES:
        return recent
    return slice(first, start)


def _duration(series: WorkSeries, observed: F64, point: ChangePoint, start: int) -> float:
    """Return the minutes that a shortfall has lasted. Its first and last minute count by their missing share."""
    # Errors show only that the trouble lasted until the last attempt, but tasks keep waiting.
    end = int(point.since.ends[-1]) // MS_PER_MINUTE if series.errors else len(observed)
    level = max(median(point.since.means), MIN_MISSING.added)
    minutes = observed[start + 1 : end].sum() + min(1.0, point.since.means[0] / level)
    if level >= STOPPED_SHARE:  # a lower share in the last minute is then no noise, but the recovery
        minutes -= observed[end - 1] * max(0.0, 1 - point.since.means[-1] / level)
    return float(minutes)


def has_recovered(succeeded: F64, expected: F64, usual_share: float, calls: int = 12) -> bool:
    """Return whether the last minutes, with at least ``calls`` of expected work, miss about the usual share."""
    last = slice(-1 - int(expected[::-1].cumsum().searchsorted(calls)), None)
    return bool(succeeded[last].sum() > (1 - usual_share) * (1 - MIN_MISSING.added / 2) * expected[last].sum())


def main_error(series: WorkSeries, step: int) -> str:
    """Return the most frequent status of the errors from a step on, or "" if there are none."""
    totals = {status: total for status, row in series.errors.items() if (total := float(row[step:].sum()))}
    return max(totals, key=totals.__getitem__, default="")
