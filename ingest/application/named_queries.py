"""Cancellation and progress reporting for queries that have a client-assigned id."""

from collections.abc import Iterator
from contextlib import contextmanager
from uuid import UUID

from ingest.adapters.read_path.cancellation import CancelledQueries
from ingest.adapters.read_path.query_progress import QueryProgress
from ingest.query_executor.progress import reporting_progress
from ingest.scheduling.cancellation import reading_while
from ingest.wiring import processes
from ingest.wiring.singleton import singleton


@singleton
def get_cancelled_queries() -> CancelledQueries:
    """Return the registry of cancelled queries."""
    return CancelledQueries(processes.get_redis())


@singleton
def get_query_progress() -> QueryProgress:
    """Return the store for the progress of running queries."""
    return QueryProgress(processes.get_redis())


@contextmanager
def running_query(query: UUID) -> Iterator[None]:
    """Assign this query id to the reads in the ``with`` block, so that they can be cancelled and report progress."""
    is_wanted = get_cancelled_queries().watch(query)
    with reading_while(is_wanted), reporting_progress(get_query_progress().count(query)):
        yield
