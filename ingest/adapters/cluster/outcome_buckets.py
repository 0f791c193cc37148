"""Stores the buckets of :mod:`ingest.operations.outcomes` in Redis, by its clock."""

from collections import Counter
from collections.abc import Collection, Mapping

import redis

from ingest.adapters.redis.clocks import redis_seconds
from ingest.adapters.redis.keys import outcomes_key
from ingest.operations.outcomes import (
    BUCKET_SECONDS,
    HEALTH_BUCKETS,
    PUSHES,
    SHOWN_BUCKETS,
    TOTAL,
    Counts,
    FailureReason,
    OutcomeRecorder,
    judge_outcomes,
    recent_buckets,
)


def read_buckets(client: redis.Redis, count: int) -> dict[int, Counts]:
    """Return the last ``count`` buckets by number, oldest first. Raises redis.RedisError.

    A bucket is empty if no web process has reported in it.
    """
    return _exchange(client, {}, recent_buckets(redis_seconds(client), count))


def is_shedding_pushes(client: redis.Redis) -> bool:
    """Return whether health reports an overload. False if Redis is unavailable."""
    try:
        buckets = read_buckets(client, HEALTH_BUCKETS)
    except redis.RedisError:
        return False
    failures = judge_outcomes(list(buckets.values())).failing.get(PUSHES)
    return failures is not None and failures.reason is FailureReason.OVERLOAD


def share_outcomes(client: redis.Redis, recorder: OutcomeRecorder, faulty: Collection[str]) -> dict[int, Counts]:
    """Add this process's outcomes, and return the buckets that health reads. Raises redis.RedisError."""
    now_seconds = redis_seconds(client)
    return _exchange(client, recorder.drain(now_seconds, faulty), recent_buckets(now_seconds, HEALTH_BUCKETS))


def _exchange(client: redis.Redis, changes: Mapping[int, Counts], wanted: range) -> dict[int, Counts]:
    pipeline = client.pipeline(transaction=False)
    for number, counts in changes.items():
        for (subject, measure), count in {(PUSHES, TOTAL): 0, **counts}.items():
            pipeline.hincrby(outcomes_key(number), f"{subject} {measure}", count)
        pipeline.expire(outcomes_key(number), SHOWN_BUCKETS * BUCKET_SECONDS)
    for number in wanted:
        pipeline.hgetall(outcomes_key(number))
    # A full Redis rejects the changes, and health has its own cause for that.
    replies = pipeline.execute(raise_on_error=False)[-len(wanted) :]
    return dict(zip(wanted, map(_decode, replies), strict=True))


def _decode(fields: Mapping[bytes, bytes] | redis.RedisError) -> Counts:
    if isinstance(fields, redis.RedisError):
        raise fields
    counts: Counts = Counter()
    for name, count in fields.items():
        subject, _, measure = name.decode().rpartition(" ")
        counts[subject, measure] = int(count)
    return counts
