"""The main figures of all services: those of the last few minutes, and their course over a range."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.steps import totals_by_type
from ingest.insights.service_stats.activity import ServiceActivity, chart_unit_ms, read_fine_activities, step_of
from ingest.insights.service_stats.reader import PageReader, any_of, including, narrowed
from ingest.insights.service_stats.services import MIN_PERIOD_MS, ServiceSummary, read_service_memory, with_calls
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import Selection
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_types import BUCKET_CALLS, CALL_DURATION, CALLS, FAILURES
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

#: A multiple of the usual upload intervals, so that every process has equally many uploads in it.
RECENT_MINUTES: Final = 3
_RECENT_MS: Final = RECENT_MINUTES * MS_PER_MINUTE
#: The longest usual upload interval. A profile has the timestamp of its start, so it arrives this much later.
_MAX_INTERVAL_MS: Final = MS_PER_MINUTE
_TREND_STEPS: Final = 60
#: Services that stopped at different times need their own queries, so only the latest get their last known figures.
_MAX_STOPPED_GROUPS: Final = 4


class Pulse(NamedTuple):
    """A service's figures in some period. None is unknown."""

    calls: CallSummary
    calls_per_second: float | None
    cores: float | None
    wall_threads: float | None = None  #: wall time per second, of a service without CPU time
    memory: float | None = None  #: bytes at the end of the period
    last_upload_ms: int | None = None  #: set if uploads have stopped; the period then ends at this time
    #: The totals of a period that is too short for rates. They are 0 for a longer one.
    brief_calls: float = 0
    brief_cpu_ns: int = 0

    @classmethod
    def of_range(cls, service: ServiceSummary, release: str) -> Pulse:
        """Return the figures of the service's whole range, with the calls of one release."""
        calls = service.summary(release)
        pulse = cls(calls, service.calls_per_second, service.cores, service.wall_threads, service.memory)
        is_brief = service.run_ms < MIN_PERIOD_MS
        return pulse._replace(brief_calls=service.call_count, brief_cpu_ns=service.cpu_ns) if is_brief else pulse


class Trends(NamedTuple):
    """A service's figures in equal steps from a range's first profile to its end. NaN is unknown."""

    calls: NDArray[np.float64]
    mean_duration: NDArray[np.float64]
    failure_ratio: NDArray[np.float64]
    cpu: NDArray[np.float64]  #: or wall time, of a service without CPU time


class _LastUpload(NamedTuple):
    service: ServiceSummary
    time_ms: int  #: the end of the step in which its last profile begins, or in which its last call is counted


class _Window(NamedTuple):
    """What a service has uploaded in some minutes, from ``start_ms`` on."""

    service: ServiceSummary  #: with the calls of the last ``RECENT_MINUTES``
    start_ms: int
    main: ServiceActivity
    calls: ServiceActivity

    @property
    def last_step(self) -> tuple[int, int]:
        return self.uploads.totals[-1][0]

    @property
    def uploads(self) -> ServiceActivity:
        """The profiles that show when the service uploaded. A script that only waits has none of the main type."""
        return self.main if self.main.totals else self.calls

    def pulse(self, end_ms: int) -> Pulse:
        """Return the figures of the minutes before ``end_ms``, up to which the uploads are complete."""
        service, calls = self.service, self.service.summary("")
        start_ms = max(self.start_ms, end_ms - _RECENT_MS)
        # Of a service that has just started, the period is known exactly.
        is_young = service.start_ms >= start_ms and service.end_ms >= end_ms
        length_ms = service.run_ms if is_young else end_ms - max(start_ms, service.start_ms)
        rate = 0.0 if CALLS in service.types.every and not calls.calls else None
        time_ns = _total_since(self.main, start_ms) + _total_since(service.script.unsampled, start_ms)
        if length_ms < MIN_PERIOD_MS:
            cpu_ns = round(time_ns) if service.main_type.is_cpu_time else 0
            return Pulse(calls, rate, None, memory=service.memory, brief_calls=service.call_count, brief_cpu_ns=cpu_ns)
        if calls.calls:
            rate = _total_since(self.calls, start_ms) * MS_PER_SECOND / length_ms
        usage = time_ns / NS_PER_MS / length_ms
        cores = usage if service.main_type.is_cpu_time else None
        return Pulse(calls, rate, cores, usage if service.has_only_wall_time else None, service.memory)


