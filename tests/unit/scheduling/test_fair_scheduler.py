"""No tenant or client can make another wait for long, whatever it submits."""

import random
from collections import Counter

import pytest

from ingest.scheduling.fair_scheduler import Capacity, FairScheduler, Ticket, TicketState

CAPACITY = Capacity(slots=3, client_reserve=2, tenant_reserve=3, max_queued_per_tenant=10, max_queued=24)


class Workload:
    """A scheduler, and the tickets that were submitted to it."""

    def __init__(self, capacity: Capacity = CAPACITY) -> None:
        self.scheduler = FairScheduler(capacity)
        self.tickets: list[Ticket] = []
        self.notified: list[Ticket] = []

    def submit(self, tenant: str, client: str = "", count: int = 1) -> Ticket:
        for _ in range(count):
            self.tickets.append(Ticket(tenant, client, self.notified.append))
            self.scheduler.submit(self.tickets[-1])
        return self.tickets[-1]

    def in_state(self, state: TicketState) -> list[Ticket]:
        return [ticket for ticket in self.tickets if ticket.state is state]

    def finish_oldest(self) -> None:
        self.scheduler.finish(next(ticket for ticket in self.notified if ticket.state is TicketState.RUNNING))


@pytest.mark.parametrize("seed", range(30))
def test_bounds_and_fairness_hold_after_every_step(seed: int) -> None:
    drawn, load = random.Random(seed), Workload()
    tenants = ["greedy"] * 6 + ["second", "third", "fourth"][: drawn.randint(0, 3)]
    for _ in range(300):
        running, queued = load.in_state(TicketState.RUNNING), load.in_state(TicketState.QUEUED)
        action = drawn.choices(("submit", "finish", "withdraw"), (6, 3, 1))[0]
        if action == "submit":
            load.submit(drawn.choice(tenants), str(drawn.randrange(1 + seed % 7)))
        elif action == "finish" and running:
            load.scheduler.finish(drawn.choice(running))
        elif queued:
            load.scheduler.withdraw(drawn.choice(queued))

        running, queued = load.in_state(TicketState.RUNNING), load.in_state(TicketState.QUEUED)
        assert len(running) <= CAPACITY.max_running
        assert not queued or len(running) >= CAPACITY.slots, "a slot is idle while work waits"
        assert {ticket.tenant for ticket in queued} <= {ticket.tenant for ticket in running}
        assert max(Counter(ticket.tenant for ticket in queued).values(), default=0) <= CAPACITY.max_queued_per_tenant
        assert len(queued) <= CAPACITY.max_queued
        assert Counter(load.notified) == Counter(set(load.tickets).difference(queued))

    while load.in_state(TicketState.RUNNING):
        load.finish_oldest()
    assert not load.in_state(TicketState.QUEUED)


def test_a_lone_client_gets_all_regular_slots_in_the_order_of_its_tickets() -> None:
    load = Workload()
    load.submit("shop", count=13)
    assert len(load.in_state(TicketState.RUNNING)) == CAPACITY.slots
    for _ in range(10):
        load.finish_oldest()
    assert load.notified == load.tickets


def test_a_page_starts_at_once_beside_a_script_of_its_tenant() -> None:
    load = Workload()
    load.submit("shop", "script", 40)
    assert load.submit("shop", "page").state is TicketState.RUNNING


def test_a_full_queue_rejects_the_client_that_has_filled_it() -> None:
    load = Workload()
    load.submit("shop", "script", 40)
    load.submit("shop", "page", 4)
    assert {ticket.client for ticket in load.in_state(TicketState.REJECTED)} == {"script"}


def test_full_queues_reject_the_tenants_that_have_filled_them() -> None:
    load = Workload()
    for tenant in ("first", "second", "third"):
        load.submit(tenant, count=20)
    load.submit("shop", count=4)
    assert "shop" not in {ticket.tenant for ticket in load.in_state(TicketState.REJECTED)}


@pytest.mark.parametrize("greedy_clients", [1, 2, 50])
def test_a_tenant_gets_an_equal_share_however_many_clients_another_has(greedy_clients: int) -> None:
    load = Workload(Capacity(slots=4, client_reserve=2, tenant_reserve=2))
    for number in range(200):
        load.submit("greedy", str(number % greedy_clients))
    load.submit("shop", count=200)
    for _ in range(100):
        load.finish_oldest()
    assert Counter(ticket.tenant for ticket in load.notified)["shop"] >= 45
