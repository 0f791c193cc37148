"""Checks a service for routes and tasks that got slower, began to fail, or wait longer in their queue.

A borderline burst is listed, without a message. No test can tell it from the start of an outage with few calls, and a
row that disappears is better than a missed outage.
"""

import dataclasses
import zlib
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Final, NamedTuple

from msgspec.structs import replace

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.briefs import brief_means
from ingest.insights.findings.call_series import (
    HourlySeriesCache,
    SeriesKey,
    count_slow_calls,
    read_run_series,
    read_series,
)
from ingest.insights.findings.minute_batches import read_minute_series
from ingest.insights.findings.minute_cache import MinuteReader
from ingest.insights.findings.rise_causes import RiseExplainer
from ingest.insights.findings.rise_tracking import Rise, RiseTracker
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.series import NO_STEPS, Period, StepTotals
from ingest.insights.findings.service_batch import ServiceBatch
from ingest.insights.findings.suppression import SuppressedChange
from ingest.insights.findings.thresholds import BASELINE_STEPS, RELAPSE_MS
from ingest.profiles.calls import Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.process_state import RUNS
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: The ongoing rises of a service, and the ended ones that its baselines still leave out.
Rises = tuple[Rise, ...]
#: Maximum number of rises whose cause is looked up in one check. The others follow in later checks.
_MAX_EXPLAINED: Final = 8
#: The profiler's default interval.
_UPLOAD_MS: Final = 10_000
#: Services move on to the next hour within this time, so that they do not all read their history in one run.
_STAGGER_MS: Final = 10 * MS_PER_MINUTE


