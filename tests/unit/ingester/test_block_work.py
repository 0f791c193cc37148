"""Small blocks are processed concurrently and large blocks alone. An error or the deadline skips the rest."""

import threading
from collections.abc import Iterator

import pytest

from ingest.ingester.block_work import (
    BATCH_BLOCKS,
    SMALL_BYTES,
    THREADS,
    BlockThreadPool,
    DeadlineExceededError,
    batches,
)
from ingest.storage.files.errors import StorageError
from tests.support.waiting import HANG_SECONDS


class Clock:
    """Seconds that pass when a test says so."""

    def __init__(self) -> None:
        self.seconds = 100.0

    def __call__(self) -> float:
        return self.seconds


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def each(clock: Clock) -> Iterator[BlockThreadPool]:
    made = BlockThreadPool(clock)
    yield made
    made.close()


def test_each_large_block_is_a_batch_of_its_own_and_comes_first() -> None:
    small = [SMALL_BYTES] * (BATCH_BLOCKS + 1)
    large = [SMALL_BYTES + 1, SMALL_BYTES + 2]
    cut = list(batches([large[0], *small, large[1]], lambda size: size))
    assert cut == [[large[0]], [large[1]], small[:BATCH_BLOCKS], small[BATCH_BLOCKS:]]


def test_small_blocks_are_processed_concurrently(each: BlockThreadPool) -> None:
    together = threading.Barrier(THREADS, timeout=HANG_SECONDS)
    each(lambda _: together.wait() and None, range(3 * THREADS))
    assert not together.broken


def test_the_first_error_reaches_the_caller_and_nothing_begins_after_it(each: BlockThreadPool) -> None:
    begun: list[int] = []

    def fail(number: int) -> None:
        begun.append(number)
        raise StorageError("the disk is full")

    with pytest.raises(StorageError, match="the disk is full"):
        each(fail, range(10 * THREADS))
    assert len(begun) <= THREADS


def test_work_not_started_by_the_deadline_is_skipped(each: BlockThreadPool, clock: Clock) -> None:
    done: list[int] = []

    def take_long(number: int) -> None:
        done.append(number)
        clock.seconds += 10

    each.end_in(5)
    with pytest.raises(DeadlineExceededError):
        each(take_long, range(10 * THREADS))
    assert 1 <= len(done) <= THREADS
    with pytest.raises(DeadlineExceededError):
        each(take_long, [0])
    each.end_in(float("inf"))
    done.clear()
    each(take_long, range(10 * THREADS))
    assert sorted(done) == list(range(10 * THREADS))