def read_averages(reader: PageReader, sel: Selection, services: Collection[ServiceSummary]) -> dict[str, Pulse]:
    """Return the figures of the whole range, as the service page shows them."""
    return {
        service.name: Pulse.of_range(service, service.current.value)
        for service in with_calls(reader, sel, services, by_handler=False)
    }


def read_recent(reader: PageReader, sel: Selection, services: Collection[ServiceSummary]) -> dict[str, Pulse]:
    """Return the figures of all releases in the last minutes of the range.

    A missing upload says nothing about the load, so a service whose uploads have stopped gets its last known figures.
    """
    pulses = {}
    stopped: list[_LastUpload] = []
    for window in _read_windows(reader, sel, services):
        service = window.service
        activity = window.main if window.main.totals else service.activity
        if _has_stopped_uploading(service, activity, sel.end_ms):
            (start_ms, end_ms), _ = activity.totals[-1]
            pulses[service.name] = Pulse(CallSummary(), None, None, last_upload_ms=activity.period[1])
            if end_ms - start_ms <= _MAX_INTERVAL_MS:  # a range of weeks shows only the hour of the last upload
                stopped.append(_LastUpload(service, end_ms))
        else:
            pulses[service.name] = window.pulse(_complete_until_ms(window.main, sel.end_ms))
    for group in _stopped_together(_with_last_calls(reader, sel, stopped))[:_MAX_STOPPED_GROUPS]:
        pulses |= _read_last_known(reader, sel, group)
    return pulses


def _read_windows(reader: PageReader, sel: Selection, services: Collection[ServiceSummary]) -> Iterator[_Window]:
    """Read the last minutes of a range."""
    recent = replace(sel, start_ms=max(sel.start_ms, sel.end_ms + 1 - _RECENT_MS))
    uploaded = replace(sel, start_ms=max(sel.start_ms, recent.start_ms - 2 * _MAX_INTERVAL_MS))
    names: dict[ProfileType, list[str]] = defaultdict(list)
    for service in services:
        for kind in {service.main_type, CALLS} & service.types.every:
            names[kind].append(service.name)
    activities = read_fine_activities(reader, uploaded, names)
    for service in with_calls(reader, recent, services, by_handler=False):
        main = activities[service.main_type].get(service.name, ServiceActivity())
        calls = activities.get(CALLS, {}).get(service.name, ServiceActivity())
        yield _Window(service, uploaded.start_ms, main, calls)


def _has_stopped_uploading(service: ServiceSummary, activity: ServiceActivity, now_ms: int) -> bool:
    if service.memory is not None:  # an idle service has no samples, but still reports its memory
        return False
    if service.types.memory is not None:  # those reports are overdue, so one missing profile is enough
        return now_ms > activity.period[1] + max(min(activity.interval_ms, _MAX_INTERVAL_MS), MIN_PERIOD_MS)
    (_, newest_ms), _ = activity.totals[-1]
    return _complete_until_ms(activity, now_ms) > newest_ms


def _with_last_calls(reader: PageReader, sel: Selection, uploads: Collection[_LastUpload]) -> list[_LastUpload]:
    """Move each time past the service's last call. A run is counted when it ends, after its last profile has begun."""
    counting = {upload.service.name: upload.time_ms for upload in uploads if RUNS in upload.service.types.every}
    later = replace(sel, start_ms=min((*counting.values(), sel.end_ms)))
    calls = read_fine_activities(reader, later, {CALLS: counting})[CALLS] if counting else {}
    last_ms = {name: activity.totals[-1][0][1] for name, activity in calls.items()}
    return [upload._replace(time_ms=max(upload.time_ms, last_ms.get(upload.service.name, 0))) for upload in uploads]


