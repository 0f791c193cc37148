"""Tests whether successes were lost when the missing share of some work rose.

A crawler's 404s, retries that succeed and a large batch of tasks all raise the missing share, but take no success away.
They may coincide with a lull, which a control group shows.
"""

import math
from collections.abc import Iterator
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.change_points import true_runs
from ingest.insights.findings.shortfalls.comparison import Onset, main_error
from ingest.insights.findings.shortfalls.expectations import Basis, WorkSeries
from ingest.insights.findings.shortfalls.rates import fall_z_score, mean_rate
from ingest.insights.findings.shortfalls.thresholds import (
    BASELINE_MINUTES,
    BURST_MINUTES,
    BUSY_RATE,
    EDGE_MINUTES,
    MIN_COINCIDENT_Z,
    MIN_MISSING,
    MIN_RATE_Z,
    MIN_REPLACED_Z,
    MOST_SHARE,
    STOPPED_SHARE,
)
from ingest.insights.findings.suppression import SuppressionRule
from ingest.profiles.outcomes import blames_server

#: Of the usual successes: the smallest loss, the smallest that errors can explain, and a complete one.
_MIN_LOSS: Final = 0.8 * MIN_MISSING.added
_MIN_REPLACED_LOSS: Final = 0.35
_COMPLETE_LOSS: Final = 0.8
#: A fall is sudden if this part of it happened within two minutes.
_SUDDEN_PART: Final = 0.7
#: Below this rate per minute, a wave of errors often fits a lull by chance.
_QUIET_RATE: Final = 0.75 * BUSY_RATE
_MIN_FLOOD_Z: Final = 1.5 * MIN_COINCIDENT_Z
_MIN_ATTEMPTED_MINUTES: Final = 3


def loss_rules(basis: Basis, series: WorkSeries, observed: F64, onset: Onset) -> Iterator[SuppressionRule]:
    """Yield the reasons to doubt that successes were lost at an onset."""
    loss = _Loss(series, observed, onset)
    if onset.share < STOPPED_SHARE:
        has_fallen = loss.exceeds_control()
        if has_fallen is not None:  # a control group is better evidence than all that follows
            if not has_fallen:
                yield SuppressionRule.LULL
            return
    if loss.lost < _MIN_LOSS * onset.usual_rate:
        yield SuppressionRule.SUCCESSES_CONTINUE
    if series.expected is None:
        yield from _rate_rules(loss)
    elif basis is Basis.SENT:
        yield from _queue_rules(loss, series.expected)
    else:
        status = main_error(series, onset.step)
        is_unavailable = basis is Basis.ATTEMPTS and blames_server(status)
        if loss.is_complete:
            yield from _complete_error_rules(loss, series.expected, is_unavailable)
        else:
            yield from _partial_error_rules(loss, series.expected, is_unavailable, status)


class _Loss:
    """The successes around an onset. Rates are per minute."""

    def __init__(self, series: WorkSeries, observed: F64, onset: Onset) -> None:
        self.series = series
        self.observed = observed
        self.onset = onset
        # Minutes further from the onset would add the decline of the evening. Quiet work needs more of them.
        minutes_after = max(3 * EDGE_MINUTES, math.ceil(BASELINE_MINUTES / onset.usual_rate))
        minutes_before = max(EDGE_MINUTES, math.ceil(2 * BASELINE_MINUTES / onset.usual_rate))
        self.after = slice(onset.step + 1, onset.step + 1 + minutes_after)
        self.just_before = slice(max(onset.baseline.start, onset.step - minutes_before), onset.step)
        self.lost = onset.usual_rate - self.rate(self.after)

    def rate(self, steps: slice) -> float:
        return mean_rate(self.series.succeeded, self.observed, steps)

    @property
    def z_score(self) -> float:
        return fall_z_score(self.series.succeeded, self.observed, self.onset.baseline, self.after)

    @property
    def is_complete(self) -> bool:
        return self.lost >= _COMPLETE_LOSS * self.onset.usual_rate and self.onset.share >= STOPPED_SHARE

    @property
    def is_sudden(self) -> bool:
        """Clients leave gradually, whereas a fault takes effect within a minute or two."""
        start = self.onset.step
        whole_fall = self.onset.usual_rate - self.rate(slice(start + EDGE_MINUTES, self.after.stop))
        return any(
            self.rate(slice(step - 3, step)) - self.rate(slice(step + 1, step + 3)) >= _SUDDEN_PART * whole_fall
            for step in range(start - 1, min(start + EDGE_MINUTES, len(self.observed) - 2))
        )

    def added_misses(self, expected: F64) -> float:
        """Return by how much the rate of errors, or of tasks that do not run, has grown."""
        return self._misses(expected, self.after) - self._misses(expected, self.just_before)

    def is_replaced(self, expected: F64) -> bool:
        """Return whether most misses are new, and are enough to account for the lost successes."""
        return self.added_misses(expected) >= max(self.lost, self._misses(expected, self.after)) / 2

    def _misses(self, expected: F64, steps: slice) -> float:
        return mean_rate(expected - self.series.succeeded, self.observed, steps)

    def exceeds_control(self) -> bool | None:
        """Return whether the successes fell relative to the control group, or None if that cannot tell."""
        succeeded, control = self.series.succeeded, self.series.control
        before, after = self.onset.baseline, self.after
        if control is None or not (control[before].any() and control[after].any()):
            return None
        predicted = control * (succeeded[before].sum() / control[before].sum())
        lost = predicted - succeeded
        has_fallen = lost[after].sum() >= MIN_MISSING.added * predicted[after].sum()
        variance = lost[before].var()
        is_poor_predictor = 2 * variance >= succeeded[before].var()
        if is_poor_predictor:
            is_lull = fall_z_score(control, self.observed, before, after) >= MIN_REPLACED_Z
            return False if is_lull and not has_fallen else None
        # Retries can go on after a burst. This is the length of an even loss with the same sum and sum of squares.
        shares = (np.maximum(lost, 0) / np.maximum(predicted, 1))[self.onset.step :]
        lengths = self.observed[self.onset.step :]
        is_lasting = (shares @ lengths) ** 2 >= BURST_MINUTES * (shares**2 @ lengths)
        is_significant = lost[after].sum() >= MIN_COINCIDENT_Z * math.sqrt(variance * self.observed[after].sum())
        return bool(has_fallen and is_lasting and is_significant)


