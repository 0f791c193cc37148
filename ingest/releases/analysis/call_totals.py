"""The input of a comparison of calls: each handler's totals per time step and per instance."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.durations import DurationHistogram
from ingest.releases.analysis.call_changes import Measure
from ingest.releases.analysis.permutation_test import F64, Ratios, merged_rows
from ingest.releases.analysis.significance import Observed
from ingest.releases.analysis.thresholds import MIN_STEPS, WARM_UP_FACTOR, WARM_UP_NS

Mask = NDArray[np.bool_]


class CallTotals(NamedTuple):
    """The totals of H handlers in n observations, as float64[n, H]. The measures are in the order of ``Measure``."""

    calls: F64
    failures: F64
    cpu_ns: F64
    queries: F64
    duration_ns: F64
    sql_ns: F64

    def per_call(self, measure: Measure) -> Ratios:
        """Return a measure divided by the calls."""
        return Ratios(self[1 + list(Measure).index(measure)], self.calls)

    def of(self, handlers: Mask) -> CallTotals:
        """Return the totals of some handlers, without the observations in which they have no calls or CPU time."""
        rows = (self.calls[:, handlers] + self.cpu_ns[:, handlers]).any(axis=1)
        return CallTotals(*(one[rows][:, handlers] for one in self))

    def merged(self, most: int) -> CallTotals:
        """Merge adjacent observations into groups of nearly equal size. ``most`` is the maximum number of groups."""
        return CallTotals(*(merged_rows(one, most) for one in self))


class CallSide(NamedTuple):
    """One side of a comparison of H handlers."""

    steps: CallTotals  #: in time order
    instances: CallTotals
    histograms: Sequence[DurationHistogram]  #: empty ones if the profiler sends neither durations nor failures
    cpu_ns: float  #: the total of the side, including the time outside calls
    #: Each handler's queries per call including the warm-up; None if ``steps`` includes it.
    whole_queries: F64 | None = None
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
        found: Mask = (self.steps.calls > 0).sum(axis=0) >= MIN_STEPS
        return found

    @property
    def has_outcomes(self) -> Mask:
        """Whether each handler has a histogram and a count of failures."""
        return np.array([bool(one.buckets) for one in self.histograms], np.bool_)

    def mean(self, measure: Measure) -> F64:
        """Return each handler's mean per call, or 0 if it has no calls."""
        return self.steps.per_call(measure).overall

    @property
    def reported_queries(self) -> F64:
        """Each handler's queries per call, as shown to users.

        A call that spans the end of the warm-up loses its first queries with the dropped step. If that can explain the
        difference, the mean of the whole side is the exact one.
        """
        mean = self.mean(Measure.QUERIES)
        if self.whole_queries is None:
            return mean
        is_split = np.abs(self.whole_queries - mean) * self.calls < self.whole_queries + 0.5
        return np.where(is_split, self.whole_queries, mean)

    def total(self, measure: Measure) -> float:
        """Return the whole side's total of a measure."""
        return self.cpu_ns if measure is Measure.CPU else float(self.steps.per_call(measure).numerators.sum())

    def observed(self, measure: Measure) -> Observed:
        """Return a measure per call as the input of a significance test."""
        return Observed(self.steps.per_call(measure), self.instances.per_call(measure))

    def of(self, handlers: Mask) -> CallSide:
        """Return the side with only some of its handlers."""
        histograms = list(compress(self.histograms, handlers))
        queries = None if self.whole_queries is None else self.whole_queries[handlers]
        steps, instances = self.steps.of(handlers), self.instances.of(handlers)
        return self._replace(steps=steps, instances=instances, histograms=histograms, whole_queries=queries)

    def without_warm_up(self) -> CallSide:
        """Drop each handler's first step if its calls were much dearer, as when they import code and fill caches."""
        calls, cpu_ns = self.steps.calls, self.steps.cpu_ns
        is_first = np.cumsum(calls, axis=0) == calls
        usual_ns = Ratios(cpu_ns * ~is_first, calls * ~is_first).overall * (calls * is_first).sum(axis=0)
        is_dearer = (cpu_ns * is_first).sum(axis=0) > np.maximum(WARM_UP_FACTOR * usual_ns, usual_ns + WARM_UP_NS)
        is_dropped = is_first & is_dearer & ((calls > 0).sum(axis=0) > MIN_STEPS)
        steps = CallTotals(*(one * ~is_dropped for one in self.steps))
        return self._replace(steps=steps, whole_queries=self.mean(Measure.QUERIES))
