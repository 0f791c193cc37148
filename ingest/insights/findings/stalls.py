"""Detects services whose event loop is repeatedly blocked, and identifies the responsible route and source line.

Garbage collection and waiting for the GIL are listed separately, and no route is blamed for them. Stalls in the first
minute of a process cause no finding. They become an incident when a loop that serves requests is blocked at least three
times as much as before, and either slows other routes or is blocked for a tenth of the time.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.blocked_loops import with_blocked_loop
from ingest.insights.findings.briefs import brief_site
from ingest.insights.findings.findings import Finding, Link, Sparkline, endpoint, explore
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.service_batch import ServiceBatch
from ingest.insights.findings.thresholds import (
    MIN_STALL_STEPS,
    MIN_STALLED,
    MIN_STALLS,
    RECOVERED_MINUTES,
    STALL_MINUTES,
)
from ingest.insights.service_stats.stalls import instance_of, of_handler, stall_cause
from ingest.profiles.calls import CALL_LABELS, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.service import Querier
from ingest.querier.types import Selection, TimeSeries, whole
from phlareweb.common.profiles.call_types import STALL_TIME, STALLS
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import counted, quantity
from phlareweb.common.time_units import MS_PER_MINUTE, NS_PER_MS

_STEP_MS: Final = 30_000
_STEPS: Final = STALL_MINUTES * MS_PER_MINUTE // _STEP_MS
#: An instance counts as starting up during its first ``_START_STEPS`` steps, and again after a gap of more than
#: ``_GAP_STEPS`` steps in its profiles.
_START_STEPS: Final = 2
_GAP_STEPS: Final = 10
#: The fraction of time spent in stalls is computed over at least this many steps.
_MIN_PERIOD_STEPS: Final = 20
_CHART_STEPS: Final = 4


def check_stalls(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding if a service's event loop stalls again and again."""
    querier, label = scope.sources.querier, scope.sources.release_label
    check = StallCheck(querier, scope.tenant, label, scope.sent.cpu, scope.now_ms, scope.matchers, scope.batch)
    known = next((finding.condition for finding in last.findings), None)
    return last.followed_by(with_blocked_loop(scope, finding, known) for finding in check.findings())


def _service_of(line: TimeSeries) -> str:
    return label_value(line.labels, LABEL_SERVICE_NAME)


class _Release(NamedTuple):
    service: str
    version: str  #: empty if the profiles have no release label


