"""Decides whether a work's successes fall short of the expectation. It is the same test for every basis.

A shortfall needs all of the following:

- The missing share has risen, by the test that also finds slower and failing calls.
- That has outlasted a burst.
- The successes themselves have fallen, at that time. A crawler's 404s, retries that succeed and a large batch of tasks
  all raise the missing share, but take no success away. They may coincide with a lull, which a control group shows.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.totals import F64
from ingest.insights.findings.change_points import find_rise, true_runs
from ingest.insights.findings.series import StepTotals, UsualRate, median
from ingest.insights.findings.shortfalls.expectations import WorkSeries
from ingest.insights.findings.shortfalls.thresholds import (
    BASELINE_MINUTES,
    BURST_MINUTES,
    BUSY_RATE,
    COINCIDENT_ERRORS,
    MIN_MISSING,
    MIN_RATE_MINUTES,
    MISSING_PATTERN,
    MOST_SHARE,
    RATE_ERRORS,
    REPLACED_ERRORS,
    STOPPED_SHARE,
    TRICKLE_SHARE,
)
from ingest.insights.findings.thresholds import MIN_BAD_CALLS
from ingest.profiles.outcomes import blames_server
from ingest.time_units import MS_PER_MINUTE

#: The minutes on each side of an onset that show whether a change came at once.
_EDGE = 5


class Onset(NamedTuple):
    """The start of a shortfall."""

    step: int
    usual_rate: float  #: successes per minute
    usual_share: float  #: of the expected work, the part that is missing anyway
    share: float  #: the part that has been missing since
    has_faded: bool = False  #: a rate has reached zero gradually, as in the evening, or when a DNS record expires


def find_onset(series: WorkSeries, observed: F64, is_of_server: bool = False) -> Onset | None:
    """Return the start of a shortfall that lasts until the end of a series, or None if there is none.

    ``observed`` is the fraction of each minute for which the counts are known.
    """
    succeeded = series.succeeded
    if (expected := _rate_until_fall(succeeded, observed) if series.expected is None else series.expected) is None:
        return None
    missing = np.maximum(expected - succeeded, 0)
    if missing.sum() < MIN_BAD_CALLS or has_recovered(succeeded, expected, 0.0):
        return None
    point = find_rise(StepTotals.regular(0, MS_PER_MINUTE, expected, missing), UsualRate, MIN_MISSING, MISSING_PATTERN)
    if point is None:
        return None
    start = int(point.since.starts[0]) // MS_PER_MINUTE
    if series.expected is None and (stops := true_runs(missing >= STOPPED_SHARE * expected)):
        # A lull before a complete stop is not a part of it.
        start = max(start, stops[-1].start - 1) if observed[stops[-1]].sum() >= _EDGE else start
    # Over the whole time, a task that runs in a later minute is not missing. The first minute is partly a usual one.
    later = slice(start + (len(point.since) > 1), None)
    share = 1 - float(succeeded[later].sum() / expected[later].sum())
    # Errors show only that the trouble lasted until the last attempt, but tasks keep waiting.
    end = int(point.since.ends[-1]) // MS_PER_MINUTE if series.errors else len(observed)
    level = max(median(point.since.means), MIN_MISSING.added)
    minutes = observed[start + 1 : end].sum() + min(1.0, point.since.means[0] / level)
    if level >= STOPPED_SHARE:  # a lower share in the last minute is then no noise, but the recovery
        minutes -= observed[end - 1] * max(0.0, 1 - point.since.means[-1] / level)
    if share < MIN_MISSING.added or point.since.totals.sum() < MIN_BAD_CALLS or minutes < BURST_MINUTES:
        return None
    if has_recovered(succeeded[start:], expected[start:], max(point.usual.mean, share - 0.45)):
        return None
    first = int(np.argmax((succeeded > 0) | (expected > 0)))
    before = slice(max(first, start - BASELINE_MINUTES), start)
    before = before if succeeded[before].sum() >= BASELINE_MINUTES else slice(first, start)
    onset = Onset(start, _rate(succeeded, observed, before), point.usual.mean, share)
    if onset.usual_rate and _has_lost_successes(series, observed, onset, before, is_of_server):
        return onset
    has_faded = series.expected is None and share >= 1 - TRICKLE_SHARE and onset.usual_rate >= BUSY_RATE
    return onset._replace(has_faded=True) if has_faded else None


def has_recovered(succeeded: F64, expected: F64, usual_share: float, calls: int = 12) -> bool:
    """Return whether the last minutes, with at least ``calls`` of expected work, miss about the usual share."""
    last = slice(-1 - int(expected[::-1].cumsum().searchsorted(calls)), None)
    return bool(succeeded[last].sum() > (1 - usual_share) * (1 - MIN_MISSING.added / 2) * expected[last].sum())


def main_error(series: WorkSeries, step: int) -> str:
    """Return the most frequent status of the errors from a step on, or "" if there are none."""
    totals = {status: total for status, row in series.errors.items() if (total := float(row[step:].sum()))}
    return max(totals, key=totals.__getitem__, default="")


def _has_lost_successes(series: WorkSeries, observed: F64, onset: Onset, before: slice, is_of_server: bool) -> bool:
    succeeded, start, rate = series.succeeded, onset.step, onset.usual_rate
    # Minutes further from the onset would add the decline of the evening.
    after = slice(start + 1, start + 1 + max(3 * _EDGE, math.ceil(BASELINE_MINUTES / rate)))
    if onset.share < STOPPED_SHARE and (verdict := _judge_by_control(series, observed, before, after)) is not None:
        return verdict
    just_before = slice(max(before.start, start - max(_EDGE, math.ceil(2 * BASELINE_MINUTES / rate))), start)
    left = _rate(succeeded, observed, after)
    lost, errors = rate - left, _fall_in_errors(succeeded, observed, before, after)
    if lost < 0.8 * MIN_MISSING.added * rate or _rate(succeeded, observed, just_before) - left < lost / 2:
        return False
    if series.expected is None:
        # Clients leave gradually. A fault takes effect within a minute or two.
        final = _rate(succeeded, observed, slice(start + _EDGE, after.stop))
        is_sudden = any(
            _rate(succeeded, observed, slice(at - 3, at)) - _rate(succeeded, observed, slice(at + 1, at + 3))
            >= 0.7 * (rate - final)
            for at in range(start - 1, min(start + _EDGE, len(observed) - 2))
        )
        return errors >= RATE_ERRORS and lost >= MOST_SHARE * rate and is_sudden
    missing, status = series.expected - succeeded, main_error(series, start)
    added = _rate(missing, observed, after) - _rate(missing, observed, just_before)
    is_unavailable = is_of_server and blames_server(status)
    if not status and _is_usual_wait(succeeded, series.expected, start):
        return False
    if lost >= 0.8 * rate and onset.share >= STOPPED_SHARE:
        if is_unavailable:  # back-off and circuit breakers leave few attempts, so their number says nothing
            return int(np.count_nonzero(series.expected[start:])) >= 3
        # A flood may coincide with a lull.
        needed = COINCIDENT_ERRORS if added <= 3 * lost else 1.5 * COINCIDENT_ERRORS
        return not status or (errors >= needed and added >= lost / 5)
    if added < max(lost, _rate(missing, observed, after)) / 2:
        return False
    if not status:  # while tasks wait, the number that run is no longer chance, but the workers' capacity
        return True
    # Retries multiply the errors of a server. Clients cause 404s all the time, so one such wave may fit by chance.
    # So may a fall that was not clear in its first minutes.
    is_replaced = added <= 2 * lost or (is_unavailable and lost >= rate / 3)
    if status == "HTTP 404" or rate < 0.75 * BUSY_RATE or observed[after].sum() > _EDGE + 1:
        return is_replaced and errors >= COINCIDENT_ERRORS and lost >= MOST_SHARE * rate
    return is_replaced and errors >= REPLACED_ERRORS and lost >= 0.35 * rate


def _judge_by_control(series: WorkSeries, observed: F64, before: slice, after: slice) -> bool | None:
    """Return whether the successes have fallen relative to the control group, or None if that is too noisy to tell."""
    succeeded, control = series.succeeded, series.control
    if control is None or not (control[before].any() and control[after].any()):
        return None
    predicted = control * (succeeded[before].sum() / control[before].sum())
    lost = predicted - succeeded
    has_fallen = lost[after].sum() >= MIN_MISSING.added * predicted[after].sum()
    if 2 * (variance := lost[before].var()) >= succeeded[before].var():
        is_lull = _fall_in_errors(control, observed, before, after) >= REPLACED_ERRORS
        return False if is_lull and not has_fallen else None
    # Retries can go on after a burst. This is the length of an even loss with the same sum and sum of squares.
    shares, lengths = (row[after.start - 1 :] for row in (np.maximum(lost, 0) / np.maximum(predicted, 1), observed))
    is_lasting = (shares @ lengths) ** 2 >= BURST_MINUTES * (shares**2 @ lengths)
    is_certain = lost[after].sum() >= COINCIDENT_ERRORS * math.sqrt(variance * observed[after].sum())
    return bool(has_fallen and is_lasting and is_certain)


def _is_usual_wait(ran: F64, sent: F64, start: int) -> bool:
    """Workers that scale to zero, or drain their queue now and then, have let tasks wait before."""
    waits = (np.trim_zeros(sent[run], "f") for run in true_runs(ran[:start] == 0) if run.stop < start)
    return len(ran) - start < 2 * max(map(len, waits), default=0)


def _rate(counts: F64, observed: F64, steps: slice) -> float:
    return float(counts[steps].sum() / max(observed[steps].sum(), 1e-9))


def _deviance(before: F64, before_minutes: F64, after: F64, after_minutes: F64) -> F64:
    """Return twice the log-likelihood ratio of two Poisson rates to one, or 0 where the later rate is not lower."""

    def term(count: F64, minutes: F64) -> F64:
        return count * np.log(np.maximum(count, 1e-9) / np.maximum(minutes, 1e-9))

    ratio = (
        term(before, before_minutes) + term(after, after_minutes) - term(before + after, before_minutes + after_minutes)
    )
    return np.where(after * before_minutes < before * after_minutes, 2 * np.maximum(ratio, 0), 0)


def _fall_in_errors(counts: F64, observed: F64, before: slice, after: slice) -> float:
    """Return by how many standard errors the rate has fallen. Real traffic varies more than a Poisson process."""
    usual = counts[before][observed[before] > 0]
    deviance = float(_deviance(usual.sum(), observed[before].sum(), counts[after].sum(), observed[after].sum()))
    # What adjacent minutes have in common does not average out. One standard error of its estimate is chance.
    deviations, variance = usual - usual.mean(), float(usual.var())
    drift = max(0.0, float(deviations[1:] @ deviations[:-1]) / len(usual) - variance / math.sqrt(len(usual)))
    deviance /= max(1.0, (variance + drift * float(observed[after].sum())) / max(float(usual.mean()), 1e-9))
    if not counts[after].any():  # however much the counts vary, an empty minute may be rare
        empty = (np.count_nonzero(usual == 0) + 1) / (len(usual) + 1)
        deviance = max(deviance, -2 * math.log(empty) * float(observed[after].sum()))
    return math.sqrt(deviance)


def _rate_until_fall(counts: F64, observed: F64) -> F64 | None:
    """Return the counts that would have continued the rate before its clearest fall, or None if there is no fall."""
    sums, minutes = (np.concatenate(([0.0], values.cumsum())) for values in (counts, observed))
    splits = np.arange(len(counts))
    firsts = np.maximum(splits - BASELINE_MINUTES, 0)
    before, before_minutes = sums[splits] - sums[firsts], minutes[splits] - minutes[firsts]
    after, after_minutes = sums[-1] - sums[splits], minutes[-1] - minutes[splits]
    is_lower = after * before_minutes < (1 - MIN_MISSING.added) * before * after_minutes
    scores = _deviance(before, before_minutes, after, after_minutes) * is_lower
    split = int(scores.argmax())
    if scores[split] < RATE_ERRORS**2 or before_minutes[split] < MIN_RATE_MINUTES:
        return None
    usual = counts[firsts[split] : split][observed[firsts[split] : split] > 0]
    # The median ignores a spike.
    return np.where(splits >= firsts[split], min(float(usual.mean()), median(usual)) * observed, 0)
