"""Records of the relational database that a process has in memory, where a thread follows them."""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from typing import Generic, TypeVar

import redis
import structlog
from django.db import DatabaseError, connection
from prometheus_client import Counter

from ingest.adapters.db.database import give_back
from ingest.adapters.redis.redis_copy import RecordsSnapshot, RedisCopy

log = structlog.get_logger(__name__)

T = TypeVar("T")


class PolledCache(ABC, Generic[T]):
    """Keeps records current. ``start`` it once.

    While the database is away the last known ones stay, or later ones that another process has left in Redis.
    """

    _known: object | None = None  #: result of the last read; replaced whole, so that readers need no lock

    def __init__(self, name: str, period_seconds: float, failures: Counter, copy: RedisCopy[T] | None) -> None:
        """``name`` is what the log calls the records. Without a ``copy`` only the database is asked."""
        self._copy = copy
        self._name = name
        self._period_seconds = period_seconds
        self._failures = failures
        self._is_away = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    @abstractmethod
    def _look(self) -> None:
        """Read the records if they have changed. Raises DatabaseError."""

    @abstractmethod
    def _dated(self) -> RecordsSnapshot[T] | None:
        """Return the records in use; None until there are any."""

    @abstractmethod
    def _take(self, copy: RecordsSnapshot[T]) -> None:
        """Use these records until the database answers."""

    @property
    def is_known(self) -> bool:
        """Return whether the records were read at least once, from the database or their copy."""
        return self._known is not None

    def start(self) -> None:
        """Look once, so that nobody has to wait, and go on in a thread."""
        self.refresh()
        self._thread.start()

    def refresh(self) -> bool:
        """Look at the database now, in the calling thread; returns whether that was possible."""
        try:
            self._look()
        except DatabaseError as error:
            self._failures.inc()
            self._exchange(is_fresh=False)
            if not self._is_away:
                self._is_away = True
                log.warning(f"{self._name}_kept", error=str(error), known=self.is_known)
            connection.close()  # the next attempt gets a new one
            return False
        self._exchange(is_fresh=True)
        if self._is_away:
            self._is_away = False
            log.info(f"{self._name}_read_again")
        return True

    def _exchange(self, is_fresh: bool) -> None:
        """Leave the later of the own records and their copy in both places."""
        if self._copy is None:
            return
        own = self._dated()
        try:
            if not is_fresh and (later := self._copy.later_than(own.at_ms if own else 0)) is not None:
                self._take(later)
            elif own is not None:
                self._copy.offer(own, is_fresh)
        except redis.RedisError as error:  # the verdict of health says that Redis is away
            log.debug(f"{self._name}_not_copied", error=str(error))

    def _run(self) -> None:
        while True:
            time.sleep(self._period_seconds)
            try:
                self.refresh()
                give_back()
            except Exception:  # a defect must not end the thread: nothing would ever change again
                log.exception(f"{self._name}_failed")
