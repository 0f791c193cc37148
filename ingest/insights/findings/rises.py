"""Detects routes and tasks that got slower, or began to fail, while their release stayed the same."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

import msgspec
import numpy as np

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.calls.measures import MEASURE_TABLE, Measure
from ingest.insights.calls.steps import totals_by_type
from ingest.insights.calls.summary import CallSummary
from ingest.insights.calls.totals import CallTotals
from ingest.insights.findings.briefs import brief_cause, brief_change
from ingest.insights.findings.change_points import duration_rise, failure_rise
from ingest.insights.findings.findings import Finding, FindingKind, Link, Sparkline, endpoint, service_page
from ingest.insights.findings.slow_runs import run_rise
from ingest.insights.findings.thresholds import (
    MAX_RISE_HOURS,
    MIN_BASELINE_STEPS,
    MIN_POINTS,
    MIN_RISE_STEPS,
    RISE_MINUTES,
    RUN_RISE_HOURS,
)
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.runs import ScriptRun, read_runs
from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.insights.releases.analysis.call_summary import describe_handler
from ingest.insights.releases.comparer import Comparer
from ingest.insights.service_stats.baselines import BEFORE
from ingest.insights.service_stats.outliers import read_outlier
from ingest.profiles.call_types import CALLS, CPU_TIME
from ingest.profiles.calls import HANDLER_LABELS, LABEL_TASK, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.call_sites import CallSite
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND

_DETECTORS: Final = {Measure.FAILURES: failure_rise, Measure.DURATION: duration_rise}
#: By then, the uploads of a minute have arrived.
_DELIVERY_MS: Final = 30 * MS_PER_SECOND
#: Maximum number of rises whose cause is looked up in one check. The others follow in later checks.
_MAX_EXPLAINED: Final = 3
#: Rises that begin within this time, and have the same cause, are one finding.
_SAME_START_MS: Final = 3 * MS_PER_MINUTE
#: Maximum number of runs in a chart.
_MAX_CHARTED_RUNS: Final = 90


class Rise(msgspec.Struct, frozen=True, omit_defaults=True):
    """A rise of one measure of one handler. It is stored, because its baseline leaves the period that a check reads."""

    handler: Handler
    measure: Measure
    release: str
    since_ms: int
    before: float
    after: float  #: the mean since the start, within the period that the last check read
    excess: float  #: nanoseconds or failures per minute, for ranking
    values: tuple[float | None, ...] = ()  #: the mean in each minute of that period
    explained_ms: int = 0  #: when its cause was last looked for
    site: CallSite | None = None  #: the line that accounts for it
    cause: str = ""  #: that line and what it calls, in short
    detail: str = ""  #: only what it calls or raises
    outlier: str = ""  #: such as ``host web-2``
    is_of_runs: bool = False  #: of a script; ``values`` are then the durations of its last runs


@dataclass(frozen=True, slots=True)
class RiseCheck:
    """One check of one service. Methods raise QueryRejectedError and UnavailableError."""

    querier: Querier
    comparer: Comparer
    kinds: CallKinds
    tenant: str
    release_label: str
    service: str
    now_ms: int

    def rises(self, known: Sequence[Rise], has_runs: bool) -> tuple[Rise, ...]:
        """Return the ``known`` rises that go on and the new ones, the worst first."""
        by_release, rises = self._read(), {}
        for (handler, release), totals in by_release.items():
            for measure, detect in _DETECTORS.items():
                calls = totals.measured_calls(measure)
                if calls[-MIN_RISE_STEPS:].any() and (point := detect(calls, totals[measure])):
                    since_ms = self._start_ms + point.step * MS_PER_MINUTE
                    rises[handler, measure] = Rise(handler, measure, release, since_ms, point.before, point.after, 0.0)
        # An earlier start and baseline take precedence, unless that rise is over.
        every = {(rise.handler, rise.measure): self._updated(rise, by_release) for rise in rises.values()}
        of_calls, of_runs = [rise for rise in known if not rise.is_of_runs], [rise for rise in known if rise.is_of_runs]
        every |= {(rise.handler, rise.measure): kept for rise in of_calls if (kept := self._updated(rise, by_release))}
        if has_runs or of_runs:
            every |= {(rise.handler, rise.measure): rise for rise in self._run_rises(of_runs)}
        ranked = sorted(filter(None, every.values()), key=lambda rise: (rise.measure is Measure.DURATION, -rise.excess))
        unexplained = [rise for rise in ranked if self._needs_cause(rise)][:_MAX_EXPLAINED]
        return tuple(self._explained(rise) if rise in unexplained else rise for rise in ranked)

    @property
    def _start_ms(self) -> int:
        return ((self.now_ms - _DELIVERY_MS) // MS_PER_MINUTE - RISE_MINUTES) * MS_PER_MINUTE

    @property
    def _selection(self) -> Selection:
        matchers, start_ms = (Matcher(LABEL_SERVICE_NAME, "=", self.service),), self._start_ms
        return Selection((self.tenant,), matchers, CPU_TIME, start_ms, start_ms + RISE_MINUTES * MS_PER_MINUTE - 1)

    def _read(self) -> dict[tuple[Handler, str], CallTotals]:
        """Return the totals per minute of each handler and release. Streams and health checks have no durations."""
        if not self.querier.reads_all_of(sel := self._selection):
            return {}
        tables: dict[tuple[Handler, str], CallTotals] = defaultdict(
            lambda: CallTotals.zeros((RISE_MINUTES,), _DETECTORS)
        )
        duration, failures = MEASURE_TABLE[Measure.DURATION], MEASURE_TABLE[Measure.FAILURES]
        assert failures.base_type is not None
        types = CALLS, duration.profile_type, failures.profile_type, failures.base_type
        group_by = (*HANDLER_LABELS, *filter(None, [self.release_label]))
        by_type = whole(totals_by_type(self.querier, sel, types, MS_PER_MINUTE, group_by))
        for profile_type, cells in zip(types, by_type, strict=True):
            lines = np.zeros((len(cells.groups), RISE_MINUTES))
            lines[cells.group, cells.step] = cells.total
            is_of_failures = profile_type in (failures.profile_type, failures.base_type)
            for labels, line in zip(map(dict, cells.groups), lines, strict=True):
                if (handler := handler_of(labels)) and (is_of_failures or self.kinds.of(labels).has_latency):
                    tables[handler, labels.get(self.release_label, "")].of_type(profile_type)[:] += line
        return dict(tables)

    def _run_rises(self, known: Sequence[Rise]) -> Iterator[Rise]:
        """Yield the scripts whose latest release takes longer than it did. Failed runs may have ended early."""
        recent = replace(self._selection, end_ms=self.now_ms - _DELIVERY_MS)
        longer = replace(recent, start_ms=self.now_ms - RUN_RISE_HOURS * MS_PER_HOUR)
        by_script: dict[str, list[ScriptRun]] = defaultdict(list)
        for run in read_runs(ProcessStateReader(self.querier), longer if self.querier.reads_all_of(longer) else recent):
            by_script[run.script].append(run)
        for script, listed in by_script.items():
            handler, release = Handler(LABEL_TASK, script), label_value(listed[0].labels, self.release_label)
            runs = [
                run
                for run in listed[::-1]
                if not run.failure and label_value(run.labels, self.release_label) == release
            ]
            durations = [run.duration_ns for run in runs]
            point = run_rise(durations)
            if point and self.now_ms - (since_ms := runs[point.step].start_ms) <= MAX_RISE_HOURS * MS_PER_HOUR:
                new = Rise(handler, Measure.DURATION, release, since_ms, point.before, 0.0, 0.0, is_of_runs=True)
                rise = next((rise for rise in known if (rise.handler, rise.since_ms) == (handler, since_ms)), new)
                excess = (
                    (point.after - rise.before) * (len(runs) - point.step) * MS_PER_MINUTE / (self.now_ms - since_ms)
                )
                values = tuple(map(float, durations[-_MAX_CHARTED_RUNS:]))
                yield msgspec.structs.replace(rise, after=point.after, excess=excess, values=values)

    def _updated(self, rise: Rise, by_release: Mapping[tuple[Handler, str], CallTotals]) -> Rise | None:
        """Return a rise with its current level, in any release, or None if it is over."""
        own = [totals for (handler, _), totals in by_release.items() if handler == rise.handler]
        calls = np.sum([np.zeros(RISE_MINUTES), *(totals.measured_calls(rise.measure) for totals in own)], axis=0)
        sums = np.sum([np.zeros(RISE_MINUTES), *(totals[rise.measure] for totals in own)], axis=0)
        first = max(0, (rise.since_ms - self._start_ms) // MS_PER_MINUTE)
        steps = first + np.flatnonzero(calls[first:])
        if not len(steps) or self.now_ms - rise.since_ms > MAX_RISE_HOURS * MS_PER_HOUR:
            return None
        recent = steps[-MIN_RISE_STEPS:]
        if sums[recent].sum() / calls[recent].sum() < _recovered_level(rise):
            return None
        after = float(sums[steps].sum() / calls[steps].sum())
        excess = (after - rise.before) * float(calls[steps].sum()) / (RISE_MINUTES - first)
        values = tuple(
            total / count if count else None for total, count in zip(sums.tolist(), calls.tolist(), strict=True)
        )
        return msgspec.structs.replace(rise, after=after, excess=excess, values=values)

    def _needs_cause(self, rise: Rise) -> bool:
        """An unknown cause is looked for again when the rise has lasted twice as long, while its baseline is read."""
        has_baseline = rise.since_ms - self._start_ms >= MIN_BASELINE_STEPS * MS_PER_MINUTE
        return (
            has_baseline and not rise.cause and self.now_ms - rise.since_ms >= 2 * (rise.explained_ms - rise.since_ms)
        )

    def _explained(self, rise: Rise) -> Rise:
        """Add the line that accounts for a rise, and the host to which it is confined."""
        release = [Matcher(self.release_label, "=", rise.release)] if rise.release else []
        sel = replace(self._selection, matchers=(*self._selection.matchers, *release, *rise.handler.exact_matchers))
        before, after = replace(sel, end_ms=rise.since_ms - 1), replace(sel, start_ms=rise.since_ms)
        changes = whole(self.comparer.compare(before, after, MIN_POINTS / 100)).handlers or ()
        cause = next((change.cause for change in changes if change.signs.get(rise.measure) == 1), None)
        outlier = whole(read_outlier(self.querier, after)) if rise.measure is Measure.DURATION else None
        confined = f"{outlier.label} {outlier.value}" if outlier else ""
        return msgspec.structs.replace(
            rise,
            explained_ms=self.now_ms,
            site=cause and cause.site,
            cause=brief_cause(cause),
            detail=cause.detail if cause else "",
            outlier=confined,
        )


def _recovered_level(rise: Rise) -> float:
    """Return the level below which a rise is over: a quarter of the way up, so that a finding does not flap."""
    return rise.before + min((rise.after - rise.before) / 4, rise.before / 4 if rise.measure is Measure.DURATION else 1)


def rise_findings(service: str, rises: Sequence[Rise]) -> Iterator[Finding]:
    """Yield one finding for the rises that share their start and cause. ``rises`` has the worst first."""
    groups: list[list[Rise]] = []
    for rise in rises:
        group = next((group for group in groups if _is_same_incident(group[0], rise)), None)
        if group is None:
            groups.append([rise])
        else:
            group.append(rise)
    return (_finding(service, worst, others) for worst, *others in groups)


def _is_same_incident(worst: Rise, rise: Rise) -> bool:
    """A rise without a known cause joins any other that began with it."""
    causes = {rise.detail or rise.cause, worst.detail or worst.cause}
    is_simultaneous = abs(rise.since_ms - worst.since_ms) <= _SAME_START_MS
    return rise.measure is worst.measure and is_simultaneous and len(causes - {""}) <= 1


def _finding(service: str, rise: Rise, others: Sequence[Rise]) -> Finding:
    is_failing = rise.measure is Measure.FAILURES
    left, right = (CallSummary.of_means(1, {rise.measure: mean}) for mean in (rise.before, rise.after))
    change = HandlerChange(rise.handler, left, right, {rise.measure: 1.0}, {})
    sentences = [f"{service} got {'worse' if is_failing else 'slower'} without a deploy: {describe_handler(change)}"]
    if rise.cause:
        sentences.append(f"The cause is {rise.cause}.")
    if rise.outlier:
        sentences.append(f"The {rise.outlier} accounts for it.")
    more: tuple[Link, ...] = ()
    if others:
        overview = service_page(service, rise.since_ms, baseline=BEFORE)
        more = (Link(f"All {1 + len(others)} routes and tasks that got worse then", overview),)
    path = endpoint(service, rise.handler, rise.site, rise.since_ms, baseline=BEFORE, show="failed" * is_failing)
    label = f"{'failed calls' if is_failing else 'mean duration'}, {RISE_MINUTES} minutes"
    if rise.is_of_runs:
        path = service_page(service, rise.since_ms - MS_PER_HOUR, tab="runs")
        label = f"duration, {len(rise.values)} runs"
    return Finding(
        kind=FindingKind.RISE,
        subject="\0".join((service, rise.measure, *rise.handler)),
        text=" ".join(sentences),
        path=path,
        since_ms=rise.since_ms,
        size=100 * rise.after if is_failing else rise.after / rise.before,
        chart=Sparkline(label, rise.values, "share" if is_failing else "nanoseconds"),
        more=more,
        service=service,
        title=rise.handler.title + (f" and {len(others)} more" if others else ""),
        change=brief_change(change),
        cause=", on ".join(filter(None, (rise.cause, rise.outlier))),
        is_failing=is_failing,
    )
