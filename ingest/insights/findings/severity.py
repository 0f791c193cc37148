"""Decides whether a rise is severe: half of the calls fail, or are far too slow.

A rise right at that limit looks milder in every other sample, and a burst just below it looks the same while it lasts.
So a rise that is severe as observed counts after a minute, and one within the sampling error of the limit only after
``BORDERLINE_MS``, when most bursts are over. Minutes are too coarse for this, so the steps here are single uploads.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.findings.change_points import clip_scores, evidence_besides_burst, strongest_suffix
from ingest.insights.findings.series import Period, StepTotals, UsualLevel
from ingest.insights.findings.thresholds import (
    BORDERLINE_MS,
    BURST_MS,
    CLEAR_SCORE,
    MAX_INDEPENDENT_CALLS,
    MIN_BAD_CALLS,
    RECOVERY_SCORE,
    SEVERE_TIME,
    STANDARD_ERRORS,
    SUDDEN,
    RiseSize,
)
from phlareweb.common.calls.measures import Measure
from phlareweb.common.time_units import MS_PER_MINUTE

#: Returns how many calls of a period took at least some nanoseconds, or None if only their mean is known.
SlowCallCounter = Callable[[Period, float], float | None]


def suspect_rise(measure: Measure) -> RiseSize:
    """Return the rise of the mean if a quarter of the calls are bad. A smaller one is never severe."""
    if measure is Measure.FAILURES:
        return RiseSize(1, 1 / 4)
    return RiseSize(1 + (SEVERE_TIME.factor - 1) / 4, SEVERE_TIME.added / 4)


@dataclass(frozen=True)
class Severity:
    """The severity of an episode that may still go on."""

    measure: Measure
    usual: UsualLevel
    uploads: StepTotals  #: since its start
    scores: F64  #: of each upload, for a severe level against the usual one
    count_slow_calls: SlowCallCounter

    @classmethod
    def of(cls, measure: Measure, usual: UsualLevel, uploads: StepTotals, count: SlowCallCounter) -> Severity | None:
        """Find the episode with which ``uploads`` end. Return None if there is none."""
        if not len(uploads):
            return None
        level = 1 / 2 if measure is Measure.FAILURES else SEVERE_TIME.above(usual.mean)
        scores = clip_scores(usual.scores(uploads, max(level, suspect_rise(measure).above(usual.mean))), SUDDEN)
        scores = np.maximum(scores, -math.log(2) * uploads.calls)  # every other call may be a usual one
        start, evidence = strongest_suffix(scores)
        return cls(measure, usual, uploads[start:], scores[start:], count) if evidence >= CLEAR_SCORE else None

    @cached_property
    def is_severe(self) -> bool:
        """Whether the latest calls are severe, or have been borderline for long enough."""
        is_significant = self.scores.sum() >= SUDDEN.min_evidence and self._recovery < RECOVERY_SCORE
        if not is_significant or self._confirmed_ms <= MS_PER_MINUTE:
            return False
        start_ms, end_ms = self.uploads.period
        if self.measure is Measure.FAILURES:  # the first few calls of an outage may have succeeded
            start_ms -= MIN_BAD_CALLS * self.uploads.interval_ms
        if end_ms - start_ms >= BORDERLINE_MS:
            return self._reaches_limit(self._tolerance)
        # One long wait causes the next ones, so a healthy queue has bad minutes.
        return self.measure is not Measure.QUEUE_TIME and self._reaches_limit(0)

    @property
    def is_lasting(self) -> bool:
        """Whether it has been severe for longer than a burst, without the pause that two bursts would have."""
        sums = self.scores.cumsum()
        pause = (np.maximum.accumulate(sums) - sums)[self._is_within(BURST_MS)].max()
        if self._confirmed_ms <= BURST_MS or pause >= RECOVERY_SCORE:
            return False
        evidence = evidence_besides_burst(self.uploads, self.scores, BURST_MS - MS_PER_MINUTE)
        # Slow bursts are so common that two borderline ones follow each other now and then.
        errors = self._tolerance if self.measure is Measure.FAILURES else 0
        return evidence >= SUDDEN.min_evidence and self._reaches_limit(errors)

    def may_become_severe(self, now_ms: int) -> bool:
        """Return whether the next few uploads could make a young episode severe."""
        is_young = MS_PER_MINUTE < now_ms - self.uploads.period[0] < BORDERLINE_MS + MS_PER_MINUTE
        if not is_young or self._calls < MIN_BAD_CALLS or self._recovery >= RECOVERY_SCORE:
            return False
        return self._reaches_limit(STANDARD_ERRORS + 1, min_bad_calls=2)

    @property
    def _tolerance(self) -> float:
        """In standard errors. A rare handler gets none, because any burst among its few calls would be borderline."""
        if self.measure is Measure.QUEUE_TIME:  # waits are not independent
            return 0
        return STANDARD_ERRORS if self.uploads.calls[self._is_within(BURST_MS)].sum() > 2 * MIN_BAD_CALLS else 0

    def _is_within(self, last_ms: int) -> Mask:
        return self.uploads.ends > self.uploads.period[1] - last_ms

    @cached_property
    def _confirmed_ms(self) -> int:
        """The time from the start to the end of the latest high upload."""
        return int(self.uploads.ends[self.scores > 0][-1] - self.uploads.starts[0])

    @cached_property
    def _recovery(self) -> float:
        """The evidence that the episode has ended."""
        return strongest_suffix(-self.scores)[1]

    @cached_property
    def _latest(self) -> StepTotals:
        """The last minutes, or more if they have few calls. An episode may have begun mildly."""
        uploads = self.uploads
        later_calls = uploads.calls.sum() - uploads.calls.cumsum()
        return uploads[(later_calls < MAX_INDEPENDENT_CALLS) | self._is_within(BORDERLINE_MS)]

    @cached_property
    def _calls(self) -> float:
        return float(self._latest.calls.sum())

    def _reaches_limit(self, errors: float, min_bad_calls: int = MIN_BAD_CALLS) -> bool:
        """Return whether the latest calls are at most ``errors`` standard errors short of being severe."""
        half = max(min_bad_calls, (self._calls - errors * math.sqrt(self._calls)) / 2)
        if self.measure is Measure.FAILURES:
            return bool(self._latest.totals.sum() >= half)
        limit_ns = SEVERE_TIME.above(self.usual.mean)
        # If all calls are ten times slower, most are still faster than their mean. But one timeout can multiply a mean.
        error = math.sqrt(self.usual.noise * (1 / self._calls + 1 / MAX_INDEPENDENT_CALLS))
        mean_ns = limit_ns / (1 + errors * error)
        is_mean_slow = self._latest.mean >= max(mean_ns, suspect_rise(self.measure).above(self.usual.mean))
        is_mean_slow &= errors > 0 or self._confirmed_ms >= BORDERLINE_MS
        if is_mean_slow and self._has_slow_calls(max(min_bad_calls, self._calls / 4), mean_ns / 2):
            return True
        return self._has_slow_calls(half, limit_ns)

    def _has_slow_calls(self, count: float, limit_ns: float) -> bool:
        latest = self._latest
        if self._calls < count or latest.totals.sum() < count * limit_ns:  # saves the query
            return False
        slow_calls = self.count_slow_calls(latest.period, limit_ns) if self.measure is Measure.DURATION else None
        return bool((latest.calls[latest.means >= limit_ns].sum() if slow_calls is None else slow_calls) >= count)
