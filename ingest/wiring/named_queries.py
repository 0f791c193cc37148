"""Queries that their clients named: they end once these give them up, and it is known how far they are."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from uuid import UUID

from ingest.adapters.read_path.cancellation import CancelledQueries
from ingest.adapters.read_path.query_progress import QueryProgress
from ingest.reading.progress import telling
from ingest.wiring import processes
from ingest.wiring.once import once


def get_given_up_queries() -> CancelledQueries:
    """Return the register of queries that pages gave up."""
    return once("given_up_queries", lambda: CancelledQueries(processes.get_redis()))


def get_query_progress() -> QueryProgress:
    """Return the progress of queries that are being answered."""
    return once("query_progress", lambda: QueryProgress(processes.get_redis()))


@contextmanager
def answering(query: UUID) -> Iterator[None]:
    """Carry out what is asked inside as this query."""
    is_wanted = get_given_up_queries().watch(query)
    with processes.reading_while(is_wanted), telling(get_query_progress().count(query)):
        yield