def recent_start_ms(service: str, now_ms: int) -> int:
    """Return the full hour from which a check reads minutes. It is one to two hours ago."""
    delay_ms = zlib.crc32(service.encode("utf-8", "surrogatepass")) % _STAGGER_MS
    return ((now_ms - delay_ms) // MS_PER_HOUR - 1) * MS_PER_HOUR


def check_rises(scope: CheckScope, last: CheckResult[Rises]) -> CheckResult[Rises]:
    """Find a service's rises: routes and tasks whose duration, failures or queue time have grown.

    They are returned as the check's state. ``rise_findings`` words them, because a release may explain a rise.
    """
    sources = scope.sources
    check = RiseCheck(
        sources.querier,
        sources.hours,
        sources.read_minutes,
        sources.kinds,
        scope.tenant,
        sources.release_label,
        scope.service,
        scope.now_ms,
        scope.environment,
        scope.batch,
    )
    result = check.rises(last.state or (), scope.sent.has(RUNS))
    return CheckResult(state=result.rises, is_urgent=result.is_suspect, suppressed=result.suppressed)


class RiseResult(NamedTuple):
    """The result of a :class:`RiseCheck`."""

    rises: tuple[Rise, ...]
    is_suspect: bool  #: a severe rise seems to begin, last or end, so the next check should not wait for a minute
    suppressed: tuple[SuppressedChange, ...] = ()


@dataclass(frozen=True, slots=True)
class RiseCheck:
    """One check of one service. Methods raise QueryRejectedError and UnavailableError."""

    querier: Querier
    hours: HourlySeriesCache
    read_minutes: MinuteReader
    kinds: CallKinds
    tenant: str
    release_label: str
    service: str
    now_ms: int
    environment: tuple[Matcher, ...] = ()
    batch: ServiceBatch = field(default_factory=ServiceBatch)

    def rises(self, known: Sequence[Rise], has_runs: bool) -> RiseResult:
        """Return the ``known`` rises in their current state and the new ones, the worst first.

        The current minute counts too. Its means are valid before it is complete, as each upload has calls and totals.
        """
        sel = self._selection(recent_start_ms(self.service, self.now_ms))
        history = self.hours.before(self.querier, self.kinds, sel)
        if not self.querier.reads_all_of(sel):
            sel = self._selection((self.now_ms // MS_PER_MINUTE - BASELINE_STEPS) * MS_PER_MINUTE)
        if not self.querier.reads_all_of(sel):
            return RiseResult((), is_suspect=False)
        runs = read_run_series(self.querier, sel) if has_runs else {}
        recent = self._read_minutes(sel) | runs
        latest = self._selection((self.now_ms - RELAPSE_MS) // MS_PER_MINUTE * MS_PER_MINUTE)
        read_all_uploads = cache(partial(read_series, self.querier, self.kinds, latest, _UPLOAD_MS))

        def read_uploads(key: SeriesKey) -> StepTotals:
            return read_all_uploads().get(key, NO_STEPS)

        by_series, rises, is_suspect = defaultdict(list), list[Rise](), False
        suppressed = []
        for rise in sorted(known, key=lambda rise: rise.since_ms):
            by_series[rise.handler, rise.measure].append(rise)
        nonzero = {key for key, steps in recent.items() if steps.totals.any()}  # most handlers never fail
        for key in sorted(nonzero | by_series.keys()):
            tracker = RiseTracker(
                *key,
                history=history.get(key, NO_STEPS),
                recent=recent.get(key, NO_STEPS),
                read_uploads=partial(read_uploads, key),
                count_slow_calls=partial(self._count_slow_calls, key[0]),
                known=by_series[key],
                now_ms=self.now_ms,
                is_of_runs=key in runs or any(rise.is_of_runs for rise in by_series[key]),
            )
            rises += (_with_chart(rise, tracker) for rise in tracker.rises)
            is_suspect = is_suspect or tracker.is_urgent
            if change := self._suppressed_change(tracker):
                suppressed.append(change)
        rises.sort(key=lambda rise: (rise.measure is not Measure.FAILURES, -rise.excess))
        due = sorted(filter(_needs_cause, rises), key=lambda rise: rise.explained_ms)[:_MAX_EXPLAINED]
        explained = tuple(self._add_cause(sel, rise, finds_cause=rise in due) for rise in rises)
        return RiseResult(explained, is_suspect, tuple(suppressed))

    def _read_minutes(self, sel: Selection) -> dict[SeriesKey, StepTotals]:
        start_ms = recent_start_ms(self.service, self.now_ms)
        with_same_start = (name for name in self.batch.next_services if recent_start_ms(name, self.now_ms) == start_ms)
        batch = dataclasses.replace(self.batch, next_services=with_same_start)
        return read_minute_series(self.read_minutes, batch, self.kinds, sel)

    def _suppressed_change(self, tracker: RiseTracker) -> SuppressedChange | None:
        if not tracker.suppressed or not all(rise.is_over for rise in tracker.rises):
            return None
        point, rule = tracker.suppressed[0]
        return SuppressedChange(
            service=self.service,
            subject="\0".join((tracker.measure, *tracker.handler)),
            text=f"{tracker.handler.title} {brief_means(tracker.measure, point.usual.mean, point.since.mean)}",
            rules=(rule.name,),
            since_ms=point.since.period[0],
        )

    def _selection(self, start_ms: int) -> Selection:
        matchers = Matcher(LABEL_SERVICE_NAME, "=", self.service), *self.environment
        return Selection((self.tenant,), matchers, None, start_ms, self.now_ms)

    def _count_slow_calls(self, handler: Handler, period: Period, limit_ns: float) -> float | None:
        sel = self._selection(period[0])
        matchers, end_ms = (*sel.matchers, *handler.exact_matchers), min(sel.end_ms, period[1] - 1)
        sel = dataclasses.replace(sel, matchers=matchers, end_ms=end_ms)
        return count_slow_calls(self.querier, sel, self.release_label, limit_ns)

    def _add_cause(self, sel: Selection, rise: Rise, finds_cause: bool) -> Rise:
        if not _needs_cause(rise) or not self.querier.reads_all_of(self._selection(rise.baseline_ms[0])):
            return rise
        if not rise.release:
            rise = RiseExplainer(self.querier, sel, self.release_label, rise).with_release()
        if not finds_cause:
            return rise
        with suppress(QueryRejectedError):  # a rise is listed even if its stacks exceed the limits of a query
            rise = RiseExplainer(self.querier, sel, self.release_label, rise).with_cause()
        return replace(rise, explained_ms=rise.last_ms)


def _needs_cause(rise: Rise) -> bool:
    """Return whether the cause of a rise should be looked up, or looked up again.

    The first minutes have few samples, so the lookup is repeated whenever a young rise has doubled in age.
    """
    since_ms = rise.phase.start_ms if rise.phase else rise.since_ms
    explained_age_ms = rise.explained_ms - since_ms
    is_due = explained_age_ms < RELAPSE_MS and rise.last_ms - since_ms >= 2 * explained_age_ms
    return is_due and not rise.is_over and any(rise.baseline_ms)


def _with_chart(rise: Rise, tracker: RiseTracker) -> Rise:
    """Add the recent minutes. If they do not show the usual level, add the latest hours or runs instead."""
    recent = tracker.recent
    if rise.is_over:
        return replace(rise, values=())
    if not rise.is_of_runs and len(recent) and recent.starts[0] < rise.since_ms:
        means = dict(zip(recent.starts.tolist(), recent.means.tolist(), strict=True))
        minutes = range(recent.period[0], tracker.now_ms + 1, MS_PER_MINUTE)
        return replace(rise, values=tuple(map(means.get, minutes)), charted_ms=minutes[-1] - minutes[0] + minutes.step)
    steps = (tracker.history + (recent if rise.is_of_runs else recent.summed()))[-BASELINE_STEPS:]
    charted_ms = tracker.now_ms - steps.period[0] if len(steps) else 0
    return replace(rise, values=tuple(steps.means.tolist()), charted_ms=charted_ms)
