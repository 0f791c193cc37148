"""What the web processes report about their queries, and the overload that health derives from these reports."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final
from uuid import UUID

#: A query that has been queued for this long shows an overload. An ordinary dashboard waits for much less.
OVERLOAD_WAIT_SECONDS: Final = 10.0
#: A rejected query shows an overload for this long.
REJECTION_MEMORY_SECONDS: Final = 30.0


@dataclass(frozen=True, slots=True)
class ListedQuery:
    """A query that was running or queued at the time of a report."""

    id: UUID
    tenant: str
    route: str
    address: str
    user_agent: str
    query: str
    is_queued: bool
    age_seconds: float  #: since its arrival, including its time in the queue


@dataclass(frozen=True, slots=True)
class QueueLoad:
    """The queries of one tenant."""

    tenant: str
    running: int = 0
    queued: int = 0
    longest_wait_seconds: float = 0.0  #: of those that are queued
    has_rejections: bool = False  #: within ``REJECTION_MEMORY_SECONDS``

    @property
    def is_overloaded(self) -> bool:
        return self.has_rejections or self.longest_wait_seconds >= OVERLOAD_WAIT_SECONDS


@dataclass(frozen=True, slots=True)
class QueryLoad:
    """The queries of one web process, or of all."""

    queues: tuple[QueueLoad, ...] = ()  #: the longest first
    queries: tuple[ListedQuery, ...] = ()  #: the running ones first, and among them the oldest


def sum_loads(loads: Iterable[QueryLoad]) -> QueryLoad:
    """Return the load of several processes together, in the order that :class:`QueryLoad` states."""
    queues: dict[str, QueueLoad] = {}
    queries: list[ListedQuery] = []
    for load in loads:
        queries += load.queries
        for queue in load.queues:
            total = queues.get(queue.tenant, QueueLoad(queue.tenant))
            queues[queue.tenant] = QueueLoad(
                queue.tenant,
                total.running + queue.running,
                total.queued + queue.queued,
                max(total.longest_wait_seconds, queue.longest_wait_seconds),
                total.has_rejections or queue.has_rejections,
            )
    return QueryLoad(
        tuple(sorted(queues.values(), key=lambda queue: (-queue.queued, -queue.running, queue.tenant))),
        tuple(sorted(queries, key=lambda query: (query.is_queued, -query.age_seconds))),
    )
