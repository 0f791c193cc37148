"""Notices when the client of a request closes its connection.

Watching a connection costs a task in Granian and two thread switches, so only the requests that are still open at a
periodic check are watched. Granian reports the end of a connection to one waiter only, so the requests of an HTTP/2
connection share a watch. It does not report that a single HTTP/2 stream was reset.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from phlareweb.gateway.event_loop import REQUEST_CONTEXT

Callback = Callable[[], None]


@dataclass(slots=True)
class _Connection:
    protocol: Any  #: Granian's object for one of its requests
    callbacks: set[Callback] = field(default_factory=set)
    closed: Any = None  #: Granian's future, once the connection is watched


class DisconnectWatch:
    """The connections that have open requests. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._connections: dict[Hashable, _Connection] = {}

    def add(self, key: Hashable, protocol: Any, on_disconnect: Callback) -> None:
        """Register a request on the connection ``key``. ``on_disconnect`` may run on any thread, and must not block."""
        with self._lock:
            self._connections.setdefault(key, _Connection(protocol)).callbacks.add(on_disconnect)

    def remove(self, key: Hashable, on_disconnect: Callback) -> None:
        """Unregister a request that has ended."""
        with self._lock:
            connection = self._connections.get(key)
            if connection is None:
                return
            connection.callbacks.discard(on_disconnect)
            if connection.callbacks:
                return
            del self._connections[key]
        if connection.closed is not None:
            connection.closed.cancel()  # or it would take the report that a later request on the connection needs

    def watch_open_requests(self) -> None:
        """Begin to watch the connections that are not watched yet. One that is already closed is reported at once."""
        with self._lock:
            unwatched = {key: entry for key, entry in self._connections.items() if entry.closed is None}
            for connection in unwatched.values():
                connection.closed = connection.protocol.client_disconnect()
        for key, connection in unwatched.items():
            connection.closed.add_done_callback(partial(self._report, key), context=REQUEST_CONTEXT)

    def _report(self, key: Hashable, closed: Any) -> None:
        with self._lock:
            connection = self._connections.get(key)
            if connection is None or connection.closed is not closed:
                return
            del self._connections[key]
        for on_disconnect in connection.callbacks:
            on_disconnect()
