"""Reads the memory usage of a service's processes, and builds findings about their leaks."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import islice
from typing import Final

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.briefs import brief_sizes
from ingest.insights.findings.findings import Finding, Link, Sparkline, explore, service_page
from ingest.insights.findings.hours import sparkline_values
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.leaks import Leak, find_leaks
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.thresholds import GROWTH_HOURS
from ingest.insights.releases.analysis.memory import responsible_function
from ingest.insights.releases.packages import read_profilers
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.profiles.processes import process_matchers, process_name
from ingest.profiles.stacks.columns import I64, Labels
from ingest.profiles.stacks.site_nodes import call_sites
from ingest.profiles.step_series import StepSeries
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection, whole
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import counted, quantity
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE, NS_PER_MS

#: The last three hours are read in fine steps, and earlier data in coarse steps.
_FINE_MS: Final = 3 * MS_PER_HOUR
_FINE_STEP_MS: Final = MS_PER_MINUTE
_COARSE_STEP_MS: Final = 10 * MS_PER_MINUTE
#: CPU profiles have no session ID, so the load of a process is that of its instance.
_LOAD_LABELS: Final = (LABEL_SERVICE_NAME, *INSTANCE_LABELS)
_CHART_POINTS: Final = 96
_NEW_SERVICE_MS: Final = 2 * MS_PER_HOUR
#: More than the newest point of a live service lags, which is a fine step and an upload interval.
_BACKFILL_LAG_MS: Final = 3 * MS_PER_MINUTE

_Read = Callable[[Selection, int], QueryResult[tuple[StepSeries, ...]]]


def check_memory(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding about the first type of a service's memory that leaks, if any does."""
    check = MemoryCheck(scope.sources.querier, scope.tenant, scope.sent.cpu, scope.now_ms, scope.service)
    result = last.followed_by(islice(filter(None, map(check.finding, scope.sent.memory)), 1))
    # The pause after a check can be many minutes, so it begins only once the history is complete.
    return CheckResult(result.findings, is_urgent=_is_backfilling(scope, check))


def _is_backfilling(scope: CheckScope, check: MemoryCheck) -> bool:
    """Return whether a new service is still sending older profiles, as the demo does.

    A wrong clock looks the same, but only until the service is no longer new.
    """
    processes = [process for of_type in check.processes.values() for process in of_type]
    if not processes:
        return False
    is_new = min(process.first_ms for process in processes) > scope.now_ms - _NEW_SERVICE_MS
    is_behind = max(process.last_ms for process in processes) < scope.now_ms - _BACKFILL_LAG_MS
    if not (is_new and is_behind):
        return False
    return scope.sources.last_pushes_ms().get(scope.service, 0) > scope.now_ms - MS_PER_MINUTE


def advise_memory_option(querier: Querier, process: Selection) -> str:
    """Return a sentence on the option that would give a line to the growth of a process.

    It is empty if the process has all options already, or does not use the Python profiler.
    """
    profilers = " ".join(read_profilers(querier, QueryLog(), process))
    if not profilers or "native_memory" in profilers:
        return ""
    if "memory" in profilers:
        return "C libraries may hold this memory. To find the line, start the service with phlare run --native-memory."
    return "To find the line, start the service with phlare run --memory, or --native-memory to include C libraries."


