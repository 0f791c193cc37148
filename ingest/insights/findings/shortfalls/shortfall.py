"""A shortfall and its figures."""

from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from ingest.insights.findings.shortfalls.comparison import has_recovered, main_error
from ingest.insights.findings.shortfalls.counts import WorkCounts
from ingest.insights.findings.shortfalls.expectations import (
    Basis,
    Work,
    affected_callers,
    observed_minutes,
    sent_to,
    series_of,
    server_callers,
)
from ingest.insights.findings.shortfalls.thresholds import (
    BUSY_RATE,
    BUSY_UTILIZATION,
    IDLE_UTILIZATION,
    MIN_MISSING,
    NEAR_MINUTES,
    STOPPED_SHARE,
    UNOBSERVED_MS,
)
from ingest.profiles.calls import LABEL_TASK, Handler
from ingest.profiles.outcomes import is_ambiguous, serves_other_callers
from phlareweb.common.time_units import MS_PER_MINUTE

_MAX_NAMED_CALLERS: Final = 3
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
    revoked: int = 0  #: tasks that had expired or were revoked
    callers: tuple[str, ...] = ()  #: the titles of the handlers that got most of a server's errors
    unnamed_callers: int = 0
    serves_others: bool = False  #: the server works for other routes or tasks, so it is not to blame
    is_running: bool = True
    utilization: float | None = None  #: of the service's task workers

    @property
    def share(self) -> float:
        """The part of the expected work that is missing."""
        return 1 - self.succeeded / max(1, self.expected)

    @property
    def has_stopped(self) -> bool:
        """Whether nearly all of it is missing."""
        return self.share >= STOPPED_SHARE

    @property
    def has_busy_workers(self) -> bool:
        """Whether the service's task workers spend most of their time in tasks."""
        return self.utilization is not None and self.utilization >= BUSY_UTILIZATION

    @property
    def is_severe(self) -> bool:
        """Whether busy work has stopped in a way that is hardly ever intended.

        A server's errors alone are not severe, because its callers may have a fallback. Their failures are.
        """
        if not self.has_stopped or self.usual_rate < BUSY_RATE:
            return False
        if self.work.is_unknown_task:  # unlike tasks that wait, these are lost for good
            return True
        if self.work.basis is Basis.SENT:
            return self.is_idle and self.work.handler is None and self.work.former_queue == ""
        return self.work.basis is Basis.STATUSES and self.status in _SEVERE_STATUSES

    @property
    def is_undelivered(self) -> bool:
        """Whether profiled services have sent most of the calls that are missing from a rate."""
        due = sum(self.senders.values()) - self.revoked
        return self.work.handler is None and 2 * due >= self.expected + self.succeeded

    @property
    def is_unrouted(self) -> bool:
        """Whether the requests that a route has lost now match no route."""
        return self.has_stopped and is_about(self.unrouted, self.expected)

    @property
    def is_idle(self) -> bool:
        """Whether the service's task workers run, and have little to do."""
        return self.is_running and self.utilization is not None and self.utilization < IDLE_UTILIZATION


def is_about(requests: float, expected: float) -> bool:
    """Return whether a number of requests could be those that were expected elsewhere."""
    return 0.7 * expected <= requests <= 1.5 * expected


def with_latest_figures(shortfall: Shortfall, counts: WorkCounts, links: Mapping[str, str]) -> Shortfall:
    """Return a shortfall with the latest figures, or unchanged if the counts say nothing about it."""
    work = shortfall.work
    series, step = series_of(counts, work), counts.step_at(shortfall.since_ms)
    expected = series.expected
    if expected is None:
        expected = shortfall.usual_rate * observed_minutes(counts, work)
    # The figures leave out the minutes since a recovery that is not certain yet.
    excess = ((1 - shortfall.usual_share) * (1 - MIN_MISSING.added) * expected - series.succeeded)[step:].cumsum()
    if not len(excess) or excess.max() <= 0:
        return shortfall
    last = step + int(excess.argmax()) + 1
    tasks_keep_waiting = work.basis is Basis.SENT and not work.is_unknown_task
    if tasks_keep_waiting and not series.succeeded[last:].any():
        last = len(expected)
    senders = {} if work.server else sent_to(counts, work, links)
    status = main_error(series, max(step, last - NEAR_MINUTES)) or shortfall.status
    callers = affected_callers(counts, work, status, slice(step, last))
    revoked = counts.total(
        row
        for (_, task), row in counts.services[work.service].revoked.items()
        if work.includes(Handler(LABEL_TASK, task))
    )
    serves_others = False
    if work.server is not None and is_ambiguous(status):
        error_share = 1 - float(series.succeeded[step:last].sum() / expected[step:last].sum())
        others = server_callers(counts, work.service, work.server, slice(max(step + 1, last - NEAR_MINUTES), last))
        serves_others = serves_other_callers(others, error_share)
    return replace(
        shortfall,
        last_ms=min(counts.start_ms + last * MS_PER_MINUTE, counts.end_ms),
        counted_ms=counts.start_ms + step * MS_PER_MINUTE,
        expected=round(expected[step:last].sum()),
        succeeded=round(series.succeeded[step:last].sum()),
        status=status,
        unrouted=added_unrouted(counts, work, step, last),
        senders={name: round(row[step:last].sum()) for name, row in senders.items()},
        callers=tuple(handler.title for handler in callers[:_MAX_NAMED_CALLERS]),
        unnamed_callers=len(callers[_MAX_NAMED_CALLERS:]),
        revoked=round(revoked[step:last].sum()),
        serves_others=serves_others,
        is_running=counts.is_running(work.service),
        utilization=counts.utilization(work.service),
    )


def added_unrouted(counts: WorkCounts, work: Work, start: int, end: int) -> int:
    """Return how many more requests than before matched no route between two steps, or 0 if that is unknown."""
    if work.is_of_tasks or start < NEAR_MINUTES:
        return 0
    unrouted = counts.total(row for handler, row in counts.services[work.service].calls.items() if handler.is_mixture)
    usual_rate = unrouted[start - NEAR_MINUTES : start].mean()
    return max(0, round(float(unrouted[start:end].sum() - usual_rate * (end - start))))


def succeeds_again(counts: WorkCounts, shortfall: Shortfall) -> bool:
    """Return whether the work has been seen to succeed again."""
    work, since = shortfall.work, slice(counts.step_at(shortfall.since_ms) + 1, None)
    series, rate = series_of(counts, work), shortfall.usual_rate
    if series.expected is not None:
        needed_calls = 3 if shortfall.has_stopped and rate < 1 else 20
        return has_recovered(series.succeeded[since], series.expected[since], shortfall.usual_share, needed_calls)
    may_be_night = shortfall.has_stopped and counts.end_ms - shortfall.since_ms > UNOBSERVED_MS
    tolerated_share = 0.8 if may_be_night else 0.1
    expected = rate * observed_minutes(counts, work)[since]
    return has_recovered(series.succeeded[since], expected, tolerated_share, int(max(20, 5 * rate)))