def _stopped_together(uploads: Collection[_LastUpload]) -> list[list[_LastUpload]]:
    """Group the services that stopped within one upload interval. Groups and their members are sorted newest first."""
    groups: list[list[_LastUpload]] = []
    for upload in sorted(uploads, key=lambda upload: -upload.time_ms):
        if not groups or groups[-1][0].time_ms - upload.time_ms > _MAX_INTERVAL_MS:
            groups.append([])
        groups[-1].append(upload)
    return groups


def _read_last_known(reader: PageReader, sel: Selection, group: Sequence[_LastUpload]) -> dict[str, Pulse]:
    """Return the figures of the minutes before a group of services stopped."""
    services = [upload.service for upload in group]
    types = {service.name: service.types for service in services}
    until_last = replace(including(sel, types), end_ms=min(sel.end_ms, group[0].time_ms - 1))
    windows = [window for window in _read_windows(reader, until_last, services) if window.uploads.totals]
    if not windows:
        return {}
    # The processes of a service stop one by one, so memory is read shortly before the first service has stopped.
    running_ms = min(window.last_step[0] for window in windows)
    memory = dict(read_service_memory(reader, replace(sel, end_ms=running_ms), types))
    pulses = {}
    for window in windows:
        name, pulse = window.service.name, window.pulse(window.last_step[1])
        pulses[name] = pulse._replace(memory=memory.get(name), last_upload_ms=window.uploads.period[1])
    return pulses


def read_trends(
    reader: PageReader, sel: Selection, services: Collection[ServiceSummary], wanted: Collection[ServiceSummary]
) -> dict[str, Trends]:
    """Return the trends of the ``wanted`` among a range's ``services``.

    All have the same steps, so the lines of a service that stopped end early.
    """
    unit_ms = max(chart_unit_ms(sel.end_ms - sel.start_ms), step_of(sel))
    step_ms = unit_ms * max(1, round((sel.end_ms - sel.start_ms) / (_TREND_STEPS * unit_ms)))
    first_ms = min((service.start_ms for service in services), default=sel.start_ms)
    sel = replace(sel, start_ms=first_ms - (first_ms - sel.start_ms) % step_ms)
    if len(wanted) < len(services):
        sel = narrowed(sel, any_of(LABEL_SERVICE_NAME, [service.name for service in wanted]))
    edges_ms = np.arange(sel.start_ms, sel.end_ms + step_ms + 1, step_ms)

    def read(selection: Selection, types: Sequence[ProfileType]) -> dict[str, NDArray[np.float64]]:
        """Return each service's totals, with one row per type and one column per step."""
        sums: dict[str, NDArray[np.float64]] = defaultdict(lambda: np.zeros((len(types), len(edges_ms) - 1)))
        if any(CALLS in service.types.every for service in wanted):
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
    for service in wanted:
        calls, failures, calls_with_outcome = counts[service.name]
        # A partial step would look like a drop.
        end_ms = _complete_until_ms(service.activity, sel.end_ms)
        if _has_stopped_uploading(service, service.activity, sel.end_ms):
            (_, end_ms), _ = service.activity.totals[-1]
        has_time = service.main_type.is_cpu_time or service.has_only_wall_time
        time_ns = service.activity.resampled(edges_ms) + service.script.unsampled.resampled(edges_ms)
        is_whole = (edges_ms[:-1] >= service.start_ms) & (edges_ms[1:] <= end_ms)
        trends[service.name] = Trends(
            calls=np.where(is_whole & calls.any(), calls, np.nan),
            mean_duration=_ratios(*durations[service.name]),
            failure_ratio=_ratios(failures, calls_with_outcome),
            cpu=np.where(is_whole & has_time, time_ns, np.nan),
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
