"""Combines the source reports of the queries behind one result."""

import threading

from ingest.querier.tenants import together
from ingest.querier.types import QueryResult, SourceReport


class QueryLog:
    """Records which sources some queries read, and which were missing. Thread-safe."""

    def __init__(self) -> None:
        self._sources = SourceReport()
        self._profiles = 0
        self._lock = threading.Lock()

    def value[T](self, result: QueryResult[T]) -> T:
        """Record a result and return its value."""
        with self._lock:
            self._sources = together([self._sources, result.sources])
            self._profiles = max(self._profiles, result.profiles)
        return result.value

    def result[T](self, value: T) -> QueryResult[T]:
        """Wrap ``value`` with the combined report of all recorded results, and their largest number of profiles."""
        return QueryResult(value, self._sources, self._profiles)
