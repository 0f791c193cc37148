"""Finds the shortfalls of all services, and follows each one until its work succeeds again or is no longer observed."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Final

import msgspec
import numpy as np
from msgspec.structs import replace

from ingest.insights.calls.totals import F64
from ingest.insights.findings.shortfalls.comparison import Onset, find_onset, has_recovered, main_error
from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.earlier_days import HistoryReader, Precedent, find_precedent
from ingest.insights.findings.shortfalls.expectations import (
    Basis,
    Work,
    affected_callers,
    is_confined,
    list_work,
    sent_to,
    series_of,
)
from ingest.insights.findings.shortfalls.thresholds import (
    BASELINE_MINUTES,
    BUSY_RATE,
    BUSY_UTILIZATION,
    IDLE_UTILIZATION,
    MAX_LOWER_RATE_MS,
    MAX_SHORTFALL_MS,
    MIN_MISSING,
    MIN_RATE_CALLS,
    NEAR_MINUTES,
    RATE_MINUTES,
    STOPPED_RATE_MINUTES,
    STOPPED_SHARE,
    TRICKLE_SHARE,
    UNOBSERVED_MS,
)
from ingest.insights.findings.thresholds import MIN_BAD_CALLS
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.time_units import MS_PER_MINUTE

#: With more handlers in one shortfall, that of the whole service stands for them. Also limits the named callers.
_MAX_HANDLERS: Final = 3
#: Per check, because each takes several queries. The other falls wait for the next one.
_MAX_PRECEDENTS: Final = 5
#: A route that was retired or moved responds with others, such as 404, 405 or 301.
_SEVERE_STATUSES: Final = (
    *(f"HTTP {status}" for status in (400, 401, 403, 422, 429)),
    "gRPC PERMISSION_DENIED",
    "gRPC UNAUTHENTICATED",
)


class Shortfall(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """Work that has stopped succeeding, wholly or in part. Times are Unix milliseconds."""

    work: Work
    since_ms: int
    last_ms: int  #: when it was last observed
    usual_rate: float = 0.0  #: successes per minute
    usual_share: float = 0.0  #: the part that was missing before
    release: str = ""  #: with which it began
    is_unusual: bool = False  #: the work went on at this time on earlier days
    #: The start of the following counts. It is after ``since_ms`` once the shortfall is older than the check's window.
    counted_ms: int = 0
    expected: int = 0
    succeeded: int = 0
    status: str = ""  #: of most errors lately
    unrouted: int = 0  #: additional requests that matched no route
    senders: dict[str, int] = {}  #: what each profiled caller or producer has sent
    callers: tuple[str, ...] = ()  #: the titles of the handlers that got most of a server's errors
    unnamed_callers: int = 0
    is_running: bool = True
    utilization: float | None = None  #: of the service's task workers

    @property
    def share(self) -> float:
        """The part of the expected work that is missing."""
        return 1 - self.succeeded / max(1, self.expected)

    @property
    def is_severe(self) -> bool:
        """Whether busy work has stopped in a way that is hardly ever intended.

        A server's errors alone are not severe, because its callers may have a fallback. Their failures are.
        """
        if self.share < STOPPED_SHARE or self.usual_rate < BUSY_RATE:
            return False
        if self.work.basis is Basis.SENT:
            return self.is_idle and self.work.handler is None and self.work.former_queue == ""
        return self.work.basis is Basis.STATUSES and self.status in _SEVERE_STATUSES

    @property
    def is_undelivered(self) -> bool:
        """Whether profiled services have sent most of the calls that are missing from a rate."""
        return self.work.handler is None and 2 * sum(self.senders.values()) >= self.expected + self.succeeded

    @property
    def is_unrouted(self) -> bool:
        """Whether the requests that a route has lost now match no route."""
        return self.share >= STOPPED_SHARE and 0.7 * self.expected <= self.unrouted <= 1.5 * self.expected

    @property
    def is_idle(self) -> bool:
        """Whether the service's task workers run, and have little to do."""
        return self.is_running and self.utilization is not None and self.utilization < IDLE_UTILIZATION


class PastFall(msgspec.Struct, frozen=True):
    """A fall of a rate that has been compared with earlier days."""

    since_ms: int
    has_stopped: bool
    precedent: Precedent


