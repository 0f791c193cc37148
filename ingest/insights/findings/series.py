"""A measure over time, and the statistical models of its usual level."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.findings.thresholds import (
    MAX_INDEPENDENT_CALLS,
    MAX_SCORED_FACTOR,
    MIN_BAD_CALLS,
    MIN_RISES,
    OUTLIER_SPREADS,
    PRIOR_VARIANCE,
)
from phlareweb.common.calls.measures import Measure

#: A start and an exclusive end, in Unix milliseconds.
Period = tuple[int, int]


@dataclass(frozen=True)
class StepTotals:
    """The steps in which a handler had calls, oldest first. A step is a minute, an hour or one run of a script."""

    table: F64  #: float64[4, steps]: start, exclusive end, calls, total
    _levels: dict[type[UsualLevel], UsualLevel] = field(default_factory=dict)

    @classmethod
    def regular(cls, start_ms: int, step_ms: int, calls: F64, totals: F64) -> StepTotals:
        """Build a series from consecutive steps of one length. Steps without calls are dropped."""
        [steps] = calls.nonzero()
        starts = start_ms + step_ms * steps
        return cls(np.array((starts, starts + step_ms, calls[steps], totals[steps]), np.float64))

    def __len__(self) -> int:
        return int(self.table.shape[1])

    def __getitem__(self, steps: slice | Mask) -> StepTotals:
        return StepTotals(self.table[:, steps])

    def __add__(self, later: StepTotals) -> StepTotals:
        return StepTotals(np.concatenate((self.table, later.table), axis=1))

    @property
    def starts(self) -> F64:
        """In Unix milliseconds."""
        return self.table[0, :]

    @property
    def ends(self) -> F64:
        """In Unix milliseconds."""
        return self.table[1, :]

    @property
    def calls(self) -> F64:
        """The calls for which the measure is known."""
        return self.table[2, :]

    @property
    def totals(self) -> F64:
        """The sum of the measure over each step's calls."""
        return self.table[3, :]

    @cached_property
    def means(self) -> F64:
        """The mean per call in each step."""
        return self.totals / self.calls

    @cached_property
    def mean(self) -> float:
        """The mean of all calls. The series must not be empty."""
        return float(self.totals.sum() / self.calls.sum())

    @property
    def period(self) -> Period:
        """From the first step to the last. The series must not be empty."""
        return int(self.starts[0]), int(self.ends[-1])

    @property
    def interval_ms(self) -> int:
        """The mean time from one call to the next. The series must not be empty."""
        return int((self.ends[-1] - self.starts[0]) / self.calls.sum())

    @cached_property
    def lowest_quarter(self) -> StepTotals:
        """A first guess at the baseline: the lowest of the first three quarters, as any may have an incident."""
        length = max(1, len(self) // 4)
        calls, totals = self.table[2:, : 3 * length].reshape(2, -1, length).sum(axis=2)
        first = length * int((totals / calls).argmin())
        return self[first : first + length]

    def usual(self, model: type[UsualLevel]) -> UsualLevel:
        """Return the usual level. It is cached, because the test of each pattern starts from it."""
        if model not in self._levels:
            self._levels[model] = model.fit(self)
        return self._levels[model]

    def overlaps(self, periods: Iterable[Period]) -> Mask:
        """Return which steps overlap any of the periods."""
        overlaps = np.zeros(len(self), np.bool_)
        for start_ms, end_ms in periods:
            overlaps |= (self.starts < end_ms) & (self.ends > start_ms)
        return overlaps

    def summed(self) -> StepTotals:
        """Return the series as one step, or as none if it is empty."""
        return StepTotals(np.array([[*self.period, self.calls.sum(), self.totals.sum()]]).T) if len(self) else self


NO_STEPS = StepTotals(np.zeros((4, 0)))


class UsualAmount(NamedTuple):
    """The usual level of a time per call. A step's mean is taken to have a gamma distribution."""

    mean: float
    noise: float  #: the variance of one call, relative to the squared mean

    @classmethod
    def fit(cls, steps: StepTotals) -> UsualAmount:
        """Estimate the level, without bursts and the highest spike.

        Spikes that recur are the tail of the distribution, and may be most of its mean. So may any among a few calls.
        """
        means, weights = steps.means, independent_calls(steps.calls)
        middle = median(means)
        deviations = (means - middle) * np.sqrt(weights)
        is_spike = (deviations > _outlier_limit(deviations)) & (means >= MIN_RISES[Measure.DURATION].factor * middle)
        if is_spike.any() and steps.calls.sum() >= MAX_INDEPENDENT_CALLS:
            is_burst = np.convolve(is_spike, (1, 1, 1), "same") > 1
            is_burst[deviations.argmax()] = True
            steps, means, weights = steps[~(is_spike & is_burst)], means[~is_spike], weights[~is_spike]
        mean = max(1.0, steps.mean)
        return cls(mean, float((means / mean - 1) ** 2 @ weights + PRIOR_VARIANCE) / max(1, len(means) - 1))

    def upper_bound(self, baseline: StepTotals, errors: float = 1.0) -> UsualAmount:
        """Return a higher and noisier level, because a baseline of few calls can be low and even by chance."""
        calls = float(independent_calls(baseline.calls).sum())
        noise = self.noise + MAX_INDEPENDENT_CALLS / calls
        return UsualAmount(self.mean * math.exp(errors * math.sqrt(noise / calls)), noise)

    def scores(self, steps: StepTotals, level: float) -> F64:
        """Return each step's log-likelihood ratio: positive if ``level`` explains it better than the usual level."""
        usual = max(self.mean, level / MAX_SCORED_FACTOR)
        per_call = steps.means * (1 / usual - 1 / level) - math.log(level / usual)
        return per_call * independent_calls(steps.calls) / self.noise


class UsualRate(NamedTuple):
    """The usual fraction of calls that fail. A step's failures are taken to have a binomial distribution."""

    mean: float
    noise: float  #: the standard error of the mean; positive even if no call has failed yet

    @classmethod
    def fit(cls, steps: StepTotals) -> UsualRate:
        """Estimate the level, without bursts."""
        limit = max(_outlier_limit(steps.means), OUTLIER_SPREADS * steps.mean)
        usual = steps[steps.totals < limit * steps.calls + MIN_BAD_CALLS]
        return cls(usual.mean, math.sqrt(0.5 + usual.totals.sum()) / float(usual.calls.sum()))

    def upper_bound(self, _baseline: StepTotals, _errors: float = 1.0) -> UsualRate:
        """Return the same level, whose scores already allow for its error."""
        return self

    def scores(self, steps: StepTotals, level: float) -> F64:
        """Return each step's log-likelihood ratio: positive if ``level`` explains it better than the usual level."""
        rate = self.mean + self.noise
        level = min(level, (1 + rate) / 2)  # a level of 1 would be refuted by a single success
        if level <= rate:
            return np.zeros(len(steps))
        successes = steps.calls - steps.totals
        return steps.totals * math.log(level / rate) + successes * math.log((1 - level) / (1 - rate))


UsualLevel = UsualAmount | UsualRate


def independent_calls(calls: F64) -> F64:
    """Return the weight of each step. Its calls share the state of a host, so more of them add ever less."""
    return 1 / (1 / calls + 1 / MAX_INDEPENDENT_CALLS)


def median(values: F64) -> float:
    """Return the upper median. For short arrays, this is several times faster than ``np.median``."""
    return float(np.sort(values)[len(values) // 2])


def _outlier_limit(values: F64) -> float:
    """Return Tukey's upper fence."""
    ordered, quarter = np.sort(values), (len(values) - 1) // 4
    return float(ordered[-1 - quarter] + OUTLIER_SPREADS * (ordered[-1 - quarter] - ordered[quarter]))
