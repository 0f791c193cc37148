"""Provides the data of the time charts, which ``service_charts.js`` draws, and lays out the histogram of durations."""

import json
import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Final, TypedDict

from django.utils import timezone

from ingest.insights.service_stats.timelines import CallTimeline, TimeGrid
from ingest.ui.figures import as_datetime, shown_duration, shown_number
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_types import CALLS
from phlareweb.common.profiles.durations import BUCKET_FACTOR, DurationHistogram
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_MINUTE, MS_PER_SECOND

_MIN_BARS, _MAX_BARS = 24, 64
_TICKS: Final = 5


class TimeChartContext(TypedDict):
    """The context of ``service/time_chart.html``."""

    title: str
    names: list[str]  #: of the lines
    data: str  #: JSON for ``service_charts.js``
    totals: list[tuple[str, str]]  #: names and counts to list below the chart


class HistogramChart(TypedDict):
    """A histogram of durations, laid out in an SVG that is ``count`` bars wide and 100 high."""

    count: int
    bars: list[tuple[int, str, str]]  #: the position, top and tooltip of each bar
    outline: str  #: the baseline's histogram as an SVG path
    ticks: list[str]


@dataclass(frozen=True, slots=True)
class TimeCharts:
    """Charts with one time axis of at least two steps."""

    grid: TimeGrid
    marks: Sequence[tuple[int, str]]  #: the times and names of releases, newest first

    def chart(self, title: str, lines: Mapping[str, Sequence[float | None]], unit: str = "") -> TimeChartContext:
        """Return the context of ``time_chart.html``. ``lines`` has one value per step for each name.

        ``unit`` is a unit of pprof, or ``share`` for fractions.
        """
        factor = 100 if unit == "share" else 1
        data = {
            "from": self.grid.start_ms,
            "step": self.grid.step_ms,
            "unit": "%" if unit == "share" else unit,
            "lines": [[value and float(f"{factor * value:.4g}") for value in values] for values in lines.values()],
            "marks": [{"time": at_ms, "text": name} for at_ms, name in reversed(self.marks)],
        }
        return {"title": title, "names": list(lines), "data": json.dumps(data, separators=(",", ":")), "totals": []}

    def rate(self, timeline: CallTimeline) -> TimeChartContext:
        """Chart the calls per second, or per minute if there is less than one per second."""
        rates = timeline.per_ms(CALLS)
        is_low = MS_PER_SECOND * fmean(rates) < 1
        unit, unit_ms = ("minute", MS_PER_MINUTE) if is_low else ("second", MS_PER_SECOND)
        return self.chart(f"Calls per {unit}", {"": [per_ms * unit_ms for per_ms in rates]})

    def queue_time(self, steps: Sequence[CallSummary]) -> TimeChartContext:
        """Chart the mean time in the queue."""
        means = [summary.mean_or_none(Measure.QUEUE_TIME) for summary in steps]
        return self.chart("In the queue", {"mean": means}, "nanoseconds")

    def durations(self, steps: Sequence[CallSummary]) -> TimeChartContext:
        """Chart percentiles of the duration, or its mean if the profiler sends no histogram."""
        lines = {"p95": [summary.p95_ns for summary in steps], "p50": [summary.median_ns for summary in steps]}
        if not any(lines["p50"]):
            lines = {"mean": [summary.mean_or_none(Measure.DURATION) for summary in steps]}
        return self.chart("Duration", lines, "nanoseconds")

    def failures(self, steps: Sequence[CallSummary]) -> TimeChartContext:
        """Chart the share of failed calls."""
        return self.chart("Failed", {"": [summary.mean_or_none(Measure.FAILURES) for summary in steps]}, "share")


def shown_time(grid: TimeGrid, time_ms: int) -> str:
    """Format a time as precisely as a grid needs."""
    has_date = 2 * (grid.end_ms - grid.start_ms) > MS_PER_DAY
    form = "%b %d %H:%M" if has_date else "%H:%M:%S" if grid.step_ms < MS_PER_MINUTE else "%H:%M"
    return str(timezone.localtime(as_datetime(time_ms)).strftime(form))


def histogram_chart(now: DurationHistogram, before: DurationHistogram) -> HistogramChart:
    """Lay out two histograms on a logarithmic axis, each as shares of its own calls. ``now`` must have calls."""
    index = {bound: round(math.log(max(bound, 1), BUCKET_FACTOR)) for bound in (*now.buckets, *before.buckets)}
    span = max(index.values()) - min(index.values()) + 1
    per_bar = -(-span // _MAX_BARS)
    margin = max(1, (_MIN_BARS - span) // 2)
    first, count = min(index.values()) - margin * per_bar, -(-span // per_bar) + 2 * margin

    def edge(bar: float) -> str:
        return shown_duration(BUCKET_FACTOR ** (first - 1 + bar * per_bar))

    calls: list[Counter[int]] = [Counter(), Counter()]
    for counts, histogram in zip(calls, (now, before), strict=True):
        for bound, bucket in histogram.buckets.items():
            counts[(index[bound] - first) // per_bar] += bucket.calls
    most = max(max(counts.values()) / counts.total() for counts in calls if counts)

    def top(counts: Counter[int], bar: int) -> str:
        """A bar with any calls stays visible, because the rare slow calls matter most."""
        return f"{100 - max(2, 96 * counts[bar] / counts.total() / most):.1f}" if counts[bar] else "100"

    return {
        "count": count,
        "bars": [
            (bar, top(calls[0], bar), f"{edge(bar)} to {edge(bar + 1)}: {shown_number(number)}")
            for bar, number in sorted(calls[0].items())
        ],
        "outline": "M0 100" + "".join(f"V{top(calls[1], bar)}h1" for bar in range(count)) if calls[1] else "",
        "ticks": [edge((tick + 0.5) * count / _TICKS) for tick in range(_TICKS)],
    }
