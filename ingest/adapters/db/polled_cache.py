"""An in-memory cache of database records, refreshed by a polling thread."""

from abc import ABC, abstractmethod

import redis
import structlog
from django.db import DatabaseError, connection
from prometheus_client import Counter

from ingest.adapters.db.database import release_connection
from ingest.adapters.redis.redis_copy import RecordsSnapshot, RedisCopy
from ingest.polling_thread import PollingThread

log = structlog.get_logger(__name__)


class PolledCache[T](ABC):
    """Base class for caches that poll the database. Call ``start`` once.

    While the database is unavailable, the cache serves the last records that it read. If another process has copied
    newer records to Redis, the cache serves the newer records.
    """

    _known: object | None = None  #: last result; replaced atomically, so readers need no lock

    def __init__(self, name: str, period_seconds: float, failures: Counter | None, copy: RedisCopy[T] | None) -> None:
        """Create the cache. ``name`` is the prefix of log events. If ``copy`` is None, there is no fallback
        to Redis.
        """
        self._copy = copy
        self._name = name
        self._period_seconds = period_seconds
        self._failures = failures
        self._is_failing = False
        self._thread = PollingThread(name, self._refresh_and_release, period_seconds, f"{name}_failed")

    @abstractmethod
    def _poll(self) -> None:
        """Read the records if they have changed. Raises DatabaseError."""

    @abstractmethod
    def _records_snapshot(self) -> RecordsSnapshot[T] | None:
        """Return the cached records, or None before the first load."""

    @abstractmethod
    def _serve_copy(self, copy: RecordsSnapshot[T]) -> None:
        """Serve the given records, which come from the copy in Redis, until the database is available again."""

    @property
    def is_known(self) -> bool:
        """Return whether the records have been loaded at least once, from the database or from the copy in Redis."""
        return self._known is not None

    def start(self) -> None:
        """Load the records synchronously, so that the first reader need not wait, then start the polling thread."""
        self.refresh()
        self._thread.start(after_seconds=self._period_seconds)

    def refresh(self) -> bool:
        """Poll the database in the calling thread. Return whether that succeeded."""
        try:
            self._poll()
        except DatabaseError as error:
            if self._failures is not None:
                self._failures.inc()
            self._exchange(is_fresh=False)
            if not self._is_failing:
                self._is_failing = True
                log.warning(f"{self._name}_kept", error=str(error), known=self.is_known)
            connection.close()  # reconnect on the next attempt
            return False
        self._exchange(is_fresh=True)
        if self._is_failing:
            self._is_failing = False
            log.info(f"{self._name}_read_again")
        return True

    def _exchange(self, is_fresh: bool) -> None:
        """Synchronize the cache with its copy in Redis. Whichever has the newer records overwrites the other."""
        if self._copy is None:
            return
        own = self._records_snapshot()
        try:
            if not is_fresh and (later := self._copy.later_than(own.at_ms if own else 0)) is not None:
                self._serve_copy(later)
            elif own is not None:
                self._copy.offer(own, is_fresh)
        except redis.RedisError as error:  # the health check already reports Redis outages
            log.debug(f"{self._name}_not_copied", error=str(error))

    def _refresh_and_release(self) -> None:
        self.refresh()
        release_connection()
