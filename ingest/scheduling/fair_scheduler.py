"""Decides which queued work starts next, so that no tenant or client can make the others wait for long.

A lone client may use all regular slots. When a slot becomes free, it goes to the tenant with the least running work,
and within that tenant to the client with the least. Ties take turns.

Work is never preempted, so there are also reserved slots: a tenant that has nothing running starts at once, however
long the others' work takes. So does a client that has nothing running, but only when it is its tenant's turn.
Otherwise a tenant with many clients could keep the reserve busy, and no regular slot would become free for the others.

Fairness needs reserved threads, not only turns, because a running query cannot be preempted. A fixed number of threads
per tenant would keep a lone tenant from using the server.
"""

import sys
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum


@dataclass(frozen=True, slots=True)
class Capacity:
    """How much work may run, and how much may wait."""

    slots: int
    client_reserve: int  #: further slots for a client that has nothing running
    tenant_reserve: int  #: further slots, beyond those, for a tenant that has nothing running
    max_queued_per_tenant: int = sys.maxsize
    max_queued: int = sys.maxsize

    @property
    def max_running(self) -> int:
        return self.slots + self.client_reserve + self.tenant_reserve

    def has_slot(self, running: int, *, is_tenant_idle: bool, is_client_idle: bool = False) -> bool:
        """Return whether more work may start while ``running`` slots are taken. Idle means that nothing is running."""
        if is_tenant_idle:
            return running < self.max_running
        return running < self.slots + (self.client_reserve if is_client_idle else 0)


class TicketState(StrEnum):
    NEW = "new"
    QUEUED = "queued"
    RUNNING = "running"
    REJECTED = "rejected"  #: its queue was full
    WITHDRAWN = "withdrawn"  #: it left the queue without running
    FINISHED = "finished"


@dataclass(eq=False, slots=True)
class Ticket:
    """One piece of work."""

    tenant: str
    client: str
    #: Called once, when the ticket starts, is rejected or is withdrawn. It may run on any thread, and must not block.
    notify: Callable[[Ticket], None]
    state: TicketState = TicketState.NEW


@dataclass(slots=True)
class _TenantQueue:
    """A tenant's queued tickets. The clients are in the order of their turns, and none has an empty queue."""

    by_client: dict[str, deque[Ticket]] = field(default_factory=dict)
    length: int = 0


class FairScheduler:
    """Starts tickets within a :class:`Capacity`. Thread-safe, and has no thread of its own."""

    def __init__(self, capacity: Capacity) -> None:
        self.capacity = capacity
        self._lock = threading.Lock()
        self._queues: dict[str, _TenantQueue] = {}  #: in the order of their turns; none is empty
        self._queued = 0
        self._running = 0
        # Every push changes these, and a Counter takes several times as long for that.
        self._running_by_tenant: dict[str, int] = {}
        self._running_by_client: dict[tuple[str, str], int] = {}

    def submit(self, ticket: Ticket) -> None:
        """Start the ticket, or queue it.

        If a queue is then too long, the newest ticket of its client with the most queued tickets is rejected. That is
        not this ticket if another client has filled the queue.
        """
        with self._lock:
            if not self._queued and self._running < self.capacity.slots:
                changed = [self._start(ticket)]
            else:
                self._enqueue(ticket)
                changed = [*self._start_queued(), *self._reject_excess(ticket.tenant)]
        _notify(changed)

    def withdraw(self, ticket: Ticket) -> None:
        """Remove a ticket from its queue. Does nothing unless it is queued."""
        with self._lock:
            if ticket.state is not TicketState.QUEUED:
                return
            self._dequeue(ticket)
            ticket.state = TicketState.WITHDRAWN
            changed = [ticket, *self._start_queued()]
        _notify(changed)

    def finish(self, ticket: Ticket) -> None:
        """Free the slot of a running ticket. Does nothing for any other ticket."""
        with self._lock:
            if ticket.state is not TicketState.RUNNING:
                return
            ticket.state = TicketState.FINISHED
            self._running -= 1
            _decrement(self._running_by_tenant, ticket.tenant)
            _decrement(self._running_by_client, (ticket.tenant, ticket.client))
            started = self._start_queued()
        _notify(started)

    def _start_queued(self) -> list[Ticket]:
        started = []
        while self._queued and self._has_slot_for(ticket := self._next_in_turn()):
            self._dequeue(ticket)
            self._end_turn(ticket)
            started.append(self._start(ticket))
        return started

    def _next_in_turn(self) -> Ticket:
        tenant = min(self._queues, key=lambda name: self._running_by_tenant.get(name, 0))
        by_client = self._queues[tenant].by_client
        client = min(by_client, key=lambda name: self._running_by_client.get((tenant, name), 0))
        return by_client[client][0]

    def _has_slot_for(self, ticket: Ticket) -> bool:
        return self.capacity.has_slot(
            self._running,
            is_tenant_idle=ticket.tenant not in self._running_by_tenant,
            is_client_idle=(ticket.tenant, ticket.client) not in self._running_by_client,
        )

    def _start(self, ticket: Ticket) -> Ticket:
        ticket.state = TicketState.RUNNING
        self._running += 1
        tenant, client = ticket.tenant, (ticket.tenant, ticket.client)
        self._running_by_tenant[tenant] = self._running_by_tenant.get(tenant, 0) + 1
        self._running_by_client[client] = self._running_by_client.get(client, 0) + 1
        return ticket

    def _end_turn(self, ticket: Ticket) -> None:
        """Move the ticket's tenant and client behind the others that wait."""
        if (queue := self._queues.pop(ticket.tenant, None)) is None:
            return
        self._queues[ticket.tenant] = queue
        if ticket.client in queue.by_client:
            queue.by_client[ticket.client] = queue.by_client.pop(ticket.client)

    def _reject_excess(self, tenant: str) -> list[Ticket]:
        queue = self._queues.get(tenant)
        if queue is None or queue.length <= self.capacity.max_queued_per_tenant:
            if self._queued <= self.capacity.max_queued:
                return []
            queue = max(reversed(self._queues.values()), key=lambda other: other.length)
        newest = max(reversed(queue.by_client.values()), key=len)[-1]
        self._dequeue(newest)
        newest.state = TicketState.REJECTED
        return [newest]

    def _enqueue(self, ticket: Ticket) -> None:
        queue = self._queues.setdefault(ticket.tenant, _TenantQueue())
        queue.by_client.setdefault(ticket.client, deque()).append(ticket)
        queue.length += 1
        ticket.state = TicketState.QUEUED
        self._queued += 1

    def _dequeue(self, ticket: Ticket) -> None:
        queue = self._queues[ticket.tenant]
        queue.by_client[ticket.client].remove(ticket)
        if not queue.by_client[ticket.client]:
            del queue.by_client[ticket.client]
        queue.length -= 1
        if not queue.length:
            del self._queues[ticket.tenant]
        self._queued -= 1


def _decrement[Key](counts: dict[Key, int], key: Key) -> None:
    """Subtract one, and delete a count of zero, because there is no bound on the tenants and clients over time."""
    counts[key] -= 1
    if not counts[key]:
        del counts[key]


def _notify(tickets: list[Ticket]) -> None:
    for ticket in tickets:
        ticket.notify(ticket)
