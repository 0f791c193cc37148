"""Connections that threads of a process share, as many as are allowed.

Whoever needs a new connection makes it in its own thread, so that a server that is away is noticed by everybody at
once, with the reason.
"""

from __future__ import annotations

import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import Protocol

#: Seconds after which a connection that nobody needed is closed.
TTL_SECONDS = 60.0
#: How often one who waits looks for connections of threads that ended without giving them back.
_LOOK_SECONDS = 0.25


class Connection(Protocol):
    """Interface of a connection."""

    def close(self) -> None: ...


class PoolTimeoutError(Exception):
    """All connections stayed in use for as long as somebody waited."""


class ConnectionPool:
    """Lends connections, to who waits longest first; safe to share between threads."""

    def __init__(self, most: int, wait_seconds: float, clock_seconds: Callable[[], float]) -> None:
        self._most = most
        self._wait_seconds = wait_seconds
        self._clock_seconds = clock_seconds
        self._lock = threading.Lock()
        self._waiting: deque[threading.Condition] = deque()  #: one for each thread that wants a place, in their order
        self._lent: weakref.WeakSet[Connection] = weakref.WeakSet()
        self._idle: list[tuple[float, Connection]] = []  #: since when, the longest first
        self._coming = 0  #: places of threads that are about to have a connection

    def take(self, make: Callable[[], Connection], is_usable: Callable[[Connection], bool]) -> Connection:
        """Return a connection that was given back, or a new one. Raises PoolTimeoutError, and whatever
        ``make`` raises.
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
                self._coming -= 1
                self._wake_next()

    def give(self, connection: Connection, is_reusable: bool) -> None:
        """Take a connection back, and close those that nobody has needed for long."""
        now = self._clock_seconds()
        with self._lock:
            self._lent.discard(connection)
            old = [one for since, one in self._idle if now - since > TTL_SECONDS]
            self._idle = [(since, one) for since, one in self._idle if now - since <= TTL_SECONDS]
            if is_reusable:
                self._idle.append((now, connection))
            else:
                old.append(connection)
            self._wake_next()
        for one in old:
            one.close()

    def _reserve(self) -> Connection | None:
        """Wait for a place; returns the connection that is idle there, if any."""
        deadline = self._clock_seconds() + self._wait_seconds
        with self._lock:
            turn = threading.Condition(self._lock)
            self._waiting.append(turn)
            try:
                # Whoever comes later waits too: a busy process would otherwise let one thread wait for ever.
                while self._waiting[0] is not turn or not self._has_place():
                    left_seconds = deadline - self._clock_seconds()
                    if left_seconds <= 0:
                        raise PoolTimeoutError
                    turn.wait(min(left_seconds, _LOOK_SECONDS))
                self._coming += 1
                return self._idle.pop()[1] if self._idle else None
            finally:
                self._waiting.remove(turn)
                self._wake_next()

    def _has_place(self) -> bool:
        return bool(self._idle) or len(self._lent) + self._coming < self._most

    def _wake_next(self) -> None:
        if self._waiting:
            self._waiting[0].notify()
