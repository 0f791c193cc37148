"""The account of the query that the current thread works for: its client, its CPU time and its memory.

The code that starts a query opens the account, and the read path finds it in a context variable. Outside an account, as
in a command or in compaction, the functions of this module do nothing.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar, Token

from ingest.scheduling.memory_pool import UNRESERVED_BYTES, MemoryPool
from ingest.scheduling.watchdog import run_for_request

#: Memory that a query needs per byte of its replies, to decode and merge them and to encode its response.
MEMORY_PER_REPLY_BYTE = 8

_current: ContextVar[QueryAccount | None] = ContextVar("query_account", default=None)
#: The sizes that were requested within :func:`deferring_reservations`.
_deferred_bytes: ContextVar[list[int] | None] = ContextVar("deferred_bytes", default=None)


class QueryAccount:
    """What one query uses. As a context manager, it becomes the current account and counts its thread's CPU time."""

    _token: Token[QueryAccount | None]

    def __init__(self, client: str, pool: MemoryPool) -> None:
        self.client = client  #: an opaque name, by which the ingesters tell a tenant's clients apart
        self.describe: Callable[[], str] | None = None  #: returns the text of the query, once that is known
        self._pool = pool
        self._is_open = False
        self._has_reserved = False
        self._entered_cpu_seconds = 0.0
        self._cpu_charges: list[float] = []  #: a list, because several threads may append at once

    def __enter__(self) -> QueryAccount:
        self._token = _current.set(self)
        self._is_open = True
        self._entered_cpu_seconds = time.thread_time()
        return self

    def __exit__(self, *_: object) -> None:
        self.charge_cpu(time.thread_time() - self._entered_cpu_seconds)
        _current.reset(self._token)
        self._is_open = False
        if self._has_reserved:
            self._pool.release(self)

    @property
    def cpu_seconds(self) -> float:
        """The CPU time charged so far. The thread that has entered the account is charged when it exits."""
        return sum(self._cpu_charges)

    def charge_cpu(self, seconds: float) -> None:
        self._cpu_charges.append(seconds)

    def reserve_memory(self, size_bytes: int) -> None:
        self._has_reserved = True
        try:
            self._pool.reserve(self, size_bytes)
        finally:
            if not self._is_open:  # a thread that reads ahead can outlive a query that has failed
                self._pool.release(self)


def current_client() -> str:
    """Return the client of the current query, or an empty string."""
    account = _current.get()
    return "" if account is None else account.client


def note_query(describe: Callable[[], str]) -> None:
    """Set the function that returns the current query's text for the operator, unless it has one already."""
    if (account := _current.get()) is not None and account.describe is None:
        account.describe = describe


def charge_cpu(seconds: float) -> None:
    """Add CPU time that another thread or process has spent on the current query."""
    if (account := _current.get()) is not None:
        account.charge_cpu(seconds)


def call_and_charge[T](work: Callable[[], T]) -> T:
    """Call ``work`` on a helper thread that has a copy of the query's context, and charge its CPU time to the query."""
    started_seconds = time.thread_time()
    try:
        return run_for_request(work)
    finally:
        charge_cpu(time.thread_time() - started_seconds)


def reserve_memory(size_bytes: int) -> None:
    """Wait until the current query may use ``size_bytes`` in all. Raises QueryCancelledError."""
    if size_bytes <= UNRESERVED_BYTES or (account := _current.get()) is None:
        return
    if (deferred_bytes := _deferred_bytes.get()) is not None:
        deferred_bytes.append(size_bytes)
    else:
        account.reserve_memory(size_bytes)


@contextmanager
def deferring_reservations() -> Iterator[None]:
    """Wait for the memory that the ``with`` block reserves only after the block. Raises QueryCancelledError.

    A read under a lock that other queries take needs this. Otherwise it could wait for the memory of a query that is
    waiting for the lock.
    """
    deferred_bytes: list[int] = []
    token = _deferred_bytes.set(deferred_bytes)
    try:
        yield
    finally:
        _deferred_bytes.reset(token)
    reserve_memory(max(deferred_bytes, default=0))
