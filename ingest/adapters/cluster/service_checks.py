"""Health checks of the services.

Each check returns a short text for the status page, or raises an error that says what is wrong.
"""

import time
from typing import Any, Final

import redis
from django.db import connection

from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.catalogue.unreadable_blocks import unreadable
from ingest.adapters.read_path.redis_sources import RedisSources
from ingest.adapters.redis.clocks import MIN_SKEW_SECONDS, redis_seconds, shown_difference
from ingest.adapters.redis.keys import BLOCKS_QUEUE, TICK_KEY, read_queue
from ingest.maintenance.compaction.plan import JobState
from ingest.operations.causes import damaged_blocks_cause
from ingest.operations.health import WAIT_SECONDS
from ingest.querier.ports import BUCKET
from ingest.query_executor.messages import ReadOp, ReadRequest
from phlareweb.common.text.units import counted, quantity

#: A query for a tenant that has no data, so it is very cheap to execute.
_PROBE_READ: Final = ReadRequest(ReadOp.LABEL_NAMES, "status-probe", "[]", 0, 1)
#: No probe is sent to a source that has this many queued reads. Otherwise probes would fill the queue of a source that
#: is down.
_MAX_WAITING_READS: Final = 20
#: The same for periodic probes. Only a queue without a consumer gets this long.
_MAX_ABANDONED_READS: Final = 10_000
#: Maximum length of a detail, in characters.
_MAX_DETAIL: Final = 500


def check_redis(client: redis.Redis) -> str:
    """Return the Redis version and memory usage."""
    info: Any = client.info()
    used = quantity(int(info["used_memory"]), "bytes")
    bound = int(info.get("maxmemory", 0))
    version = info.get("valkey_version") or info.get("redis_version", "")
    return f"version {version}, {used} used" + (f" of {quantity(bound, 'bytes')}" if bound else "")


def check_damaged_blocks(client: redis.Redis) -> str:
    """Raise if blocks are known to be damaged."""
    try:
        damaged = unreadable(client)
    finally:
        connection.close()  # the connection belongs to this thread
    if damaged:
        cause = damaged_blocks_cause(damaged)
        reasons = "; ".join(block.reason for block in damaged)
        raise LookupError(f"{cause.text} {cause.advice} {reasons}"[:_MAX_DETAIL])
    return "no block is known to be damaged"


def check_compaction() -> str:
    """Return the number of pending compaction jobs, and the reason for each quarantined job.

    Quarantined jobs do not affect queries.
    """
    try:
        jobs = OrmCompaction().jobs()
    finally:
        connection.close()  # the connection belongs to this thread
    quarantined = [str(job) for job in jobs if job.state is JobState.ASIDE]
    return "; ".join([f"{counted(len(jobs) - len(quarantined), 'job')} pending", *quarantined])[:_MAX_DETAIL]


def read_from(client: redis.Redis, source: str) -> str:
    """Send a probe query to an ingester or worker. Return an error message, or an empty string on success."""
    waiting: Any = client.llen(BLOCKS_QUEUE if source == BUCKET else read_queue(source))
    if waiting >= _MAX_WAITING_READS:
        raise TimeoutError(f"{waiting} reads queued")
    results = RedisSources(client).ask({source: _PROBE_READ}, WAIT_SECONDS, lambda _: False)
    result = results[source]
    if isinstance(result, str):
        raise TimeoutError(result)
    return ""


def probe_block_reads(client: redis.Redis, timeout_seconds: float) -> bool:
    """Return whether a worker executes a read in time. The fair queue gives it a turn even behind many others.

    Raises UnavailableError and redis.RedisError.
    """
    waiting: Any = client.llen(BLOCKS_QUEUE)
    if waiting >= _MAX_ABANDONED_READS:
        return False
    result = RedisSources(client).ask({BUCKET: _PROBE_READ}, timeout_seconds, lambda _: False)[BUCKET]
    return not isinstance(result, str)


def check_periodic_runs(client: redis.Redis, ttl_seconds: float, patience_seconds: float) -> str:
    """Report how long ago the periodic tasks last ran, measured by the Redis clock.

    Also reports any clocks that differ from the Redis clock. The heartbeat of a run expires after ``ttl_seconds``.
    Raises if the last run is older than ``patience_seconds``.
    """
    pipeline = client.pipeline(transaction=True)
    pipeline.get(TICK_KEY)
    pipeline.pttl(TICK_KEY)
    found, left_ms = pipeline.execute()
    if found is None:
        raise LookupError("no periodic run within the last hour, or since Redis was emptied")
    if left_ms / 1000 > ttl_seconds + MIN_SKEW_SECONDS:
        raise LookupError("no periodic run since the Redis clock was set back")
    now = redis_seconds(client)
    age_seconds = max(0.0, ttl_seconds - left_ms / 1000)
    differences = (
        shown_difference("the worker's clock", int(found) / 1000 - (now - age_seconds)),
        shown_difference("the clock of this web process", time.time() - now),
    )
    detail = ", ".join(filter(None, (f"last periodic run {age_seconds:.0f} s ago", *differences)))
    if age_seconds > patience_seconds:
        raise TimeoutError(detail)
    return detail
