"""The measures of some calls as numbers."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.profiles.durations import DurationHistogram


class MeasuredTotal(NamedTuple):
    """A measure's total, and the number of calls for which it is known."""

    total: float
    calls: float


_UNMEASURED = MeasuredTotal(0.0, 0.0)


@dataclass(frozen=True, slots=True)
class CallSummary:
    """Some finished calls. Profilers differ in what they send, so a measure may be known for only some of them."""

    calls: float = 0  #: not a whole number if estimated from a metric
    measures: Mapping[Measure, MeasuredTotal] = field(default_factory=dict)
    histogram: DurationHistogram = field(default_factory=DurationHistogram)
    warm_up_calls: int = 0  #: further calls, which a comparison left out

    @classmethod
    def of_means(cls, calls: float, means: Mapping[Measure, float | None]) -> CallSummary:
        """Build a summary from means per call. None stands for an unknown mean."""
        known = {measure: MeasuredTotal(mean * calls, calls) for measure, mean in means.items() if mean is not None}
        return cls(calls, known)

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> CallSummary:
        """Reverse :meth:`to_json`."""
        means = {measure: document[info.json_name] for measure, info in MEASURE_TABLE.items()}
        return cls.of_means(document["calls"], means)

    def to_json(self) -> dict[str, float | None]:
        """Return the number of calls and the means. An unknown mean is None."""
        means = {info.json_name: self.mean_or_none(measure) for measure, info in MEASURE_TABLE.items()}
        return {"calls": self.calls, **means, "wait_ns": self.wait_ns}

    @classmethod
    def together(cls, summaries: Collection[CallSummary]) -> CallSummary:
        """Like :func:`sum`, but faster for many histograms."""
        plain = (cls(part.calls, part.measures, warm_up_calls=part.warm_up_calls) for part in summaries)
        return replace(sum(plain, cls()), histogram=DurationHistogram.together(part.histogram for part in summaries))

    def __add__(self, other: CallSummary) -> CallSummary:
        measures = dict(self.measures)
        for measure, (total, calls) in other.measures.items():
            own = measures.get(measure, _UNMEASURED)
            measures[measure] = MeasuredTotal(own.total + total, own.calls + calls)
        warm_up_calls = self.warm_up_calls + other.warm_up_calls
        return CallSummary(self.calls + other.calls, measures, self.histogram + other.histogram, warm_up_calls)

    def total(self, measure: Measure) -> float:
        """Return a measure's total, or 0 if it is unknown."""
        return self.measures.get(measure, _UNMEASURED).total

    def measured_calls(self, measure: Measure) -> float:
        """Return the number of calls for which a measure is known."""
        return self.measures.get(measure, _UNMEASURED).calls

    def mean_or_none(self, measure: Measure) -> float | None:
        """Return a measure per call, or None if it is unknown."""
        total, calls = self.measures.get(measure, _UNMEASURED)
        return total / calls if calls else None

    def mean(self, measure: Measure) -> float:
        """Return a measure per call, or 0 if it is unknown. Figures for users come from :meth:`mean_or_none`."""
        return self.mean_or_none(measure) or 0.0

    def without_latency(self) -> CallSummary:
        """Return the same calls without their durations."""
        measures = dict(self.measures)
        measures.pop(Measure.DURATION, None)
        return replace(self, measures=measures, histogram=DurationHistogram())

    @property
    def wait_ns(self) -> float | None:
        """The mean duration minus the mean CPU time, or None if either is unknown."""
        duration_ns, cpu_ns = self.mean_or_none(Measure.DURATION), self.mean_or_none(Measure.CPU)
        # CPU time exceeds wall time if a call uses several threads, or by sampling error.
        return None if duration_ns is None or cpu_ns is None else max(0.0, duration_ns - cpu_ns)

    @property
    def median_ns(self) -> float | None:
        """The median duration, or None without a histogram."""
        return self.histogram.quantile(0.5)

    @property
    def p95_ns(self) -> float | None:
        """The 95th percentile of the durations, or None without a histogram."""
        return self.histogram.quantile(0.95)
