"""Tells a night, a weekend or the end of a batch from an outage, by what the same work did on earlier days."""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import chain
from statistics import median
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.findings.change_points import true_runs
from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.expectations import Basis, Work, series_of
from ingest.insights.findings.shortfalls.thresholds import (
    BASELINE_MINUTES,
    PAUSE_TOLERANCE_MINUTES,
    STOPPED_SHARE,
    TRICKLE_SHARE,
    WINDOW_MINUTES,
)
from ingest.insights.findings.suppression import SuppressionRule, first_rule
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_MINUTE

#: Takes a service, a start and an exclusive end. Returns its minutes, or None if the tenant's limits exclude them.
HistoryReader = Callable[[str, int, int], WorkCounts | None]

#: Two weeks ago stands in if the day was a holiday last week.
_DAYS: Final = (1, 2, 3, 4, 5, 6, 7, 14)
#: This many days show what is usual at a time of day.
_MIN_DAYS: Final = 3
_COMPARED_MINUTES: Final = 15
#: The minutes that are read around the same time of an earlier day.
_BEFORE: Final = PAUSE_TOLERANCE_MINUTES + BASELINE_MINUTES
_AFTER: Final = PAUSE_TOLERANCE_MINUTES + _COMPARED_MINUTES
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


@dataclass(frozen=True, slots=True)
class RateFall:
    """A fall of a work's successes. Rates are per minute."""

    work: Work
    since_ms: int
    minutes: int  #: for which it has lasted
    before: float
    after: float

    @property
    def length(self) -> int:
        """The minutes that an earlier fall must have lasted to be comparable."""
        return min(self.minutes, _COMPARED_MINUTES)

    @property
    def remaining(self) -> float:
        """The fraction of the rate that is left."""
        return self.after / self.before

    @property
    def has_stopped(self) -> bool:
        """Whether only a trickle is left."""
        return self.remaining <= TRICKLE_SHARE

    @property
    def low_rate(self) -> float:
        """A rate below this is about as low as the new one."""
        return max(self.after / _CLEARLY_LOWER, self.before * (1 - STOPPED_SHARE))

    def calls_in(self, counts: WorkCounts) -> F64:
        """Return the calls of the same work in another period."""
        return series_of(
            counts, Work(Basis.RATE, self.work.service, self.work.handler, self.work.is_of_tasks)
        ).succeeded


@dataclass(slots=True)
class _EarlierDays:
    """What the work did at the time of day of a fall. A day is its distance from today, and is in at most one field."""

    fell: set[int] = field(default_factory=set)
    quiet: set[int] = field(default_factory=set)
    busy: dict[int, float] = field(default_factory=dict)  #: with the rate

    @property
    def span(self) -> int:
        """For how many days the service is known to have existed, up to a week."""
        return min(7, max((*self.fell, *self.quiet, *self.busy), default=0))


def find_precedent(read: HistoryReader, fall: RateFall) -> tuple[Precedent, SuppressionRule | None]:
    """Return the precedent of a fall on earlier days and, if it is usual, by which rule. Takes up to nine queries."""
    days = _read_earlier_days(read, fall)
    rule = first_rule(chain(_time_of_day_rules(fall, days), _last_day_rules(read, fall, days)))
    if rule is not None:
        return Precedent.USUAL, rule
    return Precedent.UNUSUAL if days.span else Precedent.UNKNOWN, None


def _read_earlier_days(read: HistoryReader, fall: RateFall) -> _EarlierDays:
    days, service = _EarlierDays(), fall.work.service
    for day in _DAYS:
        time_ms = fall.since_ms - day * MS_PER_DAY
        counts = read(service, time_ms - _BEFORE * MS_PER_MINUTE, time_ms + _AFTER * MS_PER_MINUTE)
        if counts is None or not counts.heartbeats(service).any():
            continue
        calls = fall.calls_in(counts)
        rate = float(calls[_BEFORE : _BEFORE + BASELINE_MINUTES].mean())
        if _similar_falls(calls, fall).any() or _fades(calls, fall.low_rate):
            days.fell.add(day)
        elif rate > fall.low_rate:
            days.busy[day] = rate
        else:
            days.quiet.add(day)
    return days


