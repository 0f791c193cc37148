"""Shares each web process's report of its queries, in one Redis hash. All times are on the clock of Redis."""

from contextlib import suppress
from typing import Any, Final

import msgspec
import redis

from ingest.adapters.redis.clocks import redis_seconds
from ingest.adapters.redis.keys import QUERY_REPORTS_KEY
from ingest.operations.query_load import QueryLoad, sum_loads

#: A process renews its report every few seconds, so an older one is from a process that has ended.
_VALID_SECONDS: Final = 15

_decoder = msgspec.msgpack.Decoder(tuple[float, QueryLoad])


def publish_report(client: redis.Redis, process: str, load: QueryLoad) -> None:
    """Replace a process's report, or remove it if the process has no queries. Raises redis.RedisError."""
    if not load.queues:
        client.hdel(QUERY_REPORTS_KEY, process)
        return
    report: Any = msgspec.msgpack.encode((redis_seconds(client), load))
    pipeline = client.pipeline(transaction=False)
    pipeline.hset(QUERY_REPORTS_KEY, process, report)
    pipeline.expire(QUERY_REPORTS_KEY, _VALID_SECONDS)
    pipeline.execute()


def read_reports(client: redis.Redis) -> QueryLoad:
    """Return the sum of the current reports, and delete the outdated ones. Raises redis.RedisError."""
    stored: Any = client.hgetall(QUERY_REPORTS_KEY)
    if not stored:
        return QueryLoad()
    now_seconds, loads = redis_seconds(client), []
    for process, report in stored.items():
        with suppress(msgspec.DecodeError):  # from a later version
            reported_seconds, load = _decoder.decode(report)
            if abs(now_seconds - reported_seconds) <= _VALID_SECONDS:
                loads.append(load)
            else:
                client.hdel(QUERY_REPORTS_KEY, process)
    return sum_loads(loads)
