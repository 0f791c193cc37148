"""Finds the release, the line and the host behind a rise. Each measure is explained by its own stacks.

If a rise begins some time after a deploy, the release is judged only by the time before the rise.
"""

import dataclasses
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial

from msgspec.structs import replace

from ingest.insights.calls.reader import finished_stacks
from ingest.insights.calls.sample_counts import has_few_samples
from ingest.insights.calls.steps import totals_by_type
from ingest.insights.findings.call_series import measure_types
from ingest.insights.findings.causes import Cause, Wait
from ingest.insights.findings.hosts import read_grown_host
from ingest.insights.findings.rise_tracking import Rise
from ingest.insights.findings.thresholds import BURST_MS, MIN_RISES, MIN_WAIT_SHARE
from ingest.insights.releases.analysis.code_lines import (
    PathValues,
    cause_at,
    compared_stacks,
    failure_cause,
    grown_line,
    path_values,
)
from ingest.profiles.labels.labels import label_value
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from phlareweb.common.calls.measures import Measure
from phlareweb.common.line_costs.wait_reasons import RUNNABLE
from phlareweb.common.profiles.call_types import (
    CPU_TIME,
    FAILURES,
    OUTGOING_DURATION,
    OUTGOING_ERRORS,
    QUERY_DURATION,
    THREAD_STATES,
    WALL_TIME,
)
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE


class RiseExplainer:
    """Compares the latest episode of a rise with its baseline. Raises QueryRejectedError and UnavailableError."""

    def __init__(self, querier: Querier, service: Selection, release_label: str, rise: Rise) -> None:
        self._querier, self._release_label, self._rise = querier, release_label, rise
        matchers = (*service.matchers, *rise.handler.exact_matchers)
        self._before, self._after = (
            dataclasses.replace(service, matchers=matchers, start_ms=start_ms, end_ms=max(start_ms, end_ms - 1))
            for start_ms, end_ms in (rise.baseline_ms, max(rise.episodes[-1], rise.phase[1:] if rise.phase else (0, 0)))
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
        is_deploy = bool(calls.keys() - {release}) and not was_usual
        return replace(rise, release=release, cause=replace(rise.cause, release=release if is_deploy else ""))

    def with_cause(self) -> Rise:
        """Return the rise with its line and its host. If the profiles show no line, the earlier one stays."""
        rise = self._rise
        outlier = read_grown_host(self._querier, self._before, self._after, rise.measure)
        return replace(rise, cause=replace(self._cause(), outlier=outlier, release=rise.cause.release))

    def _cause(self) -> Cause:
        """Find the cause of the rise in the stacks from before and after its start.

        Time in a queue passes before any code runs, and waiting for a core is the host's fault, so neither names a
        line.
        """
        rise, sides = self._rise, (self._before, self._after)
        if rise.measure is Measure.QUEUE_TIME:
            return rise.cause
        (calls_before, total_before), (calls, total) = (map(Counter.total, self._by_release(sel)) for sel in sides)
        if not (calls_before and calls) or (added := total / calls - total_before / calls_before) <= 0:
            return rise.cause
        if rise.measure is Measure.DURATION and self._added_core_wait_ns((calls_before, calls)) > added / 2:
            return Cause(wait=Wait.CORE)
        stacks = cache(partial(self._stacks, calls=(calls_before, calls)))
        if rise.measure is Measure.FAILURES:
            line = failure_cause(*stacks(FAILURES))
            cause = Cause.of_failure(line.site, line.detail) if line else rise.cause
            return replace(cause, destination=_destination(stacks(OUTGOING_ERRORS), added))
        cause = self._slower_line(stacks, added) or rise.cause
        return replace(cause, destination=_destination(stacks(OUTGOING_DURATION), added))

    def _slower_line(self, stacks: Callable[[ProfileType], list[PathValues]], added: float) -> Cause | None:
        # Exact times come first, because they also name the statement or the destination.
        for profile_type in (QUERY_DURATION, OUTGOING_DURATION, WALL_TIME, CPU_TIME):
            before, after = stacks(profile_type)
            if sum(after.values()) - sum(before.values()) > added / 2 and (site := grown_line(before, after)):
                if has_few_samples(self._querier, dataclasses.replace(self._after, profile_type=profile_type), site):
                    continue
                line = cause_at(site, {path: max(0.0, value - before.get(path, 0.0)) for path, value in after.items()})
                if any(path.leaf[:2] == (line.detail, "<sql>") for path in after):
                    return Cause(site=line.site, statement=line.detail)
                return Cause(site=line.site, call=line.detail)
        return None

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


def _destination(outgoing: Sequence[PathValues], added: float) -> str:
    """Return the destination that has most of what was added per call, or an empty string."""
    growth: dict[str, float] = defaultdict(float)
    for sign, values in zip((-1, 1), outgoing, strict=True):
        for path, value in values.items():
            growth[path.leaf.function] += sign * value
    name = max(growth, key=growth.__getitem__, default="")
    return name if growth[name] >= MIN_WAIT_SHARE * added else ""
