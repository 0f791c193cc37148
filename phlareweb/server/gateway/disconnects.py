"""Notices when the client of a request closes its connection, or resets its HTTP/2 stream.

Watching a request costs a task in Granian and two thread switches, so only the requests that are still open at a
periodic check are watched.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from phlareweb.server.gateway.event_loop import REQUEST_CONTEXT


@dataclass(eq=False, slots=True)
class OpenRequest:
    """A request that has no response yet."""

    protocol: Any  #: Granian's object for the request
    on_disconnect: Callable[[], None]  #: may run on any thread, and must not block


class DisconnectWatch:
    """The open requests of a process. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        #: Each request with Granian's future, or None until it is watched. The future's callback refers to the request,
        #: and the garbage collector cannot see that reference. So the request must not refer to the future.
        self._disconnects: dict[OpenRequest, Any] = {}

    def add(self, request: OpenRequest) -> None:
        with self._lock:
            self._disconnects[request] = None

    def remove(self, request: OpenRequest) -> None:
        """Unregister a request that has ended."""
        with self._lock:
            disconnect = self._disconnects.pop(request)
        if disconnect is not None:
            disconnect.cancel()  # frees Granian's task

    def watch_open_requests(self) -> None:
        """Begin to watch the requests that are not watched yet. One whose client has left is reported at once."""
        with self._lock:
            unwatched = [request for request, disconnect in self._disconnects.items() if disconnect is None]
            disconnects = {request: request.protocol.watch() for request in unwatched}
            self._disconnects.update(disconnects)
        for request, disconnect in disconnects.items():
            disconnect.add_done_callback(partial(self._report, request), context=REQUEST_CONTEXT)

    def _report(self, request: OpenRequest, _disconnect: object) -> None:
        with self._lock:
            is_open = request in self._disconnects
        if is_open:
            request.on_disconnect()
