"""A bounded connection pool that the threads of a process share.

Each caller opens new connections in its own thread, so if the server is unavailable, every caller gets the error
directly.

psycopg's pool connects on background threads instead, so an unreachable server would show up as a timeout without a
cause. Threads return their connection before they wait for ingesters.

The connection pool is ours, not Django's ``OPTIONS["pool"]``. psycopg's pool connects on background threads with a
growing backoff, so during an outage each request would wait for the pool's timeout and get no cause, and requests would
go on failing after the database is back. It also loses the slot of a thread that ends without returning its connection.
"""

import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import Protocol

#: Connections that are idle for longer than this are closed.
TTL_SECONDS = 60.0
#: How often a waiting thread checks for abandoned slots. A slot is abandoned if its thread exited without returning the
#: connection.
_POLL_SECONDS = 0.25


class Connection(Protocol):
    """The part of a connection's interface that the pool uses."""

    def close(self) -> None: ...


class PoolTimeoutError(Exception):
    """No connection became available before the timeout."""


class ConnectionPool:
    """A thread-safe connection pool of bounded size. Waiting threads are served first in, first out."""

    def __init__(self, most: int, wait_seconds: float, clock_seconds: Callable[[], float]) -> None:
        self._most = most
        self._wait_seconds = wait_seconds
        self._clock_seconds = clock_seconds
        self._lock = threading.Lock()
        self._waiting: deque[threading.Condition] = deque()  #: one per waiting thread, in arrival order
        self._lent: weakref.WeakSet[Connection] = weakref.WeakSet()
        self._idle: list[tuple[float, Connection]] = []  #: (idle since, connection), oldest first
        self._reserved = 0  #: slots reserved by threads that are still connecting

    def acquire(self, make: Callable[[], Connection], is_usable: Callable[[Connection], bool]) -> Connection:
        """Return a usable idle connection, or create a new connection by calling ``make``.

        Raises ``PoolTimeoutError`` if the pool stays full, and propagates errors from ``make``.
        """
        found = self._reserve()
        try:
            if found is not None and not is_usable(found):
                found.close()
                found = None
            connection = found if found is not None else make()
            with self._lock:
                self._lent.add(connection)
            return connection
        finally:
            with self._lock:
                self._reserved -= 1
                self._wake_next()

    def give(self, connection: Connection, is_reusable: bool) -> None:
        """Return a connection to the pool, and close any pooled connections that have been idle too long."""
        now = self._clock_seconds()
        with self._lock:
            self._lent.discard(connection)
            old = [idle_connection for since, idle_connection in self._idle if now - since > TTL_SECONDS]
            self._idle = [
                (since, idle_connection) for since, idle_connection in self._idle if now - since <= TTL_SECONDS
            ]
            if is_reusable:
                self._idle.append((now, connection))
            else:
                old.append(connection)
            self._wake_next()
        for idle_connection in old:
            idle_connection.close()

    def _reserve(self) -> Connection | None:
        """Wait for a free slot in the pool and reserve the slot.

        Return an idle connection, or None if there is none.
        """
        deadline = self._clock_seconds() + self._wait_seconds
        with self._lock:
            turn = threading.Condition(self._lock)
            self._waiting.append(turn)
            try:
                # Newly arriving threads also queue, so that no thread starves in a busy process.
                while self._waiting[0] is not turn or not self._has_free_slot():
                    left_seconds = deadline - self._clock_seconds()
                    if left_seconds <= 0:
                        raise PoolTimeoutError
                    turn.wait(min(left_seconds, _POLL_SECONDS))
                self._reserved += 1
                return self._idle.pop()[1] if self._idle else None
            finally:
                self._waiting.remove(turn)
                self._wake_next()

    def _has_free_slot(self) -> bool:
        return bool(self._idle) or len(self._lent) + self._reserved < self._most

    def _wake_next(self) -> None:
        if self._waiting:
            self._waiting[0].notify()
