"""Looks for a harmless explanation of a new shortfall, with one list of rules per basis."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import msgspec
import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.shortfalls.comparison import Onset
from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.earlier_days import HistoryReader, Precedent, RateFall, find_precedent
from ingest.insights.findings.shortfalls.expectations import (
    Basis,
    WorkSeries,
    is_confined,
    observed_minutes,
    sent_to,
    tasks_of,
)
from ingest.insights.findings.shortfalls.lost_successes import loss_rules
from ingest.insights.findings.shortfalls.rates import mean_rate
from ingest.insights.findings.shortfalls.shortfall import Shortfall, added_unrouted, is_about
from ingest.insights.findings.shortfalls.thresholds import (
    BURST_MINUTES,
    BUSY_RATE,
    MIN_RATE_CALLS,
    NEAR_MINUTES,
    RATE_MINUTES,
    STOPPED_RATE_MINUTES,
    TRICKLE_SHARE,
)
from ingest.insights.findings.suppression import SuppressionRule
from ingest.querier.types import QueryRejectedError, UnavailableError
from phlareweb.common.time_units import MS_PER_MINUTE

#: Yields the reasons why the uploads of a shortfall may be incomplete.
UploadRules = Callable[[Shortfall], Iterable[SuppressionRule]]

#: Per check, because each takes several queries. The other falls wait for the next one.
_MAX_PRECEDENTS: Final = 5
#: With less than this fraction of its heartbeats, a service has lost some of its profiled programs.
_FEWER_PROGRAMS: Final = 0.75


class PastFall(msgspec.Struct, frozen=True):
    """A fall of a rate that has been compared with earlier days."""

    since_ms: int
    has_stopped: bool
    precedent: Precedent
    rule: str = ""  #: the name of the rule by which it is usual


@dataclass(slots=True)
class PrecedentCache:
    """Compares each fall with earlier days once, and again if it becomes a complete stop."""

    read: HistoryReader
    falls: dict[str, PastFall]  #: by the key of the work
    now_ms: int
    reads_left: int = _MAX_PRECEDENTS

    def get(self, shortfall: Shortfall) -> PastFall | None:
        """Return the comparison, or None if it has to wait for a later check."""
        cached = self.falls.get(shortfall.work.key)
        if cached and _is_near(cached.since_ms, shortfall) and (cached.has_stopped or not shortfall.has_stopped):
            return cached
        if not self.reads_left:
            return None
        self.reads_left -= 1
        minutes = max(1, (self.now_ms - shortfall.since_ms) // MS_PER_MINUTE)
        rate = shortfall.usual_rate
        fall = RateFall(shortfall.work, shortfall.since_ms, minutes, before=rate, after=rate * (1 - shortfall.share))
        try:
            precedent, rule = find_precedent(self.read, fall)
        except QueryRejectedError:  # every evening would be reported otherwise
            precedent, rule = Precedent.USUAL, SuppressionRule.HISTORY_UNREAD
        except UnavailableError:  # a slow bucket must not delay the shortfalls that have better evidence
            self.reads_left = 0
            return None
        compared = PastFall(shortfall.since_ms, shortfall.has_stopped, precedent, rule.name if rule else "")
        self.falls[shortfall.work.key] = compared
        return compared


def _is_near(time_ms: int, shortfall: Shortfall) -> bool:
    return abs(time_ms - shortfall.since_ms) <= NEAR_MINUTES * MS_PER_MINUTE


@dataclass(frozen=True, slots=True)
class ScreeningContext:
    """What one check knows about all services."""

    counts: WorkCounts
    links: Mapping[str, str]  #: the service behind each address
    upload_rules: UploadRules
    precedents: PrecedentCache
    ended_ms: Mapping[str, int]  #: of the last shortfall of each work, and of each service


@dataclass
class Screening:
    """The screening of one new shortfall."""

    context: ScreeningContext
    shortfall: Shortfall
    series: WorkSeries
    onset: Onset
    reported: Sequence[Shortfall]
    precedent: Precedent | None = None  #: set once the rules have consulted earlier days

    def rules(self) -> Iterator[SuppressionRule]:
        """Yield the rules that apply."""
        work = self.shortfall.work
        if self.onset.minutes < BURST_MINUTES:
            yield SuppressionRule.BURST
        if work.is_unknown_task:  # its workers have reported each loss
            return
        if not self._has_faded:
            yield from self._loss_rules
        if not self.series.errors:  # the only evidence is what has not arrived
            yield from self.context.upload_rules(self.shortfall)
        if work.basis is Basis.STATUSES:
            yield from self._status_rules()
        elif work.basis is Basis.SENT:
            yield from self._queue_rules()
        elif work.basis is Basis.RATE:
            yield from self._weak_rate_rules()
            yield from self._other_trouble_rules()
            clients_still_send = self.shortfall.is_undelivered or self._is_unrouted
            if not clients_still_send:
                yield from self._lower_demand_rules()

    def _status_rules(self) -> Iterator[SuppressionRule]:
        shortfall, counts = self.shortfall, self.context.counts
        if shortfall.status == "HTTP 410":
            yield SuppressionRule.GONE
        is_part_of_service = shortfall.work.handler is None and not shortfall.has_stopped
        step = counts.step_at(shortfall.since_ms)
        if is_part_of_service and is_confined(counts, shortfall.work, shortfall.status, step):
            yield SuppressionRule.ERRORS_OF_ONE_ROUTE

    def _queue_rules(self) -> Iterator[SuppressionRule]:
        if self.shortfall.has_busy_workers:
            yield SuppressionRule.WORKERS_BUSY
        if self._runs_its_part():
            yield SuppressionRule.OTHER_CONSUMER
        if not self.shortfall.is_running:  # workers that are stopped every night leave their tasks for the morning
            yield from self._earlier_day_rules()

    def _weak_rate_rules(self) -> Iterator[SuppressionRule]:
        """Yield the rules by which a fall of the rate is too little evidence."""
        shortfall = self.shortfall
        if not shortfall.is_running:
            yield SuppressionRule.NOT_RUNNING
        if self._observed[self.context.counts.step_at(shortfall.last_ms - 1) + 1 :].any():
            yield SuppressionRule.RESUMING
        is_clear = self._is_sudden_stop_of_service or self._is_unrouted
        if self._minutes < (STOPPED_RATE_MINUTES if is_clear else RATE_MINUTES):
            yield SuppressionRule.BURST
        if shortfall.expected < MIN_RATE_CALLS:
            yield SuppressionRule.FEW_MISSING_CALLS
        if shortfall.usual_rate < BUSY_RATE and not self._is_sudden_stop_of_service:
            yield SuppressionRule.QUIET_WORK
        if shortfall.work.handler is not None and not self._is_sudden_stop:
            yield SuppressionRule.HANDLER_NOT_STOPPED

    def _other_trouble_rules(self) -> Iterator[SuppressionRule]:
        """Yield the rules by which a fall of the rate is a part of trouble that has better evidence."""
        shortfall = self.shortfall
        if any(map(self._is_covered_by, self.reported)):
            yield SuppressionRule.ALREADY_REPORTED
        if shortfall.since_ms < self.context.ended_ms.get(shortfall.work.service, 0) and not shortfall.has_stopped:
            yield SuppressionRule.AFTERMATH
        if shortfall.work.is_of_tasks and shortfall.has_busy_workers:
            yield SuppressionRule.WORKERS_BUSY

    def _lower_demand_rules(self) -> Iterator[SuppressionRule]:
        """Yield the rules by which the clients may simply have left."""
        work, counts, step = self.shortfall.work, self.context.counts, self.onset.step
        if self._have_senders_ended():
            yield SuppressionRule.SENDERS_ENDED
        if not self._is_sudden_stop_of_service:
            if counts.was_deployed(counts.services[work.service], step):
                yield SuppressionRule.DEPLOYED
            heartbeats = counts.heartbeats(work.service)
            if np.median(heartbeats[step:]) < _FEWER_PROGRAMS * np.median(heartbeats[self._just_before]):
                yield SuppressionRule.FEWER_PROGRAMS
        yield from self._earlier_day_rules()
        needs_precedent = self._minutes < RATE_MINUTES or work.handler is not None or self._has_faded
        if needs_precedent and self.precedent is Precedent.UNKNOWN:
            yield SuppressionRule.FIRST_DAY

    def _earlier_day_rules(self) -> Iterator[SuppressionRule]:
        fall = self.context.precedents.get(self.shortfall)
        if fall is None:
            yield SuppressionRule.HISTORY_UNREAD
            return
        self.precedent = fall.precedent
        if fall.precedent is Precedent.USUAL:  # another version may have stored it, with other rules
            yield SuppressionRule.__members__.get(fall.rule, SuppressionRule.RECURRING)

    def _is_covered_by(self, other: Shortfall) -> bool:
        work = self.shortfall.work
        has_same_calls = other.work.service == work.service and other.work.is_of_tasks == work.is_of_tasks
        if not has_same_calls or other.work.server is not None or not _is_near(other.since_ms, self.shortfall):
            return False
        if other.work.basis is Basis.RATE:  # a route that stops explains only why the service has fewer calls
            return work.handler is None and not self._is_sudden_stop
        return True

    def _runs_its_part(self) -> bool:
        """Return whether only other consumers have lost tasks. Two regions may use one queue name on two brokers."""
        work, counts = self.shortfall.work, self.context.counts
        own = tasks_of(counts, work, counts.services[work.service].consumed)
        others = self.series.succeeded - own
        if not others.any():
            return False

        def lost_share(ran: F64) -> float:
            before = mean_rate(ran, self._observed, self.onset.baseline)
            return 1 - mean_rate(ran, self._observed, slice(self.onset.step + 1, None)) / before if before else 0.0

        return lost_share(own) < lost_share(others) / 2

    def _have_senders_ended(self) -> bool:
        """Return whether most of the missing calls came from programs that no longer run, such as a batch.

        For a partial fall, it suffices that profiled programs send less, because their own rates are judged.
        """
        shortfall, counts = self.shortfall, self.context.counts
        senders = sent_to(counts, shortfall.work, self.context.links)
        if shortfall.has_stopped:
            senders = {name: row for name, row in senders.items() if not counts.is_running(name)}
        their_rate = counts.total(senders.values())[self._just_before].mean()
        return bool(their_rate >= shortfall.usual_rate * shortfall.share / 2)

    @cached_property
    def _observed(self) -> F64:
        return observed_minutes(self.context.counts, self.shortfall.work)

    @cached_property
    def _loss_rules(self) -> list[SuppressionRule]:
        return list(loss_rules(self.shortfall.work.basis, self.series, self._observed, self.onset))

    @property
    def _minutes(self) -> float:
        return float(self._observed[self.onset.step + 1 :].sum())

    @property
    def _just_before(self) -> slice:
        return slice(max(0, self.onset.step - NEAR_MINUTES), self.onset.step)

    @property
    def _has_faded(self) -> bool:
        """Whether a busy rate has reached zero gradually, as in the evening, or when a DNS record expires."""
        has_ended = self.onset.usual_rate >= BUSY_RATE and self.onset.share >= 1 - TRICKLE_SHARE
        return self.shortfall.work.basis is Basis.RATE and has_ended and bool(self._loss_rules)

    @property
    def _is_sudden_stop(self) -> bool:
        return self.shortfall.has_stopped and not self._has_faded

    @property
    def _is_sudden_stop_of_service(self) -> bool:
        return self._is_sudden_stop and self.shortfall.work.handler is None

    @property
    def _is_unrouted(self) -> bool:
        """Given time, the requests of a crawler add up to any number, so the first minutes must fit too."""
        shortfall, counts = self.shortfall, self.context.counts
        if not shortfall.is_unrouted or self._minutes <= RATE_MINUTES:
            return shortfall.is_unrouted
        step = counts.step_at(shortfall.since_ms)
        at_first = added_unrouted(counts, shortfall.work, step, step + RATE_MINUTES)
        return is_about(at_first, shortfall.usual_rate * RATE_MINUTES)
