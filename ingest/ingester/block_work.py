"""Writes and uploads many blocks within a deadline.

Small blocks mostly wait for fsync and the bucket, so several are processed in parallel. Large blocks need much memory
and are processed one at a time. Blocks that have not been started by the deadline are skipped.
"""

import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, Protocol

from ingest.storage.files.errors import StorageError

#: Small blocks processed in parallel. More threads gain little: fsyncs on one disk are serialised, and each thread
#: needs its own bucket connection.
THREADS: Final = 4
#: Largest head or block that counts as small. All small blocks in flight together use a few times this much memory.
SMALL_BYTES: Final = 1 << 20
#: Small blocks per batch. The blocks of a batch become visible to queries together.
BATCH_BLOCKS: Final = 64


class DeadlineExceededError(StorageError):
    """The deadline passed before all blocks were processed."""


class BlockExecutor(Protocol):
    """Calls ``work`` for each block of a batch. If a call fails, no further calls are started and the error
    is raised.
    """

    def __call__[T](self, work: Callable[[T], None], blocks: Sequence[T], /) -> None: ...


def one_by_one[T](work: Callable[[T], None], blocks: Sequence[T]) -> None:
    """Process the blocks in order on the calling thread."""
    for block in blocks:
        work(block)


def batches[T](blocks: Sequence[T], size_bytes: Callable[[T], int]) -> Iterator[list[T]]:
    """Split blocks into batches. Large blocks come first, one per batch, because they hold most of the data."""
    small: list[T] = []
    for block in blocks:
        if size_bytes(block) > SMALL_BYTES:
            yield [block]
        else:
            small.append(block)
    for start in range(0, len(small), BATCH_BLOCKS):
        yield small[start : start + BATCH_BLOCKS]


class BlockThreadPool:
    """A :class:`BlockExecutor` with a deadline.

    Its threads are long-lived, so that they can reuse their connections.
    """

    def __init__(self, now_seconds: Callable[[], float] = time.monotonic) -> None:
        self._now_seconds = now_seconds
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="blocks")
        self._ends_at = math.inf

    def end_in(self, seconds: float) -> None:
        """Set the deadline, which also applies to a running batch. Pass infinity to remove the deadline."""
        self._ends_at = self._now_seconds() + seconds

    @property
    def is_over(self) -> bool:
        """Whether the deadline has passed."""
        return self._now_seconds() >= self._ends_at

    def close(self) -> None:
        """Shut down the threads."""
        self._threads.shutdown()

    def __call__[T](self, work: Callable[[T], None], blocks: Sequence[T]) -> None:
        """Call ``work`` for each block and wait for the threads.

        Raises DeadlineExceededError if some blocks have not been processed by the deadline.
        """
        waiting = list(reversed(blocks))
        errors: list[BaseException] = []
        lock = threading.Lock()

        def work_on() -> None:
            while True:
                with lock:
                    if errors or not waiting or self.is_over:
                        return
                    block = waiting.pop()
                try:
                    work(block)
                except BaseException as error:
                    errors.append(error)

        if len(blocks) == 1:
            work_on()
        else:
            for running in [self._threads.submit(work_on) for _ in blocks[:THREADS]]:
                running.result()
        if errors:
            raise errors[0]
        if waiting:
            raise DeadlineExceededError(
                "the upload deadline has passed; the remaining blocks stay on this ingester's disk"
            )
