"""Wires up the admission of this process's queries, their memory pool, and their metrics and log lines.

These objects are no singletons. The web server uses them on its event thread, which must never wait for the lock under
which singletons are built. They have no thread and no connection, so they can be created before a fork.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager

import structlog
from django.conf import settings

from ingest.adapters.read_path.query_metrics import WorkOrigin, count_cpu_time, count_request
from ingest.querier.admission import Query, QueryAdmission, query_capacity
from ingest.scheduling.account import QueryAccount
from ingest.scheduling.memory_pool import MemoryPool

log = structlog.get_logger(__name__)


def _observe(query: Query, seconds: float) -> None:
    origin, cpu_seconds = query.origin, query.account.cpu_seconds
    count_request(origin.tenant, query.outcome.value, query.queue_seconds)
    count_cpu_time(origin.tenant, WorkOrigin.REQUEST, cpu_seconds)
    run_seconds = seconds - query.queue_seconds
    if run_seconds > settings.INGEST.slow_query_seconds:
        log.warning(
            "slow_query",
            tenant=origin.tenant,
            route=origin.route,
            query=query.text,
            address=origin.address,
            user_agent=origin.user_agent,
            outcome=query.outcome.value,
            seconds=round(run_seconds, 3),
            queue_seconds=round(query.queue_seconds, 3),
            cpu_seconds=round(cpu_seconds, 3),
        )


_MEMORY = MemoryPool(settings.INGEST.query_memory_bytes)
ADMISSION = QueryAdmission(
    query_capacity(settings.INGEST.query_threads, settings.INGEST.query_queue_length), _MEMORY, _observe, time.monotonic
)


@contextmanager
def background_account(tenant: str, origin: WorkOrigin) -> Iterator[None]:
    """Charge the CPU time and the memory of the ``with`` block to a tenant's rules or checks."""
    account = QueryAccount(origin.value, _MEMORY)
    try:
        with account:
            yield
    finally:
        count_cpu_time(tenant, origin, account.cpu_seconds)
