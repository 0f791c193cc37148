"""Notices when the client of a request closes its connection, or resets its HTTP/2 stream.

Watching a request costs a task in Granian and two thread switches, so only the requests that are still open at a
periodic check are watched.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from phlareweb.gateway.event_loop import REQUEST_CONTEXT


@dataclass(eq=False, slots=True)
class OpenRequest:
    """A request that has no response yet."""

    protocol: Any  #: Granian's object for the request
    on_disconnect: Callable[[], None]  #: may run on any thread, and must not block
    disconnect: Any = None  #: Granian's future, once the request is watched


class DisconnectWatch:
    """The open requests of a process. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._requests: set[OpenRequest] = set()

    def add(self, request: OpenRequest) -> None:
        with self._lock:
            self._requests.add(request)

    def remove(self, request: OpenRequest) -> None:
        """Unregister a request that has ended."""
        with self._lock:
            self._requests.remove(request)
        if request.disconnect is not None:
            request.disconnect.cancel()  # Granian would never complete it

    def watch_open_requests(self) -> None:
        """Begin to watch the requests that are not watched yet. One whose client has left is reported at once."""
        with self._lock:
            unwatched = [request for request in self._requests if request.disconnect is None]
            for request in unwatched:
                request.disconnect = request.protocol.client_disconnect()
        for request in unwatched:
            request.disconnect.add_done_callback(partial(self._report, request), context=REQUEST_CONTEXT)

    def _report(self, request: OpenRequest, _disconnect: object) -> None:
        with self._lock:
            is_open = request in self._requests
        if is_open:
            request.on_disconnect()
