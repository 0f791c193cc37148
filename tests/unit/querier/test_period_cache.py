"""The cache of periods stays within its limit, at the expense of the tenant that uses most of it."""

import random
import tracemalloc

from ingest.querier.period_cache import PeriodCache
from ingest.query_executor.messages import ReadReply

MAX_BYTES = 1 << 18


def reply_of(size_bytes: int) -> ReadReply:
    """Return a reply that cannot be compressed."""
    return ReadReply(profile=random.Random(size_bytes).randbytes(size_bytes))


def test_a_greedy_tenant_evicts_only_its_own_least_recently_used_replies() -> None:
    cache = PeriodCache(MAX_BYTES)
    cache.put("modest", b"first", reply_of(5000))
    cache.put("greedy", b"in use", reply_of(1))
    for number in range(200):
        cache.put("greedy", b"%d" % number, reply_of(10_000))
        assert cache.get("greedy", b"in use") == reply_of(1)
    assert cache.get("modest", b"first") == reply_of(5000)
    assert (cache.get("greedy", b"0"), cache.get("greedy", b"199")) == (None, reply_of(10_000))
    assert cache.get("modest", b"199") is None


def test_memory_stays_within_the_limit_for_many_tenants_and_tiny_replies() -> None:
    rng, cache = random.Random(0), PeriodCache(MAX_BYTES)
    tracemalloc.start()
    try:
        for _ in range(3000):
            cache.put(f"tenant-{rng.randrange(20)}", rng.randbytes(64), reply_of(rng.choice([0, 10, 100])))
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert MAX_BYTES / 2 < used_bytes <= MAX_BYTES


def test_a_reply_that_would_evict_many_others_is_rejected() -> None:
    cache = PeriodCache(MAX_BYTES)
    assert not cache.put("tenant", b"large", reply_of(MAX_BYTES // 4))
    assert cache.get("tenant", b"large") is None
