"""Runs two independent reads at once, so that the web process, the ingesters and the workers overlap their work."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import TypeVar

from django.db import connection, connections

from ingest.adapters.db.database import release_connection
from ingest.adapters.read_path.priority import is_in_background
from ingest.query_executor.progress import NO_PROGRESS, reporting_progress

T = TypeVar("T")
U = TypeVar("U")


def at_once(first: Callable[[], T], second: Callable[[], U]) -> tuple[T, U]:
    """Implement :class:`~ingest.querier.ports.PairRunner` with one more thread, which ends before this returns."""
    # Background checks should leave a worker thread free, and another thread would not see an open transaction.
    if is_in_background() or connection.in_atomic_block:
        return first(), second()
    with ThreadPoolExecutor(1, "second-query") as pool:
        other = pool.submit(copy_context().run, _in_own_thread, second)
        try:
            result = first()
        finally:
            release_connection()  # the other thread may be waiting for one
        return result, other.result()


def _in_own_thread(read: Callable[[], T]) -> T:
    try:
        with reporting_progress(NO_PROGRESS):  # a counter follows one read at a time
            return read()
    finally:
        connections.close_all()
