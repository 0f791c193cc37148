"""Computes the PromQL metrics for the duration and the failures of calls, per service and handler.

Like the quantiles of a Prometheus summary, each sample covers a sliding window and cannot be aggregated further. The
calls of all processes are therefore merged here, with the arithmetic that the pages use.

Call durations are exposed as quantiles, computed as on the pages. Buckets would be dozens of series per route.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Final, Protocol

from ingest.profiles.calls import LABEL_CALL_KIND, LABEL_METHOD, LABEL_ROUTE, LABEL_TASK, LABEL_VARIANT
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.duration_histograms import histograms_of
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.call_types import (
    BUCKET_CALLS,
    BUCKET_DURATION,
    CALLS,
    FAILURES,
    QUEUE_TIME,
    QUEUED_CALLS,
)
from phlareweb.common.profiles.durations import DurationHistogram
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

DURATION: Final = "profile_call_duration_seconds"
FAILURE_RATIO: Final = "profile_call_failure_ratio"
QUEUE_WAIT: Final = "profile_call_queue_seconds"
FINISHED: Final = "profile_finished_calls"
RUNNING: Final = "profile_running_calls"
STUCK: Final = "profile_stuck_calls"
PROCESS_DEATHS: Final = "profile_process_deaths"
CALL_METRICS: Final[Mapping[str, str]] = {
    DURATION: "The quantiles 0.5, 0.95 and 0.99 of the duration of an endpoint's or task's calls over five minutes.",
    FAILURE_RATIO: "The share of an endpoint's or task's calls that failed over five minutes, from 0 to 1.",
    QUEUE_WAIT: "The mean time in the queue of an endpoint's or task's calls that began in five minutes.",
    FINISHED: "The number of an endpoint's or task's calls that ended in five minutes, including those that failed.",
    RUNNING: "The number of an endpoint's or task's calls that were running at the last upload.",
    STUCK: "The number of running calls that are far older than the usual calls of their endpoint or task.",
    PROCESS_DEATHS: "The number of a service's processes that crashed or were killed in five minutes.",
}
_QUANTILE: Final = "quantile"
_QUANTILES: Final = ("0.5", "0.95", "0.99")
SERIES_LABELS: Final = (LABEL_SERVICE_NAME, LABEL_ROUTE, LABEL_TASK, LABEL_METHOD, LABEL_VARIANT)
WINDOW_MS: Final = 5 * MS_PER_MINUTE
#: (maximum range, step) pairs. Longer ranges have steps and windows of an hour.
_STEPS_MS: Final = ((3 * MS_PER_HOUR, MS_PER_MINUTE), (25 * MS_PER_HOUR, WINDOW_MS))
#: The length of a script's run is not a latency, and would fire the duration alerts that cover whole services.
_NO_SCRIPTS: Final = Matcher(LABEL_CALL_KIND, "!=", "run")

#: A series' labels, a step, and the value at the end of that step.
_Point = tuple[Labels, int, float]


class ProcessStateSeries(Protocol):
    """Computes ``RUNNING``, ``STUCK`` and ``PROCESS_DEATHS``."""

    def series(self, names: Collection[str], sel: Selection, step_ms: int) -> dict[Labels, dict[int, float]]:
        """Return the values of the named metrics' series at the multiples of ``step_ms``. Other names are ignored."""