@dataclass(frozen=True, slots=True)
class _Stalls:
    """The stalls of one release. Arrays have one value per step."""

    release: _Release
    count: F64
    time_ns: F64
    handlers: Counter[Handler | None]  #: nanoseconds by route or task
    instances: int  #: number of instances that stalled

    @property
    def first_step(self) -> int:
        return int(np.flatnonzero(self.count)[0])

    @property
    def fraction(self) -> float:
        """The fraction of time that the affected instances have spent in stalls since the first stall."""
        steps = max(_STEPS - self.first_step, _MIN_PERIOD_STEPS)
        return float(self.time_ns.sum()) / (self.instances * steps * _STEP_MS * NS_PER_MS)

    @property
    def is_recurring(self) -> bool:
        """Whether the stalls are frequent enough for a finding, and have not stopped."""
        steps = np.flatnonzero(self.count)
        if len(steps) < MIN_STALL_STEPS or self.count.sum() < MIN_STALLS:
            return False
        usual_pause = np.diff(steps).max()
        has_stopped = _STEPS - steps[-1] > max(RECOVERED_MINUTES * MS_PER_MINUTE // _STEP_MS, 2 * usual_pause)
        return not has_stopped and self.fraction >= MIN_STALLED


@dataclass(frozen=True, slots=True)
class StallCheck:
    """One check of a tenant's event-loop stalls. Methods may raise QueryRejectedError and UnavailableError."""

    querier: Querier
    tenant: str
    release_label: str  #: empty if releases are not tracked
    cpu_types: Sequence[ProfileType]
    now_ms: int
    matchers: tuple[Matcher, ...] = ()  #: select the services
    batch: ServiceBatch = field(default_factory=ServiceBatch)

    def findings(self) -> Iterator[Finding]:
        """Yield a finding for each service with recurring stalls.

        If several releases of a service are running, the finding describes the release that stalls most.
        """
        worst: dict[str, _Stalls] = {}
        for stall in sorted(self._stalls(), key=lambda stall: -stall.fraction):
            worst.setdefault(stall.release.service, stall)
        yield from map(self._finding, worst.values())

    @property
    def _start_ms(self) -> int:
        return (self.now_ms // _STEP_MS + 1 - _STEPS) * _STEP_MS

    def _read(self, kind: ProfileType, by: Iterable[str], steps: int = _STEPS) -> dict[Labels, F64]:
        """Return the total of each of the last ``steps`` time steps.

        The totals are grouped by instance and by the labels in ``by``.
        """
        end_ms = self._start_ms + _STEPS * _STEP_MS
        first_ms = end_ms - (steps - 1) * _STEP_MS
        names = tuple(filter(None, dict.fromkeys((LABEL_SERVICE_NAME, self.release_label, *INSTANCE_LABELS, *by))))
        selection = Selection((self.tenant,), self.matchers, kind, first_ms, end_ms)

        def read(sel: Selection) -> Sequence[TimeSeries]:
            return whole(self.querier.select_series(sel, _STEP_MS, names, None, average=False))

        found = {}
        # Every service needs the counts, but only those with stalls need more.
        for line in self.batch.read(names, selection, read, _service_of) if kind is STALLS else read(selection):
            found[tuple(pair for pair in line.labels if pair[1])] = values = np.zeros(steps)
            values[(np.array(line.timestamps_ms) - first_ms) // _STEP_MS] = line.values
        return found

    def _stalls(self) -> Iterator[_Stalls]:
        """Yield the recurring stalls of each release that still runs."""
        counts = self._read(STALLS, sorted(CALL_LABELS))
        if sum(count.sum() for count in counts.values()) < MIN_STALLS:
            return
        times_ns = self._read(STALL_TIME, sorted(CALL_LABELS))
        # CPU profiles show when an instance ran. Extra steps are read to see whether it ran before the checked period.
        active: dict[Labels, F64] = defaultdict(lambda: np.zeros(_STEPS + _GAP_STEPS + _START_STEPS))
        for kind in self.cpu_types:
            for labels, line in self._read(kind, (), _STEPS + _GAP_STEPS + _START_STEPS).items():
                active[labels] += line
        series: dict[_Release, list[Labels]] = defaultdict(list)
        for labels in times_ns.keys() & counts.keys():
            active[instance_of(labels)][-_STEPS:] += counts[labels]
            series[self._release_of(labels)].append(labels)
        running = {self._release_of(labels) for labels, line in active.items() if line[-_GAP_STEPS:].any()}
        warm = {instance: _is_warm(line)[-_STEPS:] for instance, line in active.items()}
        for release in series.keys() & running:
            lines = {labels: np.array([counts[labels], times_ns[labels]]) for labels in series[release]}
            # Stalls during start-up cause no finding. But if other stalls cause a finding, its figures include the
            # start-up stalls.
            found = _sum_stalls(release, {labels: line * warm[instance_of(labels)] for labels, line in lines.items()})
            if found.is_recurring:
                is_since = np.arange(_STEPS) >= found.first_step
                yield _sum_stalls(release, {labels: line * is_since for labels, line in lines.items()})

    def _release_of(self, labels: Labels) -> _Release:
        return _Release(label_value(labels, LABEL_SERVICE_NAME), label_value(labels, self.release_label))

    def _finding(self, stalls: _Stalls) -> Finding:
        service, version = stalls.release
        since_ms = self._start_ms + stalls.first_step * _STEP_MS
        matchers = [
            Matcher(LABEL_SERVICE_NAME, "=", service),
            *[Matcher(self.release_label, "=", version)] * bool(version),
        ]
        selection = Selection((self.tenant,), tuple(matchers), STALL_TIME, since_ms + 1, self.now_ms)
        cause, handler, site = stall_cause(
            lambda part: whole(self.querier.merge_by_location(part)), selection, stalls.handlers
        )
        stacks = explore(of_handler(selection, handler))
        count = round(stalls.count.sum())
        period = counted((self.now_ms - since_ms) // MS_PER_MINUTE, "minute")
        average = quantity(round(stalls.time_ns.sum() / count), STALL_TIME.sample_unit)
        name = f"{service} {version}".strip()
        amount = f"The event loop of {name} stalled {count} times in {period}, for {average} on average."
        # Earlier releases may have stalled too, so the time before the first stall is not drawn as zero.
        first, counts = stalls.first_step // _CHART_STEPS, stalls.count.reshape(-1, _CHART_STEPS).sum(axis=1)
        return Finding(
            kind=FindingKind.STALL,
            subject=service,
            service=service,
            title=f"Event loop, in {handler.title}" if handler else "Event loop",
            change=f"{count} stalls of {average}",
            cause=brief_site(site) or cause,
            text=f"{amount} {cause}".strip(),
            path=endpoint(service, handler, site, since_ms, release=version) if handler else stacks,
            more=(Link("Stacks of the stalls", stacks),) if handler else (),
            since_ms=since_ms,
            size=stalls.fraction,
            chart=Sparkline(
                f"stalls per {_CHART_STEPS * _STEP_MS // MS_PER_MINUTE} minutes, last {STALL_MINUTES} minutes",
                (*[None] * first, *counts[first:].tolist()),
            ),
        )


def _sum_stalls(release: _Release, series: Mapping[Labels, F64]) -> _Stalls:
    """Add up the stalls of several series.

    Each array in ``series`` has two rows: stall counts, and stall durations in nanoseconds.
    """
    handlers: Counter[Handler | None] = Counter()
    for labels, (_, time_ns) in series.items():
        handlers[handler_of(dict(labels), counted=())] += round(time_ns.sum())
    count, time_ns = np.sum(list(series.values()), axis=0)
    instances = {instance_of(labels) for labels, line in series.items() if line.any()}
    return _Stalls(release, count, time_ns, handlers, len(instances))


def _is_warm(active: F64) -> NDArray[np.bool_]:
    """Return a mask of the time steps in which an instance is past start-up.

    An instance is past start-up if it was already active shortly before the step.
    """
    before = np.concatenate((np.zeros(_START_STEPS), np.ones(_GAP_STEPS)))
    return np.convolve(active > 0, before)[: len(active)] > 0
