"""The input of a comparison of calls: each handler's totals per time step and per instance."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import compress
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask
from ingest.insights.calls.totals import CallTotals
from ingest.insights.releases.analysis.permutation_test import Ratios, merged_rows
from ingest.insights.releases.analysis.significance import Observed
from ingest.insights.releases.analysis.thresholds import CLEAR_FACTOR, MIN_STEPS, WARM_UP_NS
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.durations import DurationHistogram


def merged(totals: CallTotals, max_groups: int) -> CallTotals:
    """Merge adjacent observations into groups of nearly equal size."""
    return totals.map(lambda rows: merged_rows(rows, max_groups))


def per_call(totals: CallTotals, measure: Measure) -> Ratios:
    """Return a measure divided by the calls for which it is known."""
    return Ratios(totals[measure], totals.measured_calls(measure))


def _of_handlers(totals: CallTotals, handlers: Mask) -> CallTotals:
    """Return the totals of some handlers, without the observations in which they have no calls or CPU time."""
    is_filled = (totals.calls[:, handlers] + totals[Measure.CPU][:, handlers]).any(axis=1)
    return totals.map(lambda rows: rows[is_filled][:, handlers])


class CallSide(NamedTuple):
    """One side of a comparison of H handlers. Its totals are float64[observations, H]."""

    steps: CallTotals  #: in time order
    instances: CallTotals
    histograms: Sequence[DurationHistogram]  #: empty ones if the profiler sends neither durations nor failures
    cpu_ns: float  #: the total of the side, including the time outside calls
    #: The sum of all steps including the warm-up; None if ``steps`` includes it.
    whole: CallTotals | None = None
    #: Known even while ``instances`` has only their sum, because they have not been read yet.
    has_several_instances: bool = False

    @property
    def calls(self) -> F64:
        """Each handler's number of calls."""
        calls: F64 = self.steps.calls.sum(axis=0)
        return calls

    @property
    def has_steps(self) -> Mask:
        """Whether each handler has calls in enough steps for a permutation test."""
        has_steps: Mask = (self.steps.calls > 0).sum(axis=0) >= MIN_STEPS
        return has_steps

    @property
    def has_outcomes(self) -> Mask:
        """Whether each handler has a histogram and a count of failures."""
        return np.array([bool(histogram.buckets) for histogram in self.histograms], np.bool_)

    def mean(self, measure: Measure) -> F64:
        """Return each handler's mean per call, or 0 if it has no calls."""
        return per_call(self.steps, measure).overall

    def total(self, measure: Measure) -> float:
        """Return the whole side's total of a measure."""
        return self.cpu_ns if measure is Measure.CPU else float(self.steps[measure].sum())

    def observations_of(self, measure: Measure) -> Observed:
        """Return a measure per call as the input of a significance test."""
        steps = per_call(self.steps, measure)
        has_steps = (steps.denominators > 0).sum(axis=0) >= MIN_STEPS
        hits = steps if MEASURE_TABLE[measure].kind is MeasureKind.OUTCOME else None
        return Observed(steps, per_call(self.instances, measure), has_steps, hits)

    def of(self, handlers: Mask) -> CallSide:
        """Return the side with only some of its handlers."""
        return self._replace(
            steps=_of_handlers(self.steps, handlers),
            instances=_of_handlers(self.instances, handlers),
            histograms=list(compress(self.histograms, handlers)),
            whole=self.whole and _of_handlers(self.whole, handlers),
        )

    def without_warm_up(self) -> CallSide:
        """Drop each handler's first step if its calls cost much more, as when they import code and fill caches."""
        calls, cpu_ns = self.steps.calls, self.steps[Measure.CPU]
        is_first = np.cumsum(calls, axis=0) == calls
        usual_ns = Ratios(cpu_ns * ~is_first, calls * ~is_first).overall * (calls * is_first).sum(axis=0)
        is_costlier = (cpu_ns * is_first).sum(axis=0) > np.maximum(CLEAR_FACTOR * usual_ns, usual_ns + WARM_UP_NS)
        is_dropped = is_first & is_costlier & ((calls > 0).sum(axis=0) > MIN_STEPS)
        return self._replace(steps=self.steps.map(lambda rows: rows * ~is_dropped), whole=merged(self.steps, 1))

    def summary(self, at: int) -> CallSummary:
        """Return the calls of one handler."""
        is_chosen = np.arange(len(self.histograms)) == at
        return replace(self.of(is_chosen).mixed_summary(np.ones(1)), histogram=self.histograms[at])

    def mixed_summary(self, mix: F64) -> CallSummary:
        """Return the calls of all handlers, with the means that they would have in the proportions of ``mix``."""
        means = {
            measure: float(np.average(self._reported_mean(measure), weights=mix))
            for measure in self.steps.measures
            if self.steps.measured_calls(measure).any(axis=0).all()
        }
        if not means.get(Measure.DURATION):  # the profiler counts calls but does not time them
            means.pop(Measure.DURATION, None)
        calls = round(self.calls.sum())
        warm_up_calls = round(self.whole.calls.sum()) - calls if self.whole else 0
        return replace(CallSummary.of_means(calls, means), warm_up_calls=warm_up_calls)

    def _reported_mean(self, measure: Measure) -> F64:
        """Return each handler's mean as shown to users.

        A call that spans the end of the warm-up loses its first operations with the dropped step. If that can explain
        the difference, the count per call of the whole side is the exact one.
        """
        mean = self.mean(measure)
        if self.whole is None or MEASURE_TABLE[measure].kind is not MeasureKind.COUNT:
            return mean
        whole_mean = per_call(self.whole, measure).overall
        return np.where(np.abs(whole_mean - mean) * self.calls < whole_mean + 0.5, whole_mean, mean)
