"""The workers' records of their duties, in one Redis hash. All times are on the clock of Redis."""

from collections.abc import Collection, Mapping
from typing import Any, Final

import redis
import structlog

from ingest.adapters.redis.clocks import redis_seconds
from ingest.adapters.redis.keys import DUTIES_KEY
from ingest.operations.duties import JOBS, Duty
from ingest.operations.duty_status import WorkerRecords

log = structlog.get_logger(__name__)

_TTL_SECONDS: Final = 7 * 86_400
_LAST_TICK, _TICKING_SINCE = "tick", "ticking-since"


def record_success(client: redis.Redis, duty: Duty) -> None:
    """Record that a duty has just succeeded. An error is logged, because the work itself is done."""
    try:
        client.hset(DUTIES_KEY, duty.value, str(redis_seconds(client)))
    except redis.RedisError as error:
        log.debug("duty_not_recorded", duty=duty.value, error=str(error))


def record_postponement(client: redis.Redis, duty: Duty, is_postponed: bool) -> None:
    """Record whether the latest attempt has left its work for a retry by any worker. An error is logged."""
    try:
        client.hset(DUTIES_KEY, f"{duty}:postponed", str(int(is_postponed)))
    except redis.RedisError as error:
        log.debug("duty_not_recorded", duty=duty.value, error=str(error))


def is_postponed(client: redis.Redis, duty: Duty) -> bool:
    """Raises redis.RedisError."""
    return client.hget(DUTIES_KEY, f"{duty}:postponed") == b"1"


def record_stall(client: redis.Redis, duty: Duty, seconds: float, valid_seconds: float) -> None:
    """Record for how long this worker's work has been waiting, or with 0 that it no longer is.

    The record counts for ``valid_seconds``, in case the worker ends. Raises redis.RedisError.
    """
    valid_until = redis_seconds(client) + valid_seconds
    client.hset(DUTIES_KEY, mapping={f"{duty}:stall": seconds, f"{duty}:stall-until": valid_until})


class StallReporter:
    """Records one worker's stalls of a duty. While it has none, it leaves the records of other workers alone."""

    def __init__(self, client: redis.Redis, duty: Duty, min_seconds: float, valid_seconds: float) -> None:
        """A wait counts as a stall above ``min_seconds``. See :func:`record_stall` for ``valid_seconds``."""
        self._client = client
        self._duty = duty
        self._min_seconds = min_seconds
        self._valid_seconds = valid_seconds
        self._was_stalled = False

    def report(self, waiting_seconds: float) -> bool:
        """Take the time for which work has been waiting, and return whether it is a stall. Raises redis.RedisError."""
        is_stalled = waiting_seconds > self._min_seconds
        if is_stalled or self._was_stalled:
            record_stall(self._client, self._duty, waiting_seconds, self._valid_seconds)
        self._was_stalled = is_stalled
        return is_stalled


def record_tick(client: redis.Redis, patience_seconds: float, enabled: Collection[Duty]) -> None:
    """Record a tick, and which duties this worker has. Raises redis.RedisError.

    After a gap or a step of the clock, all deadlines begin again.
    """
    now_seconds = redis_seconds(client)
    last: Any = client.hget(DUTIES_KEY, _LAST_TICK)
    pipeline = client.pipeline()
    pipeline.hset(DUTIES_KEY, _LAST_TICK, str(now_seconds))
    is_new_start = last is None or not 0 <= now_seconds - float(last) <= patience_seconds
    if is_new_start:
        pipeline.hset(DUTIES_KEY, _TICKING_SINCE, str(now_seconds))
    for duty in JOBS:
        if is_new_start or duty not in enabled:
            pipeline.hdel(DUTIES_KEY, f"{duty}:since")
        if duty in enabled:
            pipeline.hsetnx(DUTIES_KEY, f"{duty}:since", str(now_seconds))
        else:
            pipeline.hdel(DUTIES_KEY, duty.value)
    pipeline.expire(DUTIES_KEY, _TTL_SECONDS)
    pipeline.execute()


def parse_records(stored: Mapping[bytes, bytes], now_seconds: float) -> WorkerRecords:
    """Return the records in the hash ``stored``."""
    fields = {name.decode(): float(value) for name, value in stored.items()}
    ages = {name: now_seconds - seconds for name, seconds in fields.items() if seconds <= now_seconds}
    stalled = [duty for duty in JOBS if fields.get(f"{duty}:stall-until", 0) > now_seconds]
    return WorkerRecords(
        successes={duty: ages[duty] for duty in JOBS if duty in ages},
        stalls={duty: fields[f"{duty}:stall"] for duty in stalled},
        assignments={duty: ages[f"{duty}:since"] for duty in JOBS if f"{duty}:since" in ages},
        last_tick=ages.get(_LAST_TICK),
        ticking_since=ages.get(_TICKING_SINCE),
    )
