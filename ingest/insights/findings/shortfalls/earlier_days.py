"""Tells a night, a weekend or the end of a batch from an outage, by what the same work did on earlier days."""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum, auto
from statistics import median
from typing import Final

import numpy as np

from ingest.insights.calls.totals import F64
from ingest.insights.findings.change_points import true_runs
from ingest.insights.findings.series import Mask
from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.expectations import Basis, Work, series_of
from ingest.insights.findings.shortfalls.thresholds import (
    BASELINE_MINUTES,
    PAUSE_TOLERANCE_MINUTES,
    STOPPED_SHARE,
    TRICKLE_SHARE,
    WINDOW_MINUTES,
)
from ingest.time_units import MS_PER_DAY, MS_PER_MINUTE

#: Takes a service, a start and an exclusive end. Returns its minutes, or None if the tenant's limits exclude them.
HistoryReader = Callable[[str, int, int], WorkCounts | None]

#: Two weeks ago stands in if the day was a holiday last week.
_DAYS: Final = (1, 2, 3, 4, 5, 6, 7, 14)
_BEFORE: Final = PAUSE_TOLERANCE_MINUTES + BASELINE_MINUTES
_AFTER: Final = PAUSE_TOLERANCE_MINUTES + 15
_CLEARLY_LOWER: Final = 0.72
#: A partial fall must be this many times the work's ordinary change from one half hour to the next minutes.
_MIN_SPREADS: Final = 5.5
#: Work that is busy for less of the day is a batch, which may end at any time.
_MIN_BUSY_FRACTION: Final = 0.2
#: An evening and a lunch break.
_MAX_DAILY_FALLS: Final = 2


class Precedent(Enum):
    """What earlier days say about a fall of the rate."""

    USUAL = auto()
    UNUSUAL = auto()  #: the work went on at this time
    UNKNOWN = auto()  #: there is no earlier day, and the rate has not been this low


def find_precedent(
    read: HistoryReader, work: Work, since_ms: int, minutes: int, before: float, after: float
) -> Precedent:
    """Judge a fall from the rate ``before`` to ``after``, which has lasted for ``minutes``. Up to nine queries."""
    work = Work(Basis.RATE, work.service, work.handler, work.is_of_tasks)
    length, kept = min(minutes, 15), after / before
    has_stopped = kept <= TRICKLE_SHARE
    # A level below this is about as low as the new one.
    low = max(after / _CLEARLY_LOWER, before * (1 - STOPPED_SHARE))
    falls, levels, oldest = set(), {}, 0
    for day in _DAYS:
        time_ms = since_ms - day * MS_PER_DAY
        counts = read(work.service, time_ms - _BEFORE * MS_PER_MINUTE, time_ms + _AFTER * MS_PER_MINUTE)
        if counts is None or not counts.heartbeats(work.service).any():
            continue
        calls, oldest = series_of(counts, work).succeeded, min(day, 7)
        if _falls(calls, length, before, kept).any() or _fades(calls, low):
            falls.add(day)
        else:
            levels[day] = float(calls[_BEFORE : _BEFORE + BASELINE_MINUTES].mean())
    busy = {day for day, level in levels.items() if level > low}
    # A single fall among busy days was an outage itself, unless it is weekly.
    if len(falls) > 1 or (7 in falls and 14 not in busy) or (falls and len(busy) < 3):
        return Precedent.USUAL
    if 2 * len(busy) < oldest + (0 < oldest < 4) or (7 in levels and not busy & {7, 14}):
        return Precedent.USUAL
    if busy and not has_stopped and before * _CLEARLY_LOWER > median(levels[day] for day in busy & {7} or busy):
        return Precedent.USUAL  # a spike has ended
    if (counts := read(work.service, since_ms - MS_PER_DAY, since_ms)) is not None:
        calls = series_of(counts, work).succeeded[int(np.argmax(counts.heartbeats(work.service) > 0)) :]
        if oldest < (1 if has_stopped else 3):  # too few days to know at which times the rate is low
            was_as_low = bool((_means(calls, length) <= low).any())
        else:
            was_as_low = not has_stopped and any(_means(calls[-WINDOW_MINUTES:], length) <= (after + low) / 2)
        if not has_stopped and -math.log(kept) < _MIN_SPREADS * _spread(calls, length, before):
            return Precedent.USUAL
        is_batch = 1 in busy | falls and np.mean(calls > low) < _MIN_BUSY_FRACTION
        if is_batch or was_as_low or len(true_runs(_falls(calls, length, before, kept))) > _MAX_DAILY_FALLS:
            return Precedent.USUAL
    return Precedent.UNUSUAL if oldest else Precedent.UNKNOWN


def _means(values: F64, length: int) -> F64:
    sums = np.concatenate(([0.0], values.cumsum()))
    return (sums[length:] - sums[:-length]) / length


def _fades(calls: F64, low: float) -> bool:
    """Return whether a busy period ends, however slowly."""
    return bool(calls[:_BEFORE].mean() > max(low, 4 * calls[-15:].mean()))


def _spread(calls: F64, length: int, rate: float) -> float:
    """Return the standard deviation of the logarithm of the changes at ``rate``, without outliers."""
    earlier, later = _means(calls[:-length], BASELINE_MINUTES), _means(calls[BASELINE_MINUTES:], length)
    is_alike, poisson = earlier >= rate / 2, 1 / length + 1 / BASELINE_MINUTES
    changes = np.abs(np.log((later + 0.1) / (earlier + 0.1)))[is_alike]
    if len(changes) >= WINDOW_MINUTES:
        drift = (np.quantile(changes, 0.85) / 1.44) ** 2 - np.mean(poisson / earlier[is_alike])
    else:  # all that is not Poisson noise may be drift
        since_start = calls[int(np.argmax(calls >= rate / 2)) :]  # a service runs before it gets its traffic
        drift = 2 * (since_start[-WINDOW_MINUTES:].var() - rate) / rate**2
    return math.sqrt(max(0.0, drift) + poisson / rate)


def _falls(calls: F64, length: int, before: float, kept: float) -> Mask:
    """Return the minutes at which a rate of about ``before`` fell to the fraction ``kept``, for ``length`` minutes."""
    earlier, later = _means(calls[:-length], BASELINE_MINUTES), _means(calls[BASELINE_MINUTES:], length)
    return (earlier >= before * (1 / 3 + kept / 2)) & (later <= (0.1 + 0.9 * kept) * earlier)
