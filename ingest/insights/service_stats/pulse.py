"""The main figures of all services: those of the last few minutes, and their course over a range."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.steps import totals_by_type
from ingest.insights.calls.summary import CallSummary
from ingest.insights.service_stats.activity import ServiceActivity, chart_unit_ms, read_fine_activities, step_of
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.services import MIN_PERIOD_MS, ServiceSummary, with_calls
from ingest.profiles.call_types import BUCKET_CALLS, CALL_DURATION, CALLS, FAILURES
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.querier.types import Selection
from ingest.time_units import MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

#: A multiple of the usual upload intervals, so that every process has equally many uploads in it.
RECENT_MINUTES: Final = 3
_RECENT_MS: Final = RECENT_MINUTES * MS_PER_MINUTE
#: The longest usual upload interval. A profile has the timestamp of its start, so it arrives this much later.
_MAX_INTERVAL_MS: Final = MS_PER_MINUTE
_TREND_STEPS: Final = 60


class Pulse(NamedTuple):
    """A service's figures in some period. None is unknown."""

    calls: CallSummary
    calls_per_second: float | None
    cores: float | None


class Trends(NamedTuple):
    """A service's figures in equal steps from a range's first profile to its end. NaN is unknown."""

    calls: NDArray[np.float64]
    mean_duration: NDArray[np.float64]
    failure_ratio: NDArray[np.float64]
    cpu: NDArray[np.float64]


def read_averages(reader: PageReader, sel: Selection, services: Collection[ServiceSummary]) -> dict[str, Pulse]:
    """Return the figures of the whole range, as the service page shows them."""
    return {
        service.name: Pulse(service.summary(service.current.value), service.calls_per_second, service.cores)
        for service in with_calls(reader, sel, services, by_handler=False)
    }


def read_recent(reader: PageReader, sel: Selection, services: Collection[ServiceSummary]) -> dict[str, Pulse]:
    """Return the figures of all releases in the last minutes of the range."""
    recent = replace(sel, start_ms=max(sel.start_ms, sel.end_ms + 1 - _RECENT_MS))
    uploaded = replace(sel, start_ms=max(sel.start_ms, recent.start_ms - 2 * _MAX_INTERVAL_MS))
    names: dict[ProfileType, list[str]] = defaultdict(list)
    for service in services:
        for kind in {service.main_type, CALLS} & service.types.every:
            names[kind].append(service.name)
    activities = read_fine_activities(reader, uploaded, names)
    pulses = {}
    for service in with_calls(reader, recent, services, by_handler=False):
        calls, main = service.summary(""), activities[service.main_type].get(service.name, ServiceActivity())
        end_ms = _complete_until_ms(main, sel.end_ms)
        start_ms = max(uploaded.start_ms, end_ms - _RECENT_MS)
        # Of a service that has just started, the period is known exactly.
        is_young = service.start_ms >= start_ms and service.end_ms >= end_ms
        length_ms = service.run_ms if is_young else end_ms - max(start_ms, service.start_ms)
        rate = 0.0 if CALLS in service.types.every and not calls.calls else None
        cores = None
        if length_ms >= MIN_PERIOD_MS:
            if calls.calls:
                counted = activities[CALLS].get(service.name, ServiceActivity())
                rate = _total_since(counted, start_ms) * MS_PER_SECOND / length_ms
            if service.main_type.is_cpu_time and not service.has_stopped:
                cores = _total_since(main, start_ms) / NS_PER_MS / length_ms
        pulses[service.name] = Pulse(calls, rate, cores)
    return pulses


def read_trends(reader: PageReader, sel: Selection, services: Collection[ServiceSummary]) -> dict[str, Trends]:
    """Return each service's trends. All have the same steps, so that a service that stopped drops to zero."""
    unit_ms = max(chart_unit_ms(sel.end_ms - sel.start_ms), step_of(sel))
    step_ms = unit_ms * max(1, round((sel.end_ms - sel.start_ms) / (_TREND_STEPS * unit_ms)))
    first_ms = min((service.start_ms for service in services), default=sel.start_ms)
    sel = replace(sel, start_ms=first_ms - (first_ms - sel.start_ms) % step_ms)
    edges_ms = np.arange(sel.start_ms, sel.end_ms + step_ms + 1, step_ms)

    def read(selection: Selection, types: Sequence[ProfileType]) -> dict[str, NDArray[np.float64]]:
        """Return each service's totals, with one row per type and one column per step."""
        sums: dict[str, NDArray[np.float64]] = defaultdict(lambda: np.zeros((len(types), len(edges_ms) - 1)))
        if any(CALLS in service.types.every for service in services):
            by_type = reader.log.value(totals_by_type(reader.querier, selection, types, step_ms, (LABEL_SERVICE_NAME,)))
            for row, totals in enumerate(by_type):
                by_group = np.zeros((len(totals.groups), len(edges_ms) - 1))
                np.add.at(by_group, (totals.group, totals.step), totals.total)
                for labels, values in zip(totals.groups, by_group, strict=True):
                    sums[label_value(labels, LABEL_SERVICE_NAME)][row] += values
        return sums

    timed = replace(sel, matchers=(*sel.matchers, *reader.calls.kinds(sel).with_latency))
    counts, durations = read(sel, (CALLS, FAILURES, BUCKET_CALLS)), read(timed, (CALL_DURATION, CALLS))
    trends = {}
    for service in services:
        calls, failures, calls_with_outcome = counts[service.name]
        # A partial step would look like a drop.
        end_ms = _complete_until_ms(service.activity, sel.end_ms)
        is_whole = (edges_ms[:-1] >= service.start_ms) & (edges_ms[1:] <= end_ms)
        trends[service.name] = Trends(
            calls=np.where(is_whole & calls.any(), calls, np.nan),
            mean_duration=_ratios(*durations[service.name]),
            failure_ratio=_ratios(failures, calls_with_outcome),
            cpu=np.where(is_whole & service.main_type.is_cpu_time, _resampled(service.activity, edges_ms), np.nan),
        )
    return trends


def _complete_until_ms(activity: ServiceActivity, now_ms: int) -> int:
    """Return the time up to which a service's profiles have arrived or are overdue.

    Its processes upload equally often, so those profiles that began before the newest one have arrived too.
    """
    if not activity.totals:
        return now_ms + 1
    (_, newest_ms), _ = activity.totals[-1]
    overdue_ms = now_ms + 1 - _MAX_INTERVAL_MS - min(activity.interval_ms, _MAX_INTERVAL_MS)
    return min(now_ms + 1, max(newest_ms, overdue_ms))


def _total_since(activity: ServiceActivity, start_ms: int) -> int:
    return sum(total for (_, end_ms), total in activity.totals if end_ms > start_ms)


def _ratios(totals: NDArray[np.float64], calls: NDArray[np.float64]) -> NDArray[np.float64]:
    return totals / np.where(calls > 0, calls, np.nan)


def _resampled(activity: ServiceActivity, edges_ms: NDArray[np.int64]) -> NDArray[np.float64]:
    """Return the totals between the edges. Each step of the activity is spread evenly over its length."""
    ends = np.cumsum([total for _, total in activity.totals], dtype=np.float64)
    times_ms, sums = np.ravel([step for step, _ in activity.totals]), np.repeat(np.append(0, ends), 2)[1:-1]
    return np.diff(np.interp(edges_ms, times_ms, sums))
