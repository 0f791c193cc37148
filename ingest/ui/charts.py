"""Lays out the server-rendered time charts and the histogram of durations."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from django.utils import timezone

from ingest.calls.measures import Measure
from ingest.calls.summary import CallSummary
from ingest.profiles.call_types import CALLS
from ingest.profiles.durations import BUCKET_FACTOR, DurationHistogram
from ingest.service_stats.timelines import CallTimeline, TimeGrid
from ingest.time_units import MS_PER_DAY, MS_PER_MINUTE, MS_PER_SECOND
from ingest.ui import sparklines
from ingest.ui.figures import as_datetime, shown_duration, shown_number, shown_share

#: Lines end below the top of a chart, where the names of releases are.
_HEADROOM: Final = 1.25
#: A marker is named only if the next named one is this many percent of the width away.
_NAME_WIDTH: Final = 30
#: The label of the scale takes up to this many percent of the width. Names that would cover it are at the bottom.
_SCALE_WIDTH: Final = 42
_MIN_BARS, _MAX_BARS = 24, 64
_TICKS: Final = 5


@dataclass(frozen=True, slots=True)
class TimeCharts:
    """Draws charts with one time axis of at least two steps."""

    grid: TimeGrid
    releases: Sequence[tuple[int, str]]  #: start time and name, newest first

    def chart(
        self, title: str, lines: Mapping[str, Sequence[float | None]], shown: Callable[[float | None], str]
    ) -> dict[str, Any]:
        """Return the context of ``time_chart.html``. ``lines`` has one value per step for each name."""
        grid = self.grid
        most = max((one for values in lines.values() for one in values if one is not None), default=None)
        width = 100 / (grid.steps - 1)
        return {
            "title": title,
            "most": shown(most) if most else "",
            "size": sparklines.VIEW_BOX,
            "lines": [(name, sparklines.line(values, _HEADROOM * (most or 0))) for name, values in lines.items()],
            "markers": list(self._markers()),
            "ends": [shown_time(grid, grid.start_ms), shown_time(grid, grid.end_ms)],
            "step_width": f"{width:.2f}%",
            "steps": [
                (
                    f"{(step - 0.5) * width:.2f}%",
                    shown_time(grid, grid.start_ms + step * grid.step_ms),
                    ", ".join(f"{name} {shown(values[step])}".strip() for name, values in lines.items()),
                )
                for step in range(grid.steps)
            ],
        }

    def rate(self, timeline: CallTimeline) -> dict[str, Any]:
        """Chart the calls per second."""
        rates = [one * MS_PER_SECOND for one in timeline.per_ms(CALLS)]
        return self.chart("Calls per second", {"": rates}, shown_number)

    def durations(self, steps: Sequence[CallSummary]) -> dict[str, Any]:
        """Chart percentiles of the duration, or its mean if the profiler sends no histogram."""
        lines = {f"p{percent}": [one.histogram.quantile(percent / 100) for one in steps] for percent in (95, 50)}
        if not any(lines["p50"]):
            lines = {"mean": [summary.mean_or_none(Measure.DURATION) for summary in steps]}
        return self.chart("Duration", lines, shown_duration)

    def failures(self, steps: Sequence[CallSummary]) -> dict[str, Any]:
        """Chart the share of failed calls."""
        return self.chart("Failed", {"": [one.mean_or_none(Measure.FAILURES) for one in steps]}, shown_share)

    def _markers(self) -> Iterator[dict[str, Any]]:
        grid, named_at = self.grid, math.inf
        for at_ms, name in self.releases:
            # A point is in the middle of its step.
            x = min(100.0, max(0.0, 100 * ((at_ms - grid.start_ms) / grid.step_ms - 0.5) / (grid.steps - 1)))
            is_late = x > 100 - _NAME_WIDTH
            if is_named := named_at - x >= _NAME_WIDTH:
                named_at = x - _NAME_WIDTH * is_late
            yield {"x": f"{x:.2f}%", "name": name if is_named else "", "is_late": is_late, "is_early": x < _SCALE_WIDTH}


def shown_time(grid: TimeGrid, time_ms: int) -> str:
    """Format a time as precisely as a grid needs."""
    has_date = 2 * (grid.end_ms - grid.start_ms) > MS_PER_DAY
    form = "%b %d %H:%M" if has_date else "%H:%M:%S" if grid.step_ms < MS_PER_MINUTE else "%H:%M"
    return str(timezone.localtime(as_datetime(time_ms)).strftime(form))


def histogram_chart(now: DurationHistogram, before: DurationHistogram) -> dict[str, Any]:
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
