"""Large queries share a bounded amount of memory, and all of them finish."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from ingest.scheduling import memory_pool
from ingest.scheduling.account import QueryAccount, reserve_memory
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.errors import QueryCancelledError
from ingest.scheduling.memory_pool import UNRESERVED_BYTES, MemoryPool
from tests.support.waiting import HANG_SECONDS

MIB = 1 << 20
CAPACITY_BYTES = 100 * MIB


def is_granted(pool: MemoryPool, query: object, size_bytes: int) -> bool:
    """Try a reservation as a query that gives up as soon as it has to wait."""
    try:
        with reading_while(lambda: False):
            pool.reserve(query, size_bytes)
    except QueryCancelledError:
        return False
    return True


@pytest.mark.parametrize("seed", range(20))
def test_growing_queries_stay_within_the_pool_and_one_query_and_all_finish(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(memory_pool, "_CANCEL_POLL_SECONDS", 0)
    drawn, pool = random.Random(seed), MemoryPool(CAPACITY_BYTES)
    steps = {query: sorted(drawn.randrange(17, 150) * MIB for _ in range(3)) for query in range(8)}
    used_bytes: dict[int, int] = {}
    for _ in range(2_000):
        query = drawn.choice(list(steps))
        if not steps[query]:
            pool.release(query)
            del steps[query], used_bytes[query]
        elif is_granted(pool, query, steps[query][0]):
            used_bytes[query] = steps[query].pop(0)
            assert sum(used_bytes.values()) - max(used_bytes.values()) <= CAPACITY_BYTES
        if not steps:
            return
    pytest.fail(f"these queries never finish: {steps}")


def test_a_waiting_query_continues_when_another_ends() -> None:
    pool, is_waiting = MemoryPool(CAPACITY_BYTES), threading.Event()

    def second_query() -> None:
        with QueryAccount("", pool), reading_while(lambda: is_waiting.set() or True):
            reserve_memory(CAPACITY_BYTES)

    with ThreadPoolExecutor(1) as threads:
        with QueryAccount("", pool):
            reserve_memory(CAPACITY_BYTES)
            second = threads.submit(second_query)
            assert is_waiting.wait(HANG_SECONDS)
            assert not second.done()
        second.result(HANG_SECONDS)


def test_a_small_query_never_waits() -> None:
    pool = MemoryPool(CAPACITY_BYTES)
    pool.reserve("large", 10 * CAPACITY_BYTES)
    with QueryAccount("", pool), reading_while(lambda: False):
        reserve_memory(UNRESERVED_BYTES)
        with pytest.raises(QueryCancelledError):
            reserve_memory(UNRESERVED_BYTES + 1)