class ShortfallState(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one check passes to the next. The keys are those of the work."""

    shortfalls: tuple[Shortfall, ...] = ()
    falls: dict[str, PastFall] = {}
    #: When the last shortfall of a work, and of a service, ended. Only what happens later can begin another one.
    ended_ms: dict[str, int] = {}


def track_shortfalls(
    last: ShortfallState,
    counts: WorkCounts,
    history: HistoryReader,
    links: Mapping[str, str],
    may_be_delayed: Callable[[str], bool],
) -> ShortfallState:
    """Return the next state. ``counts`` has steps of a minute, and ``links`` the service behind each address."""
    falls = {key: fall for key, fall in last.falls.items() if fall.since_ms >= counts.start_ms}
    ended_ms = {key: time_ms for key, time_ms in last.ended_ms.items() if time_ms >= counts.start_ms}
    tracker, shortfalls = _Tracker(counts, history, links, may_be_delayed, falls, ended_ms), []
    for known in last.shortfalls:
        if succeeds_again(counts, known) or _has_expired(shortfall := tracker.updated(known), counts.end_ms):
            ended_ms[known.work.key] = ended_ms[known.work.service] = counts.end_ms
        else:
            shortfalls.append(shortfall)
    for service in sorted(counts.services):
        for _, family in groupby(list_work(counts, service), lambda work: work.family):
            shortfalls += tracker.find([work for work in family if not _is_covered(work, shortfalls)], shortfalls)
    return ShortfallState(tuple(shortfalls), falls, ended_ms)


def succeeds_again(counts: WorkCounts, shortfall: Shortfall) -> bool:
    """Return whether the work has been seen to succeed again."""
    work, since = shortfall.work, slice(counts.step_at(shortfall.since_ms) + 1, None)
    series, rate = series_of(counts, work), shortfall.usual_rate
    if series.expected is not None:
        calls = 3 if shortfall.share >= STOPPED_SHARE and rate < 1 else 20
        return has_recovered(series.succeeded[since], series.expected[since], shortfall.usual_share, calls)
    # After hours without requests, it may be night.
    is_old = counts.end_ms - shortfall.since_ms > UNOBSERVED_MS and shortfall.share >= STOPPED_SHARE
    expected = rate * _observed(counts, work)[since]
    return has_recovered(series.succeeded[since], expected, 0.8 if is_old else 0.1, int(max(20, 5 * rate)))


def _observed(counts: WorkCounts, work: Work) -> F64:
    """A minute without a heartbeat says nothing about a rate."""
    lengths = counts.lengths
    return lengths * (counts.heartbeats(work.service) > 0) if work.basis is Basis.RATE else lengths


def _has_expired(shortfall: Shortfall, now_ms: int) -> bool:
    is_lower_rate = shortfall.work.basis is Basis.RATE and shortfall.share < STOPPED_SHARE
    # Rare work is observed rarely.
    unobserved_ms = max(UNOBSERVED_MS, MIN_BAD_CALLS * MS_PER_MINUTE / shortfall.usual_rate)
    longest_ms = MAX_LOWER_RATE_MS if is_lower_rate else MAX_SHORTFALL_MS
    is_usual = now_ms - shortfall.since_ms > longest_ms and not shortfall.is_severe
    return is_usual or now_ms - shortfall.last_ms > unobserved_ms


def _is_covered(work: Work, shortfalls: Sequence[Shortfall]) -> bool:
    """Return whether a known shortfall includes a work."""
    return any(known.work.family == work.family and known.work.handler in (None, work.handler) for known in shortfalls)


@dataclass(slots=True)
class _Tracker:
    counts: WorkCounts
    history: HistoryReader
    links: Mapping[str, str]
    may_be_delayed: Callable[[str], bool]
    falls: dict[str, PastFall]
    ended_ms: Mapping[str, int]
    precedents_left: int = _MAX_PRECEDENTS

    def find(self, family: Sequence[Work], known: Sequence[Shortfall]) -> list[Shortfall]:
        """Return the new shortfalls of one family: that of all handlers, or else those of single ones."""
        found = [shortfall for work in family for shortfall in self._find(work, known)]
        if not found or (whole := found[0]).work.handler is not None:
            return found
        parts = [other for other in (*known, *found[1:]) if other.work.family == whole.work.family]
        if whole.work.basis is not Basis.STATUSES and whole.share >= STOPPED_SHARE:
            return [whole]
        is_explained = sum(part.usual_rate * part.share for part in parts) >= 0.7 * whole.usual_rate * whole.share
        return found[1:] if is_explained and len(found) - 1 <= _MAX_HANDLERS else [whole]

    def _find(self, work: Work, known: Sequence[Shortfall]) -> Iterator[Shortfall]:
        counts, series = self.counts, series_of(self.counts, work)
        if (onset := find_onset(series, _observed(self.counts, work), work.server is not None)) is None:
            return
        # "No success since 13:17" must be true, although the trouble began during the minute before.
        step = onset.step + bool(series.succeeded[onset.step] and not series.succeeded[onset.step + 1 :].any())
        since_ms = counts.start_ms + step * MS_PER_MINUTE
        shortfall = Shortfall(
            work=work, since_ms=since_ms, last_ms=since_ms, usual_rate=onset.usual_rate, usual_share=onset.usual_share
        )
        shortfall = self.updated(replace(shortfall, release=counts.release_at(work.service, step)))
        if shortfall.last_ms < self.ended_ms.get(work.key, 0) + 2 * MS_PER_MINUTE or _has_expired(
            shortfall, counts.end_ms
        ):
            return
        if not shortfall.expected or succeeds_again(counts, shortfall):
            return
        if not (series.errors or shortfall.is_running) and self.may_be_delayed(work.service):
            return
        if work.basis is Basis.RATE:
            if precedent := self._judge_rate(shortfall, onset, known):
                yield replace(shortfall, is_unusual=precedent is Precedent.UNUSUAL)
        elif work.basis is Basis.SENT:
            # Workers that are stopped every night leave their tasks for the morning.
            if (shortfall.utilization or 0) < BUSY_UTILIZATION and (shortfall.is_running or self._precedent(shortfall)):
                yield shortfall
        elif work.server or not self._is_excused(shortfall, step):
            yield shortfall

    def _is_excused(self, shortfall: Shortfall, step: int) -> bool:
        """Gone says that it is intended. Errors of one route cannot have replaced the successes of the others."""
        is_part_of_all = shortfall.work.handler is None and shortfall.share < STOPPED_SHARE
        return shortfall.status == "HTTP 410" or (
            is_part_of_all and is_confined(self.counts, shortfall.work, shortfall.status, step)
        )

    def _judge_rate(self, shortfall: Shortfall, onset: Onset, known: Sequence[Shortfall]) -> Precedent | None:
        """Return the precedent of a fall on earlier days, or None if it has a harmless or a better explanation."""
        work = shortfall.work
        minutes, has_stopped = _observed(self.counts, work)[onset.step + 1 :].sum(), shortfall.share >= STOPPED_SHARE
        is_whole = has_stopped and work.handler is None and not onset.has_faded
        is_resuming = _observed(self.counts, work)[self.counts.step_at(shortfall.last_ms - 1) + 1 :].any()
        # Given time, the requests of a crawler add up to any number.
        is_unrouted = shortfall.is_unrouted and minutes <= RATE_MINUTES
        is_certain = minutes >= (STOPPED_RATE_MINUTES if is_whole or is_unrouted else RATE_MINUTES)
        if is_resuming or not (shortfall.is_running and is_certain) or shortfall.expected < MIN_RATE_CALLS:
            return None
        if any(
            (other.work.service, other.work.is_of_tasks, other.work.server) == (work.service, work.is_of_tasks, None)
            and abs(other.since_ms - shortfall.since_ms) <= NEAR_MINUTES * MS_PER_MINUTE
            and (other.work.basis is not Basis.RATE or not (is_whole or work.handler))
            for other in known
        ):
            return None
        if shortfall.since_ms < self.ended_ms.get(work.service, 0) and not has_stopped:
            return None
        if work.is_of_tasks and (shortfall.utilization or 0) >= BUSY_UTILIZATION:
            return None
        if not is_whole and (
            shortfall.usual_rate < BUSY_RATE or (work.handler and (onset.has_faded or not has_stopped))
        ):
            return None
        if minutes > BASELINE_MINUTES and shortfall.share < 1 - TRICKLE_SHARE:  # the daily cycle, by then
            return None
        if shortfall.is_undelivered or is_unrouted:
            return Precedent.UNKNOWN  # the clients have not left
        if self._have_senders_ended(shortfall, onset.step) or (not is_whole and self._was_changed(work, onset.step)):
            return None
        precedent = self._precedent(shortfall)
        is_early = precedent is Precedent.UNKNOWN and (
            minutes < RATE_MINUTES or work.handler is not None or onset.has_faded
        )
        return None if is_early else precedent

    def _have_senders_ended(self, shortfall: Shortfall, step: int) -> bool:
        """Return whether most of the missing calls came from programs that no longer run, such as a batch.

        For a partial fall, it suffices that profiled programs send less, because their own rates are judged.
        """
        senders = sent_to(self.counts, shortfall.work, self.links)
        is_partial = shortfall.share < STOPPED_SHARE
        ended = self.counts.total(
            row for name, row in senders.items() if is_partial or not self.counts.is_running(name)
        )
        return bool(ended[max(0, step - NEAR_MINUTES) : step].mean() >= shortfall.usual_rate * shortfall.share / 2)

    def _was_changed(self, work: Work, step: int) -> bool:
        """Return whether programs started or ended near a step. A deploy retires routes, and can remove a profiler."""
        heartbeats = self.counts.heartbeats(work.service)
        has_fewer = np.median(heartbeats[step:]) < 0.75 * np.median(heartbeats[max(0, step - NEAR_MINUTES) : step])
        return bool(has_fewer) or self.counts.was_deployed(self.counts.services[work.service], step)

    def _precedent(self, shortfall: Shortfall) -> Precedent | None:
        """Return None if the fall is usual, or has not been compared yet."""
        work, has_stopped = shortfall.work, shortfall.share >= STOPPED_SHARE
        fall = self.falls.get(work.key)
        if (
            not fall
            or abs(fall.since_ms - shortfall.since_ms) > NEAR_MINUTES * MS_PER_MINUTE
            or has_stopped > fall.has_stopped
        ):
            if not self.precedents_left:
                return None
            self.precedents_left -= 1
            minutes = max(1, (self.counts.end_ms - shortfall.since_ms) // MS_PER_MINUTE)
            rates = shortfall.usual_rate, shortfall.usual_rate * (1 - shortfall.share)
            try:
                precedent = find_precedent(self.history, work, shortfall.since_ms, minutes, *rates)
            except QueryRejectedError:  # every evening would be reported otherwise
                precedent = Precedent.USUAL
            except UnavailableError:  # a slow bucket must not delay the shortfalls that have better evidence
                self.precedents_left = 0
                return None
            fall = self.falls[work.key] = PastFall(shortfall.since_ms, has_stopped, precedent)
        return None if fall.precedent is Precedent.USUAL else fall.precedent

    def updated(self, shortfall: Shortfall) -> Shortfall:
        """Return a shortfall with the latest figures, or unchanged if the counts say nothing about it."""
        counts, work = self.counts, shortfall.work
        series, step = series_of(counts, work), counts.step_at(shortfall.since_ms)
        expected = shortfall.usual_rate * _observed(self.counts, work) if series.expected is None else series.expected
        # The figures leave out the minutes since a recovery that is not certain yet.
        excess = ((1 - shortfall.usual_share) * (1 - MIN_MISSING.added) * expected - series.succeeded)[step:].cumsum()
        if not len(excess) or excess.max() <= 0:
            return shortfall
        last = step + int(excess.argmax()) + 1
        if work.basis is Basis.SENT and not series.succeeded[last:].any():  # tasks keep waiting
            last = len(expected)
        unrouted = counts.total(
            row for handler, row in counts.services[work.service].calls.items() if handler.is_mixture
        )
        added = unrouted[step:last].sum() - unrouted[max(0, step - NEAR_MINUTES) : step].sum() / NEAR_MINUTES * (
            last - step
        )
        senders = {} if work.server else sent_to(counts, work, self.links)
        status = main_error(series, max(step, last - NEAR_MINUTES)) or shortfall.status
        callers = affected_callers(counts, work, status, slice(step, last))
        return replace(
            shortfall,
            last_ms=min(counts.start_ms + last * MS_PER_MINUTE, counts.end_ms),
            counted_ms=counts.start_ms + step * MS_PER_MINUTE,
            expected=round(expected[step:last].sum()),
            succeeded=round(series.succeeded[step:last].sum()),
            status=status,
            unrouted=max(0, round(added)) if step >= NEAR_MINUTES and not work.is_of_tasks else 0,
            senders={name: round(row[step:last].sum()) for name, row in senders.items()},
            callers=tuple(handler.title for handler in callers[:_MAX_HANDLERS]),
            unnamed_callers=len(callers[_MAX_HANDLERS:]),
            is_running=counts.is_running(work.service),
            utilization=counts.utilization(work.service),
        )
