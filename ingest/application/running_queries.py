"""Lists the running and queued queries of all web processes, and applies the cancellations of administrators."""

from contextlib import suppress
from uuid import uuid4

import redis

from ingest.adapters.cluster.query_reports import publish_report, read_reports
from ingest.adapters.redis.keys import new_name
from ingest.application.named_queries import get_cancelled_queries
from ingest.operations.query_load import REJECTION_MEMORY_SECONDS, ListedQuery, QueryLoad, QueueLoad, sum_loads
from ingest.profiles.tenant import SERVER_QUEUE
from ingest.querier.admission import Query, QueryOutcome
from ingest.querier.types import UnavailableError
from ingest.wiring import processes
from ingest.wiring.queries import ADMISSION
from ingest.wiring.singleton import singleton

#: A process reports this many of its longest queues, and this many of its queries besides the running ones.
MAX_LISTED = 20
#: A running request that concerns no tenant, such as the status page's own poll, is reported only from this age on.
_MIN_SERVER_REQUEST_SECONDS = 2.0


def exchange_reports() -> QueryLoad:
    """Publish this process's queries, stop the cancelled ones, and return the load of all web processes.

    While Redis is unavailable, the result covers only this process.
    """
    queries = ADMISSION.queries()
    own_load = _load_of(queries)
    with suppress(redis.RedisError):  # a full Redis still allows the reads below
        publish_report(processes.get_redis(), _get_process_name(), own_load)
    try:
        cancelled = get_cancelled_queries().among([query.id for query in queries if query.id is not None])
        for query in queries:
            if query.id in cancelled:
                ADMISSION.stop(query, QueryOutcome.CANCELLED)
        return read_reports(processes.get_redis())
    except redis.RedisError:
        return own_load


def current_load() -> QueryLoad:
    """Return the latest reports of all web processes. Raises UnavailableError."""
    try:
        return read_reports(processes.get_redis())
    except redis.RedisError as error:
        raise UnavailableError(f"Redis cannot be reached: {error}") from error


@singleton
def _get_process_name() -> str:
    return new_name()


def _load_of(queries: list[Query]) -> QueryLoad:
    now_seconds = ADMISSION.clock_seconds()
    queues = [QueueLoad(tenant, has_rejections=True) for tenant in ADMISSION.rejected_tenants(REJECTION_MEMORY_SECONDS)]
    running = [query for query in queries if query.may_run and not _is_brief_server_request(query, now_seconds)]
    queued = sorted((query for query in queries if query.is_queued), key=lambda query: query.arrived_seconds)
    queues += [QueueLoad(query.origin.tenant, running=1) for query in running]
    queues += [
        QueueLoad(query.origin.tenant, queued=1, longest_wait_seconds=now_seconds - query.submitted_seconds)
        for query in queued
    ]
    listed = tuple(_list(query, now_seconds) for query in (*running, *queued[:MAX_LISTED]))
    return QueryLoad(sum_loads([QueryLoad(tuple(queues))]).queues[:MAX_LISTED], listed)


def _is_brief_server_request(query: Query, now_seconds: float) -> bool:
    return query.origin.tenant == SERVER_QUEUE and now_seconds - query.arrived_seconds < _MIN_SERVER_REQUEST_SECONDS


def _list(query: Query, now_seconds: float) -> ListedQuery:
    query.id = query.id or uuid4()
    origin = query.origin
    return ListedQuery(
        query.id,
        origin.tenant,
        origin.route,
        origin.address,
        origin.user_agent,
        query.text,
        query.is_queued,
        now_seconds - query.arrived_seconds,
    )