def _time_of_day_rules(fall: RateFall, days: _EarlierDays) -> Iterator[SuppressionRule]:
    # A single fall among busy days was an outage itself, unless it is weekly.
    falls_weekly = 7 in days.fell and 14 not in days.busy
    was_outage = len(days.fell) == 1 and len(days.busy) >= _MIN_DAYS and not falls_weekly
    if days.fell and not was_outage:
        yield SuppressionRule.RECURRING
    is_mostly_quiet = 2 * len(days.busy) < days.span
    is_undecided = len(days.busy) == 1 and days.span == 2
    is_quiet_weekday = 7 in days.quiet and 14 not in days.busy
    if is_mostly_quiet or is_undecided or is_quiet_weekday:
        yield SuppressionRule.USUALLY_QUIET
    if days.busy and not fall.has_stopped:
        usual_rate = days.busy.get(7, median(days.busy.values()))
        if fall.before * _CLEARLY_LOWER > usual_rate:
            yield SuppressionRule.END_OF_SPIKE


def _last_day_rules(read: HistoryReader, fall: RateFall, days: _EarlierDays) -> Iterator[SuppressionRule]:
    counts = read(fall.work.service, fall.since_ms - MS_PER_DAY, fall.since_ms)
    if counts is None:
        return
    first_heartbeat = int(np.argmax(counts.heartbeats(fall.work.service) > 0))
    calls = fall.calls_in(counts)[first_heartbeat:]
    if not fall.has_stopped and -math.log(fall.remaining) < _MIN_SPREADS * _spread(calls, fall.length, fall.before):
        yield SuppressionRule.ORDINARY_SWING
    ran_yesterday = 1 in days.busy or 1 in days.fell
    if ran_yesterday and np.mean(calls > fall.low_rate) < _MIN_BUSY_FRACTION:
        yield SuppressionRule.BATCH
    if _was_as_low(calls, fall, days):
        yield SuppressionRule.WAS_AS_LOW
    if len(true_runs(_similar_falls(calls, fall))) > _MAX_DAILY_FALLS:
        yield SuppressionRule.FREQUENT_FALLS


def _was_as_low(calls: F64, fall: RateFall, days: _EarlierDays) -> bool:
    """Until it is known at which times the rate is low, any time of the last day counts."""
    needed_days = 1 if fall.has_stopped else _MIN_DAYS
    if days.span < needed_days:
        return bool((_means(calls, fall.length) <= fall.low_rate).any())
    if fall.has_stopped:
        return False
    return bool((_means(calls[-WINDOW_MINUTES:], fall.length) <= (fall.after + fall.low_rate) / 2).any())


def _means(values: F64, length: int) -> F64:
    sums = np.concatenate(([0.0], values.cumsum()))
    means: F64 = (sums[length:] - sums[:-length]) / length
    return means


def _fades(calls: F64, low: float) -> bool:
    """Return whether a busy period ends, however slowly."""
    return bool(calls[:_BEFORE].mean() > max(low, 4 * calls[-_COMPARED_MINUTES:].mean()))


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


def _similar_falls(calls: F64, fall: RateFall) -> Mask:
    """Return the minutes at which a similar rate fell about as far as in ``fall``, and for as long."""
    earlier, later = _means(calls[: -fall.length], BASELINE_MINUTES), _means(calls[BASELINE_MINUTES:], fall.length)
    was_similar = earlier >= fall.before * (1 / 3 + fall.remaining / 2)
    fell_as_far = later <= (0.1 + 0.9 * fall.remaining) * earlier
    return was_similar & fell_as_far
