"""Runs two independent reads at once, so that the web process, the ingesters and the workers overlap their work."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextvars import copy_context

from django.db import connection

from ingest.adapters.db.database import release_connection, renew
from ingest.adapters.read_path.priority import is_in_background
from ingest.query_executor.progress import NO_PROGRESS, reporting_progress
from ingest.scheduling.account import call_and_charge

#: Threads start on demand and stay, with their SQLite connections.
MAX_THREADS = 8
_pool = ThreadPoolExecutor(MAX_THREADS, "second-query")


def at_once[T, U](first: Callable[[], T], second: Callable[[], U]) -> tuple[T, U]:
    """Implement :class:`~ingest.querier.ports.PairRunner`. Neither read is still running when this returns."""
    # Background checks should leave a worker thread free, and another thread would not see an open transaction.
    if is_in_background() or connection.in_atomic_block:
        return first(), second()
    other = _pool.submit(copy_context().run, _in_pool, second)
    try:
        result = first()
    finally:
        # Never wait for a free thread: reads may be nested, so all threads could be waiting for each other.
        has_started = not other.cancel()
        if has_started:
            release_connection()  # the other thread may be waiting for one
            wait([other])
    return result, other.result() if has_started else second()


def _in_pool[T](read: Callable[[], T]) -> T:
    try:
        with reporting_progress(NO_PROGRESS):  # a counter follows one read at a time
            return call_and_charge(read)
    finally:
        renew()  # as after a request: returns a pooled connection, and closes a broken one
