"""Finds the release, the line and the host behind a rise. Each measure is explained by its own stacks."""

from __future__ import annotations

import dataclasses
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import cache, partial

from msgspec.structs import replace

from ingest.insights.calls.measures import Measure
from ingest.insights.calls.reader import finished_stacks
from ingest.insights.calls.steps import totals_by_type
from ingest.insights.findings.briefs import brief_cause
from ingest.insights.findings.call_series import measure_types
from ingest.insights.findings.findings import CORE_WAIT, DestinationShare
from ingest.insights.findings.hosts import read_grown_host
from ingest.insights.findings.rise_tracking import Rise
from ingest.insights.findings.thresholds import BURST_MS, MIN_RISES
from ingest.insights.releases.analysis.call_changes import Cause
from ingest.insights.releases.analysis.code_lines import (
    PathValues,
    cause_at,
    compared_stacks,
    failure_cause,
    grown_line,
    path_values,
)
from ingest.profiles.call_types import (
    CPU_TIME,
    FAILURES,
    OUTGOING_DURATION,
    OUTGOING_ERRORS,
    QUERY_DURATION,
    THREAD_STATES,
    WALL_TIME,
)
from ingest.profiles.labels.labels import label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.stacks.thread_states import RUNNABLE
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.text.statements import short_statement
from ingest.time_units import MS_PER_MINUTE


class RiseExplainer:
    """Compares the latest episode of a rise with its baseline. Raises QueryRejectedError and UnavailableError."""

    def __init__(self, querier: Querier, service: Selection, release_label: str, rise: Rise) -> None:
        self._querier, self._release_label, self._rise = querier, release_label, rise
        matchers = (*service.matchers, *rise.handler.exact_matchers)
        self._before, self._after = (
            dataclasses.replace(service, matchers=matchers, start_ms=start_ms, end_ms=max(start_ms, end_ms - 1))
            for start_ms, end_ms in (rise.baseline_ms, rise.episodes[-1])
        )

    def with_release(self) -> Rise:
        """Return the rise with the release that has most of it, and whether it began with that release."""
        rise = self._rise
        if not self._release_label:
            return rise
        calls, totals = self._by_release(self._after)
        release = max(calls, key=lambda name: totals[name] - rise.before * calls[name], default="")
        # The start is an estimate, and a rough one if the rise is small.
        margin_ms = MS_PER_MINUTE if rise.is_severe else BURST_MS
        end_ms = max(self._before.start_ms + MS_PER_MINUTE, self._after.start_ms - margin_ms) - 1
        calls, totals = self._by_release(dataclasses.replace(self._before, end_ms=end_ms))
        was_usual = totals[release] < MIN_RISES[rise.measure].above(rise.before) * calls[release]
        return replace(rise, release=release, is_deploy=bool(release and calls.keys() - {release} and not was_usual))

    def with_cause(self) -> Rise:
        """Return the rise with its line and its host. No line causes time in a queue, or an overloaded host."""
        rise, sides = self._rise, (self._before, self._after)
        rise = replace(rise, outlier=read_grown_host(self._querier, *sides, rise.measure))
        if rise.measure is Measure.QUEUE_TIME:
            return rise
        (calls_before, total_before), (calls, total) = (map(Counter.total, self._by_release(sel)) for sel in sides)
        if not (calls_before and calls):
            return rise
        if (added := total / calls - total_before / calls_before) <= 0:
            return rise
        if rise.measure is Measure.DURATION and self._added_core_wait_ns((calls_before, calls)) > added / 2:
            return replace(rise, site=None, cause=CORE_WAIT, detail=CORE_WAIT, is_statement=False, destinations=())
        stacks = cache(partial(self._stacks, calls=(calls_before, calls)))
        outgoing = stacks(OUTGOING_ERRORS if rise.measure is Measure.FAILURES else OUTGOING_DURATION)
        rise = replace(rise, destinations=_destinations(outgoing, added))
        if rise.measure is Measure.FAILURES:
            return _with(rise, failure_cause(*stacks(FAILURES)))
        # Exact times come first, because they also name the statement or the destination.
        for profile_type in (QUERY_DURATION, OUTGOING_DURATION, WALL_TIME, CPU_TIME):
            before, after = stacks(profile_type)
            if sum(after.values()) - sum(before.values()) > added / 2 and (site := grown_line(before, after)):
                growth = {path: max(0.0, value - before.get(path, 0.0)) for path, value in after.items()}
                cause = cause_at(site, growth)
                return _with(rise, cause, is_statement=any(path.leaf[:2] == (cause.detail, "<sql>") for path in after))
        return rise

    def _added_core_wait_ns(self, calls: Sequence[float]) -> float:
        """Return how much longer a call waits for a core, or 0 if that is because it computes more."""

        def per_call(profile_type: ProfileType, leaf: str = "") -> Iterator[float]:
            for side, count in zip((self._before, self._after), calls, strict=True):
                sel = dataclasses.replace(side, profile_type=profile_type)
                totals = whole(self._querier.totals(sel, sel.end_ms - sel.start_ms + 1, (), by_leaf=bool(leaf)))
                rows = zip(totals.leaf.tolist(), totals.total.tolist(), strict=True)
                yield sum(total for index, total in rows if totals.leaves[index] == leaf) / count

        cpu_before, cpu_after = per_call(CPU_TIME)
        if cpu_after >= MIN_RISES[Measure.DURATION].factor * cpu_before:
            return 0
        runnable_before, runnable_after = per_call(THREAD_STATES, RUNNABLE)
        return (runnable_after - cpu_after) - (runnable_before - cpu_before)

    def _by_release(self, sel: Selection) -> list[Counter[str]]:
        """Return the calls and the measure's total of each release."""
        label, types = self._release_label, measure_types(self._rise.measure)
        by_type = totals_by_type(self._querier, sel, types, sel.end_ms - sel.start_ms + 1, [label] if label else [])
        counters = []
        for totals in whole(by_type):
            releases = (label_value(totals.groups[group], label) for group in totals.group.tolist())
            counters.append(Counter(dict(zip(releases, totals.total.tolist(), strict=True))))
        return counters

    def _stacks(self, profile_type: ProfileType, calls: Sequence[float]) -> list[PathValues]:
        sides = (dataclasses.replace(sel, profile_type=profile_type) for sel in (self._before, self._after))
        profiles = [whole(finished_stacks(self._querier, sel)) for sel in sides]
        return list(map(path_values, compared_stacks(profiles, calls)))


def _destinations(outgoing: Sequence[PathValues], added: float) -> tuple[DestinationShare, ...]:
    """Return each destination's share of what was added per call. Retries and parallel calls could exceed 1."""
    growth: dict[str, float] = defaultdict(float)
    for sign, values in zip((-1, 1), outgoing, strict=True):
        for path, value in values.items():
            growth[path.leaf.function] += sign * value
    ranked = sorted(growth.items(), key=lambda item: -item[1])
    return tuple(DestinationShare(name, min(1.0, grown / added)) for name, grown in ranked if grown > 0)


def _with(rise: Rise, cause: Cause | None, is_statement: bool = False) -> Rise:
    if cause is None:
        return rise
    brief = brief_cause(cause._replace(detail=short_statement(cause.detail)) if is_statement else cause)
    return replace(rise, site=cause.site, cause=brief, detail=cause.detail, is_statement=is_statement)
