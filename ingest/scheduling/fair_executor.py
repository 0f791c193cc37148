"""A thread pool whose threads are shared fairly between tenants."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from ingest.scheduling.fair_scheduler import Capacity, FairScheduler, Ticket


class FairExecutor:
    """Runs functions in the order that a :class:`FairScheduler` chooses. Threads start on demand."""

    def __init__(self, capacity: Capacity, thread_name: str) -> None:
        """``capacity`` must not bound the queues, because a rejected function could not report its rejection."""
        self._scheduler = FairScheduler(capacity)
        self._threads = ThreadPoolExecutor(capacity.max_running, thread_name)

    def submit(self, tenant: str, client: str, work: Callable[[], None]) -> None:
        """Run ``work`` when it is its turn. It must handle its own exceptions."""
        self._scheduler.submit(Ticket(tenant, client, partial(self._start, work)))

    def shutdown(self) -> None:
        """Wait for the functions that are running. The queued ones never run."""
        self._threads.shutdown()

    def _start(self, work: Callable[[], None], ticket: Ticket) -> None:
        with suppress(RuntimeError):  # raised after the shutdown
            self._threads.submit(self._run, work, ticket)

    def _run(self, work: Callable[[], None], ticket: Ticket) -> None:
        try:
            work()
        finally:
            self._scheduler.finish(ticket)