class CallMetrics:
    """The call metrics of one selection. A label that a matcher names is added to the series' labels."""

    def __init__(self, querier: Querier, sel: Selection) -> None:
        range_ms = sel.end_ms - sel.start_ms
        self.step_ms = step_ms = next((step for longest, step in _STEPS_MS if range_ms <= longest), MS_PER_HOUR)
        self._querier = querier
        self._window = max(1, WINDOW_MS // step_ms)  #: in steps
        self._quantile_matchers = [matcher for matcher in sel.matchers if matcher.name == _QUANTILE]
        matchers = tuple(matcher for matcher in sel.matchers if matcher.name != _QUANTILE)
        self._group_by = sorted({*SERIES_LABELS, *(matcher.name for matcher in matchers)})
        earliest_ms = querier.bounds(replace(sel, start_ms=max(1, sel.start_ms - self._window * step_ms)))[0]
        first, last = earliest_ms // step_ms + 1, sel.end_ms // step_ms
        self._steps = last - first
        self._selection = replace(sel, matchers=matchers, start_ms=first * step_ms, end_ms=last * step_ms - 1)

    def series(self, names: Collection[str]) -> dict[Labels, dict[int, float]]:
        """Return the values by timestamp of the named metrics' series. A window without calls has no value."""
        series: dict[Labels, dict[int, float]] = defaultdict(dict)
        readers = {
            DURATION: self._durations,
            FAILURE_RATIO: self._failure_ratios,
            QUEUE_WAIT: self._queue_waits,
            FINISHED: self._finished_calls,
        }
        for name, points in readers.items():
            if name in names and self._steps >= self._window:
                for labels, step, value in points():
                    named = tuple(sorted(pair for pair in (*labels, (METRIC_NAME_LABEL, name)) if pair[1]))
                    series[named][self._selection.start_ms + (step + 1) * self.step_ms] = value
        return series

    def _durations(self) -> Iterator[_Point]:
        quantiles = list(filter(self._is_selected, _QUANTILES))
        scope = () if any(map(_names_scripts, self._selection.matchers)) else (_NO_SCRIPTS,)
        calls, sums = (self._totals(kind, scope, by_leaf=True) for kind in (BUCKET_CALLS, BUCKET_DURATION))
        windows: dict[tuple[Labels, int], DurationHistogram] = defaultdict(DurationHistogram)
        for (labels, step), histogram in histograms_of(calls, sums, lambda labels: labels).items():
            for last in self._windows_of(step):
                windows[labels, last] += histogram
        for (labels, step), histogram in windows.items():
            for quantile in quantiles:
                if (duration_ns := histogram.quantile(float(quantile))) is not None:
                    yield (*labels, (_QUANTILE, quantile)), step, duration_ns / 1e9

    def _failure_ratios(self) -> Iterator[_Point]:
        if not self._is_selected(""):
            return
        failures = self._window_sums(FAILURES)
        # Only the profilers that send buckets count failures.
        for (labels, step), calls in self._window_sums(BUCKET_CALLS).items():
            if calls:
                yield labels, step, min(1.0, failures[labels, step] / calls)

    def _queue_waits(self) -> Iterator[_Point]:
        if self._is_selected(""):
            waits_ns = self._window_sums(QUEUE_TIME)
            for (labels, step), calls in self._window_sums(QUEUED_CALLS).items():
                if calls:
                    yield labels, step, waits_ns[labels, step] / calls / 1e9

    def _finished_calls(self) -> Iterator[_Point]:
        if self._is_selected(""):
            yield from ((labels, step, calls) for (labels, step), calls in self._window_sums(CALLS).items() if calls)

    def _window_sums(self, kind: ProfileType) -> Counter[tuple[Labels, int]]:
        totals = self._totals(kind)
        sums: Counter[tuple[Labels, int]] = Counter()
        for group, step, total in zip(totals.group.tolist(), totals.step.tolist(), totals.total.tolist(), strict=True):
            for last in self._windows_of(step):
                sums[totals.groups[group], last] += total
        return sums

    def _windows_of(self, step: int) -> range:
        """Return the last steps of the complete windows that contain ``step``."""
        return range(max(step, self._window - 1), min(step + self._window, self._steps))

    def _is_selected(self, quantile: str) -> bool:
        return all(matcher.matches(quantile) for matcher in self._quantile_matchers)

    def _totals(self, kind: ProfileType, scope: tuple[Matcher, ...] = (), by_leaf: bool = False) -> Totals:
        selection = replace(self._selection, matchers=(*self._selection.matchers, *scope), profile_type=kind)
        return whole(self._querier.totals(selection, self.step_ms, self._group_by, by_leaf))


def _names_scripts(matcher: Matcher) -> bool:
    """Return whether a matcher chooses tasks by name or calls by kind, unlike an exclusion or a wildcard."""
    is_choice = matcher.op in ("=", "=~")
    if matcher.name == LABEL_CALL_KIND:
        return is_choice or not matcher.matches("")
    return matcher.name == LABEL_TASK and is_choice and matcher.value not in (".*", ".+")
