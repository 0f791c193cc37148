"""Closes a thread's SQLite connection when the thread ends.

Django leaves that to the garbage collector, because its connection objects have reference cycles. A server rarely
collects, so every short-lived thread that had read the database would leave file descriptors behind.
"""

import threading
from typing import Any


class _ConnectionCloser:
    """Closes a connection when it is dropped, which Python does to a thread's local values as the thread ends."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def __del__(self) -> None:
        self._connection.close()


_local = threading.local()


def close_when_thread_ends(connection: Any, **_: object) -> None:
    """Receive Django's signal ``connection_created``."""
    is_file = connection.vendor == "sqlite" and not connection.is_in_memory_db()
    if is_file and threading.current_thread() is not threading.main_thread():
        setattr(_local, connection.alias, _ConnectionCloser(connection.connection))
