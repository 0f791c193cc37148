"""Cost per call: a table of a service's routes and tasks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar

import numpy as np

from ingest.profiles.call_rows import HandlerCost, PerCall, ReleaseCosts
from ingest.profiles.calls import CALL_DURATION, QUERIES, WHOLE_SERVICE, Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.stacks.columns import Labels
from ingest.promql.series import F64
from ingest.querier.call_counts import CallCounts, CallSeries, CallSource, CountedCalls
from ingest.querier.call_coverage import Mask
from ingest.querier.releases import Release, Releases
from ingest.querier.service import Querier
from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, Selection
from ingest.text.units import share
from ingest.time_units import MS_PER_MINUTE, MS_PER_SECOND

T = TypeVar("T")

#: Steps per range, and the shortest step, which is the usual interval between profiles.
_STEPS, _MIN_STEP_MS = 60, 15 * MS_PER_SECOND
#: Steps of the timeline that finds the first and last profile.
_SEARCH_STEPS: Final = 1000
#: Maximum number of processes that a note names.
_MAX_NAMED: Final = 3


@dataclass(frozen=True, slots=True)
class CallTable:
    """The costs per call of one service."""

    source: CallSource
    start_ms: int  #: the range with profiles, which may be shorter than the requested one
    end_ms: int
    rows: tuple[HandlerCost, ...] = ()  #: most CPU time first
    cpu_ns: float = 0.0  #: all CPU time of the selection
    outside_ns: float = 0.0  #: CPU time outside any call
    release: Release | None = None  #: the latest release that began in the range
    notes: tuple[str, ...] = ()  #: what the figures leave out, or why there are none


class CallCosts:
    """Computes costs per call. Thread-safe."""

    def __init__(self, querier: Querier, counts: CallCounts, releases: Releases) -> None:
        self._querier = querier
        self._counts = counts
        self._releases = releases

    def table(self, sel: Selection, release_label: str) -> QueryResult[CallTable]:
        """Return the table for one service's CPU time. Raises QueryRejectedError and UnavailableError."""
        assert sel.profile_type is not None
        results: list[QueryResult[Any]] = []
        counted = self._counted(sel, (release_label,) if release_label else (), (QUERIES,), results)
        release = None
        if release_label and counted.series:
            of_process = tuple(one for one in sel.matchers if one.name in (*counted.process_labels, release_label))
            within = replace(sel, matchers=of_process, start_ms=counted.start_ms, end_ms=counted.end_ms)
            results.append(self._releases.of(within, release_label))
            release = results[-1].value[-1] if results[-1].value else None
        return _combined(call_table(counted, sel.profile_type, release_label, release), results)

    def _counted(
        self, sel: Selection, by: Sequence[str], also: Sequence[ProfileType], results: list[QueryResult[Any]]
    ) -> CountedCalls:
        """Read the counts of the part of the range that has profiles, so that steps are as short as possible."""
        start_ms, end_ms = self._querier.bounds(sel)
        sel = replace(sel, start_ms=start_ms, end_ms=end_ms)
        of_service = tuple(one for one in sel.matchers if one.name == LABEL_SERVICE_NAME)
        while True:
            length_ms = sel.end_ms - sel.start_ms
            start_ms, end_ms = self._extent(replace(sel, matchers=of_service), results)
            sel = replace(sel, start_ms=start_ms, end_ms=end_ms)
            if length_ms <= _SEARCH_STEPS * MS_PER_SECOND or 4 * (end_ms - start_ms) > length_ms:
                break
        step_ms = max(_MIN_STEP_MS, -(-(end_ms - start_ms + 1) // _STEPS))
        results.append(self._counts.of(sel, step_ms, by, also))
        counted: CountedCalls = results[-1].value
        return counted

    def _extent(self, sel: Selection, results: list[QueryResult[Any]]) -> tuple[int, int]:
        """Return the part of the range from the first profile to the end of the last, or all of it if it has none."""
        step_ms = max(1, (sel.end_ms - sel.start_ms) // _SEARCH_STEPS)
        # A point covers the step that ends at it.
        points = Selection(sel.tenants, sel.matchers, sel.profile_type, sel.start_ms + step_ms - 1, sel.end_ms)
        results.append(self._querier.select_series(points, step_ms, (), None, False))
        times = results[-1].value[0].timestamps_ms if results[-1].value else []
        if not times:
            return sel.start_ms, sel.end_ms
        # The last profile lasts about as long as the mean interval between profiles.
        last_ms = min(MS_PER_MINUTE, (times[-1] - times[0]) // (len(times) - 1)) if len(times) > 1 else _MIN_STEP_MS
        return times[0] - step_ms + 1, min(sel.end_ms, times[-1] + max(0, last_ms - step_ms))


def call_table(counted: CountedCalls, cpu: ProfileType, release_label: str, release: Release | None) -> CallTable:
    """Sum the series by handler."""
    table = CallTable(counted.source, counted.start_ms, counted.end_ms, release=release)
    if counted.source is CallSource.NONE:
        return replace(table, notes=(counted.problem,))
    by_handler = _by_handler(counted.series)
    lengths_ms = np.diff(
        np.minimum(np.arange(counted.steps + 1) * counted.step_ms, counted.end_ms + 1 - counted.start_ms)
    )
    is_whole = ~_uncovered(counted.series, cpu, counted.steps)
    rows = []
    for handler, series in by_handler.items():
        if handler is None:
            continue
        # A process that counts no calls may have run any handler, even in a step in which that one was not sampled.
        calls, seconds = sum(one.calls[is_whole].sum() for one in series), lengths_ms[is_whole].sum() / MS_PER_SECOND
        per_second = float(calls / seconds) if seconds else None
        change = None if release is None else _change(series, cpu, release_label, release)
        rows.append(HandlerCost(*handler, per_second, _per_call(series, cpu), _total(series, cpu), change))
    return replace(
        table,
        rows=tuple(sorted(rows, key=lambda row: (-row.cpu_ns, -row.per_call.calls, row.label, row.name))),
        cpu_ns=_total(counted.series, cpu),
        outside_ns=_total(by_handler.get(None, ()), cpu),
        notes=(*_source_notes(counted), *_coverage_notes(counted, cpu)),
    )


def _per_call(series: Sequence[CallSeries], cpu: ProfileType) -> PerCall:
    def mean(profile_type: ProfileType, *also_sent: ProfileType) -> float | None:
        sending = [one for one in series if one.values.keys() >= {profile_type, *also_sent}]
        calls = sum(one.calls[one.covered].sum() for one in sending)
        return float(sum(one.values[profile_type][one.covered].sum() for one in sending) / calls) if calls else None

    duration_ns, busy_ns = mean(CALL_DURATION, cpu), mean(cpu, CALL_DURATION)
    # CPU time exceeds wall time if a call uses several threads, or by sampling error.
    wait_ns = None if duration_ns is None or busy_ns is None else max(0.0, duration_ns - busy_ns)
    return PerCall(float(sum(one.calls[one.covered].sum() for one in series)), mean(cpu), wait_ns, mean(QUERIES))


def _change(series: Sequence[CallSeries], cpu: ProfileType, label: str, release: Release) -> ReleaseCosts | None:
    before, after = (
        _per_call([one for one in series if label_value(one.process, label) == value], cpu)
        for value in (release.before, release.value)
    )
    return ReleaseCosts(before, after) if before.calls and after.calls else None


def _by_handler(series: Iterable[CallSeries]) -> dict[Handler | None, list[CallSeries]]:
    found: dict[Handler | None, list[CallSeries]] = {}
    for one in series:
        found.setdefault(one.handler, []).append(one)
    return found


def _total(series: Iterable[CallSeries], profile_type: ProfileType) -> float:
    return float(sum(one.values[profile_type].sum() for one in series if profile_type in one.values))


def _without_counts(series: Iterable[CallSeries], profile_type: ProfileType) -> Iterator[tuple[CallSeries, F64]]:
    """Yield each series of a handler with its values in the steps that lack counts, and zeros elsewhere."""
    for one in series:
        if one.handler is not None and profile_type in one.values:
            yield one, one.values[profile_type] * ~one.covered


def _uncovered(series: Iterable[CallSeries], profile_type: ProfileType, steps: int) -> Mask:
    """Return the steps in which a handler has values without counts."""
    found = np.zeros(steps, np.bool_)
    for _, values in _without_counts(series, profile_type):
        found |= values > 0
    return found


def _source_notes(counted: CountedCalls) -> tuple[str, ...]:
    if counted.source is not CallSource.METRIC:
        return ()
    notes = [f"Calls are estimated from a counter metric, matched to profiles by {', '.join(counted.process_labels)}."]
    if counted.process_labels == (LABEL_SERVICE_NAME,):
        notes.append("The figures are true only if the counter and the profiles come from the same processes.")
    if any(one.handler == WHOLE_SERVICE for one in counted.series):
        notes.append("The counter and the profiles share no route label, so background work counts towards calls.")
    return (" ".join(notes),)


def _coverage_notes(counted: CountedCalls, profile_type: ProfileType) -> tuple[str, ...]:
    """Describe the values that have no counts, and name the processes with most of them."""
    by_process: dict[Labels, float] = defaultdict(float)
    for one, values in _without_counts(counted.series, profile_type):
        by_process[one.process] += float(values.sum())
    named = sorted((one for one in by_process if by_process[one]), key=lambda one: (-by_process[one], one))
    if not named:
        return ()
    common = set.intersection(*(set(one.process) for one in counted.series))
    names = [" ".join(f"{name}={value}" for name, value in one if (name, value) not in common) for one in named]
    listed = "; ".join(filter(None, names[:_MAX_NAMED])) + (
        f" and {len(names) - _MAX_NAMED} more" if names[_MAX_NAMED:] else ""
    )
    whole = _total((one for one in counted.series if one.handler is not None), profile_type)
    part = share(round(sum(by_process.values())), round(whole))
    source = f"processes or times without call counts{f' ({listed})' if listed else ''}"
    return (f"{part} of the profiled work in calls is from {source}. Figures per call leave this out.",)


def _combined(value: T, results: Sequence[QueryResult[Any]]) -> QueryResult[T]:
    return QueryResult(value, together([one.sources for one in results]), max(one.profiles for one in results))