@dataclass(frozen=True)
class MemoryCheck:
    """One check of a service's memory. Methods may raise QueryRejectedError and UnavailableError."""

    querier: Querier
    tenant: str
    cpu_types: Sequence[ProfileType]
    now_ms: int
    service: str
    processes: dict[ProfileType, list[StepSeries]] = field(default_factory=dict)  #: what :meth:`finding` has read

    def finding(self, memory: ProfileType) -> Finding | None:
        """Return a finding about the process with the worst leak, or None if no process leaks."""
        processes = self.processes[memory] = list(self._read(memory, self.querier.process_series).values())
        found = find_leaks(processes, self._load, self.now_ms) if processes else ()
        leaks = sorted(found, key=lambda leak: (-len(leak.earlier), -leak.growth.added))
        return self._finding(memory, processes, leaks) if leaks else None

    @property
    def _fine_start_ms(self) -> int:
        return (self.now_ms - _FINE_MS) // _COARSE_STEP_MS * _COARSE_STEP_MS

    def _read(self, kind: ProfileType, read: _Read) -> dict[Labels, StepSeries]:
        """Return the series of the last ``GROWTH_HOURS`` hours, keyed by their labels."""
        border_ms = self._fine_start_ms
        start_ms = border_ms + _FINE_MS - GROWTH_HOURS * MS_PER_HOUR
        end_ms = self.now_ms // _FINE_STEP_MS * _FINE_STEP_MS
        ranges = [(border_ms, end_ms, _FINE_STEP_MS)]
        # A range that is entirely older than the tenant's lookback limit would be rejected.
        if self.querier.reads_all_of(Selection((self.tenant,), (), kind, border_ms - _COARSE_STEP_MS, border_ms)):
            ranges.insert(0, (start_ms, border_ms, _COARSE_STEP_MS))
        found: dict[Labels, StepSeries] = {}
        for first_ms, last_ms, step_ms in ranges:
            # A point covers the step before its timestamp.
            selection = Selection(
                (self.tenant,), (Matcher(LABEL_SERVICE_NAME, "=", self.service),), kind, first_ms + step_ms, last_ms
            )
            for line in whole(read(selection, step_ms)):
                found[line.labels] = found[line.labels].followed_by(line) if line.labels in found else line
        return found

    @cached_property
    def _cores(self) -> dict[Labels, StepSeries]:
        """The CPU usage of each instance, in cores. It is queried only if some process's memory has grown."""
        found: dict[Labels, StepSeries] = {}
        for kind in self.cpu_types:
            for labels, line in self._read(kind, partial(self.querier.step_series, group_by=_LOAD_LABELS)).items():
                steps_ms = np.where(line.times_ms > self._fine_start_ms, _FINE_STEP_MS, _COARSE_STEP_MS)
                cores = replace(line, values=line.values / (steps_ms * NS_PER_MS))
                # Profiles cover only part of the first and the last step.
                found[labels] = cores.part(1, -1) if len(cores.values) > 2 else cores
        return found

    def _load(self, process: Labels, times_ms: I64) -> F64 | None:
        cores = self._cores.get(tuple(pair for pair in process if pair[0] in _LOAD_LABELS))
        return None if cores is None else np.interp(times_ms, cores.times_ms, cores.values)

    def _ends_of_growth(self, memory: ProfileType, leak: Leak) -> list[Selection]:
        """Select the leaking process at the start and at the end of its growth."""
        growth, matchers = leak.growth, process_matchers([leak.labels])
        # Each range includes the step of the quoted point, and extends into the growth.
        length_ms = (growth.end_ms - growth.start_ms) // 8
        sides = []
        for first_ms, last_ms in (
            (growth.start_ms, growth.start_ms + length_ms),
            (growth.end_ms - length_ms, growth.end_ms),
        ):
            step_ms = _FINE_STEP_MS if first_ms > self._fine_start_ms else _COARSE_STEP_MS
            sides.append(Selection((self.tenant,), matchers, memory, first_ms - step_ms, last_ms))
        return sides

    def _allocating_function(self, ends: Sequence[Selection]) -> str:
        """Return the function that allocated most of the added memory, or an empty string if none did."""
        sides = [whole(self.querier.merge_by_name(selection, None)) for selection in ends]
        before, after = (int(side.node_self.sum()) for side in sides)
        return responsible_function(sides[0], before, sides[1], after) if after > before else ""

    def _allocating_line(self, ends: Sequence[Selection]) -> str:
        """Like :meth:`_allocating_function`, for a line of the application, with the libraries that it calls."""
        before, after = (call_sites(whole(self.querier.merge_by_location(selection))) for selection in ends)
        added = after.total() - before.total()
        for site, size in (after - before).most_common(1):
            if site.line and site.file and 0 < added < 2 * size:
                return f"{site.name} ({site.position})"
        return ""

    def _finding(self, memory: ProfileType, processes: Sequence[StepSeries], leaks: Sequence[Leak]) -> Finding:
        leak, service = leaks[0], self.service
        ends = self._ends_of_growth(memory, leak)
        function = self._allocating_function(ends)
        cause = self._allocating_line(ends) or function
        name = process_name(
            leak.running.labels, (process.labels for process in processes if process.last_ms >= leak.running.first_ms)
        )
        text = _describe(leak, f"{name} ({service})" if name else service)
        if cause:
            text += f" {cause} allocates most of the added memory."
        if len(leaks) > 1:
            text += f" {len(leaks) - 1} more of the service's processes {'grows' if len(leaks) == 2 else 'grow'} too."
        runs = [*reversed(leak.earlier), leak.running]
        since_ms = runs[0].first_ms if len(leak.earlier) > 1 else leak.growth.start_ms
        selection = Selection(
            (self.tenant,), process_matchers(run.labels for run in runs), memory, since_ms, self.now_ms
        )
        return Finding(
            kind=FindingKind.MEMORY,
            subject=service,
            service=service,
            title=f"Memory of {name}" if name else "Memory",
            change=brief_sizes(leak.growth.before, leak.growth.after),
            cause=cause,
            advice="" if cause else advise_memory_option(self.querier, ends[-1]),
            text=text,
            path=service_page(service, since_ms, tab="memory", query=selector_text(selection.matchers)),
            more=(
                Link("All processes", service_page(service, since_ms, tab="memory")),
                Link("Flame graph of the average", explore(selection, function=function)),
            ),
            since_ms=since_ms,
            size=leak.growth.added,
            chart=_chart(runs, since_ms),
        )


