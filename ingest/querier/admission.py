"""Admits the read requests of a web process, whatever their protocol, and tracks them while they wait and run.

Pushes never pass through here, and have threads of their own. This module calls every admitted request a *query*, also
if it only loads a page or changes a setting.

Mimir's query-scheduler is fair across all queriers, but would be one more process to run. A load balancer already
spreads a tenant's queries evenly.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final
from uuid import UUID

from ingest.profiles.reasons import Reason, Rejection
from ingest.scheduling.account import QueryAccount
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.fair_scheduler import Capacity, FairScheduler, Ticket, TicketState
from ingest.scheduling.memory_pool import MemoryPool

CANCELLED_MESSAGE: Final = "An administrator cancelled the query."
#: The longest query text in a listing or a log line.
MAX_TEXT_CHARS: Final = 1_000

_CLIENT_RESERVE: Final = 4
_TENANT_RESERVE: Final = 8
#: All queues together hold at most this many times the length of one.
_FULL_QUEUES: Final = 8


def query_capacity(threads: int, queue_length: int) -> Capacity:
    """Return the capacity of a web process for these settings."""
    return Capacity(threads, _CLIENT_RESERVE, _TENANT_RESERVE, queue_length, _FULL_QUEUES * queue_length)


class QueryOutcome(StrEnum):
    """How a query has ended."""

    COMPLETED = "completed"  #: it ran to its end, and has a result or an error
    REJECTED = "rejected"  #: its queue was full
    ABANDONED = "abandoned"  #: its client left
    CANCELLED = "cancelled"  #: an administrator cancelled it


@dataclass(frozen=True, slots=True)
class QueryOrigin:
    """Where a query comes from. It contains no credentials."""

    tenant: str  #: or one of the queues that belong to no tenant
    route: str  #: a URL pattern, not the path
    address: str
    user_agent: str

    @property
    def client(self) -> str:
        """A short name for the requests that take turns as one: those of one program to one route."""
        return f"{hash((self.route, self.address, self.user_agent)) & 0xFFFFFFFF:x}"


@dataclass(eq=False, slots=True)
class Query:
    """One request, from its arrival until its response."""

    origin: QueryOrigin
    account: QueryAccount
    arrived_seconds: float
    #: The ticket of its latest admission. A request with a large body is admitted before and after receiving the body.
    ticket: Ticket | None = None
    submitted_seconds: float = 0.0
    queue_seconds: float = 0.0  #: the completed waits in the queue
    outcome: QueryOutcome = QueryOutcome.COMPLETED  #: until something stops it
    id: UUID | None = None  #: assigned when it is first listed

    @property
    def is_queued(self) -> bool:
        return self.ticket is not None and self.ticket.state is TicketState.QUEUED

    @property
    def may_run(self) -> bool:
        return self.ticket is not None and self.ticket.state is TicketState.RUNNING

    def is_wanted(self) -> bool:
        return self.outcome is QueryOutcome.COMPLETED

    @property
    def text(self) -> str:
        """The PromQL expression, or the first selector that it has read. Empty until the query has begun to read."""
        return "" if self.account.describe is None else self.account.describe()[:MAX_TEXT_CHARS]


class QueryAdmission:
    """The queries of one process. Thread-safe.

    A transport calls :meth:`open`, :meth:`submit`, :meth:`run` if the query may run, and in any case :meth:`close`.
    """

    def __init__(
        self,
        capacity: Capacity,
        memory: MemoryPool,
        observe: Callable[[Query, float], None],
        clock_seconds: Callable[[], float],
    ) -> None:
        """``observe`` is called with each query that has ended, and the seconds since its arrival."""
        self.capacity = capacity
        self.clock_seconds = clock_seconds
        self._scheduler = FairScheduler(capacity)
        self._memory = memory
        self._observe = observe
        self._lock = threading.Lock()
        self._queries: set[Query] = set()
        self._last_rejection_seconds: dict[str, float] = {}  #: by tenant

    def open(self, origin: QueryOrigin) -> Query:
        """Begin to track a request."""
        query = Query(origin, QueryAccount(origin.client, self._memory), self.clock_seconds())
        with self._lock:
            self._queries.add(query)
        return query

    def submit(self, query: Query, resume: Callable[[], None]) -> None:
        """Queue a query. ``resume`` is called once it may run or never will, on any thread, and must not block."""

        def leave_queue(ticket: Ticket) -> None:
            query.queue_seconds += self.clock_seconds() - query.submitted_seconds
            if ticket.state is TicketState.REJECTED:
                query.outcome = QueryOutcome.REJECTED
            resume()

        query.submitted_seconds = self.clock_seconds()
        query.ticket = ticket = Ticket(query.origin.tenant, query.account.client, leave_queue)
        self._scheduler.submit(ticket)
        if not query.is_wanted():  # it was stopped before it was in the queue
            self._scheduler.withdraw(ticket)

    def run[T](self, query: Query, work: Callable[[], T]) -> T:
        """Call ``work`` on the query's account, and then free its slot. Its reads end early if the query is stopped."""
        assert query.ticket is not None
        try:
            with query.account, reading_while(query.is_wanted):
                return work()
        finally:
            self._scheduler.finish(query.ticket)

    def stop(self, query: Query, outcome: QueryOutcome) -> None:
        """Drop a query from its queue, or make it end at its next check. Only the first call counts."""
        if query.is_wanted():
            query.outcome = outcome
        if (ticket := query.ticket) is not None:
            self._scheduler.withdraw(ticket)

    def close(self, query: Query) -> None:
        """End the tracking of a query that is neither queued nor running, and report it."""
        query.ticket = None  # its callback refers to the query, and that cycle would keep the request alive
        with self._lock:
            self._queries.remove(query)
            if query.outcome is QueryOutcome.REJECTED:
                self._last_rejection_seconds[query.origin.tenant] = self.clock_seconds()
        self._observe(query, self.clock_seconds() - query.arrived_seconds)

    def queries(self) -> list[Query]:
        """Return the queries that are open now."""
        with self._lock:
            return list(self._queries)

    def rejected_tenants(self, seconds: float) -> list[str]:
        """Return the tenants that had a rejection in the last ``seconds``, and forget the others."""
        since_seconds = self.clock_seconds() - seconds
        with self._lock:
            self._last_rejection_seconds = {
                tenant: at_seconds
                for tenant, at_seconds in self._last_rejection_seconds.items()
                if at_seconds >= since_seconds
            }
            return list(self._last_rejection_seconds)

    def rejection(self) -> Rejection:
        """Return the rejection of a query whose queue was full."""
        message = (
            f"Too many queries are waiting: a queue holds {self.capacity.max_queued_per_tenant} "
            "(PHLARE_QUERY_QUEUE_LENGTH). Send fewer queries at once, and try again."
        )
        return Rejection(Reason.RATE_LIMITED, message)