def _rate_rules(loss: _Loss) -> Iterator[SuppressionRule]:
    if loss.z_score < MIN_RATE_Z:
        yield SuppressionRule.NOT_SIGNIFICANT
    if loss.lost < MOST_SHARE * loss.onset.usual_rate:
        yield SuppressionRule.SMALL_FALL
    if not loss.is_sudden:
        yield SuppressionRule.GRADUAL_FALL


def _queue_rules(loss: _Loss, sent: F64) -> Iterator[SuppressionRule]:
    """Yield the reasons for not reporting that a queue's tasks do not run.

    There is no significance test: while tasks wait, the number that run is the workers' capacity, and not random.
    """
    # Workers may scale to zero, or drain their queue only now and then.
    ran, start = loss.series.succeeded, loss.onset.step
    pauses = [pause for pause in true_runs(ran[:start] == 0) if pause.stop < start]
    longest_wait = max((len(np.trim_zeros(sent[pause], "f")) for pause in pauses), default=0)
    if len(ran) - start < 2 * longest_wait:
        yield SuppressionRule.USUAL_WAIT
    if not loss.is_complete and not loss.is_replaced(sent):
        yield SuppressionRule.UNEXPLAINED_LOSS


def _complete_error_rules(loss: _Loss, attempts: F64, is_unavailable: bool) -> Iterator[SuppressionRule]:
    if is_unavailable:  # back-off and circuit breakers leave few attempts, so their number says nothing
        if np.count_nonzero(attempts[loss.onset.step :]) < _MIN_ATTEMPTED_MINUTES:
            yield SuppressionRule.FEW_ATTEMPTS
        return
    new_errors = loss.added_misses(attempts)
    is_flood = new_errors > 3 * loss.lost  # it may coincide with a lull
    if loss.z_score < (_MIN_FLOOD_Z if is_flood else MIN_COINCIDENT_Z):
        yield SuppressionRule.NOT_SIGNIFICANT
    if new_errors < loss.lost / 5:
        yield SuppressionRule.UNEXPLAINED_LOSS


def _partial_error_rules(loss: _Loss, attempts: F64, is_unavailable: bool, status: str) -> Iterator[SuppressionRule]:
    usual_rate = loss.onset.usual_rate
    if not loss.is_replaced(attempts):
        yield SuppressionRule.UNEXPLAINED_LOSS
    may_be_retries = is_unavailable and loss.lost >= usual_rate / 3
    if loss.added_misses(attempts) > 2 * loss.lost and not may_be_retries:
        yield SuppressionRule.ERROR_FLOOD
    # Clients cause 404s all the time, so one such wave may fit by chance. So may a fall that was not clear at first.
    was_unclear = loss.observed[loss.after].sum() > EDGE_MINUTES + 1
    if status == "HTTP 404" or usual_rate < _QUIET_RATE or was_unclear:
        min_z_score, min_loss = MIN_COINCIDENT_Z, MOST_SHARE
    else:
        min_z_score, min_loss = MIN_REPLACED_Z, _MIN_REPLACED_LOSS
    if loss.z_score < min_z_score:
        yield SuppressionRule.NOT_SIGNIFICANT
    if loss.lost < min_loss * usual_rate:
        yield SuppressionRule.SMALL_FALL