def _describe(leak: Leak, name: str) -> str:
    growth, restarts = leak.growth, len(leak.earlier)
    sizes = " to ".join(quantity(round(size), "bytes") for size in (growth.before, growth.after))
    grown = f"from {sizes} in {_duration(growth.end_ms - growth.start_ms)}"
    if not restarts:
        return f"Memory of {name} only grows: {grown}."
    is_certain = leak.labels != leak.running.labels
    if restarts == 1:
        event = "a restart" if is_certain else "it dropped, probably in a restart"
        return f"Memory of {name} grows again after {event}. Before that, it grew {grown}."
    event = "the process restarts" if is_certain else "it drops, probably in a restart"
    period = _duration(leak.running.last_ms - leak.earlier[-1].first_ms)
    return f"Memory of {name} grows until {event}: {restarts} times in {period}. The last time, it grew {grown}."


def _duration(length_ms: int) -> str:
    if length_ms < 2 * MS_PER_HOUR:
        return counted(round(length_ms / MS_PER_MINUTE), "minute")
    return f"{length_ms / MS_PER_HOUR:.2g} hours"


def _chart(runs: Sequence[StepSeries], since_ms: int) -> Sparkline:
    """Chart the memory usage of ``runs`` from ``since_ms`` onward.

    The chart also shows earlier data, for up to half the length of that period.
    """
    times_ms, first = np.unique(np.concatenate([run.times_ms for run in runs]), return_index=True)
    values = np.concatenate([run.values for run in runs])[first]
    end_ms = int(times_ms[-1])
    start_ms = max(int(times_ms[0]), since_ms - (end_ms - since_ms) // 2)
    line = np.interp(np.linspace(start_ms, end_ms, _CHART_POINTS), times_ms, values)
    return Sparkline(f"memory in use, {_duration(end_ms - start_ms)}", sparkline_values(line), "bytes")
