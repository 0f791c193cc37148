"""Django's PostgreSQL with a bound on the connections of a process.

A web process has some hundred threads that ask the database now and then; a connection each would use up what a server
has. Requests, and threads that are about to wait for something else, give theirs back by closing it.
"""

from __future__ import annotations

import os
import time
from typing import Any

from django.db.backends.base.base import NO_DB_ALIAS
from django.db.backends.postgresql import base
from psycopg import Error, OperationalError
from psycopg.pq import TransactionStatus

from phlareweb.postgresql.pool import ConnectionPool, PoolTimeoutError

#: How long a thread waits for one of the others to give its connection back; they need milliseconds.
WAIT_SECONDS = 10.0

_places: dict[tuple[str, ...], ConnectionPool] = {}
# What a parent has open is no other process's to use.
os.register_at_fork(after_in_child=_places.clear)


class DatabaseWrapper(base.DatabaseWrapper):
    """A thread's way to the database. ``MAX_CONNECTIONS`` of its settings bounds those of all threads."""

    def get_new_connection(self, conn_params: dict[str, Any]) -> Any:
        """Return a connection that another thread has given back, or a new one."""
        places = self._shared()
        if places is None:
            return super().get_new_connection(conn_params)
        make = super().get_new_connection
        try:
            return places.take(lambda: make(conn_params), _answers)
        except PoolTimeoutError:
            most = self.settings_dict["MAX_CONNECTIONS"]
            raise OperationalError(
                f"all {most} connections of this process were in use for {WAIT_SECONDS:.0f} s: raise "
                "PHLARE_DATABASE_CONNECTIONS"
            ) from None

    def _close(self) -> None:
        places, connection = self._shared(), self.connection
        if places is None or connection is None:
            super()._close()
        else:
            is_idle = not connection.closed and connection.info.transaction_status is TransactionStatus.IDLE
            places.give(connection, is_idle and connection.autocommit and not self.errors_occurred)

    def _shared(self) -> ConnectionPool | None:
        """Return the places that share this database's connections; None where each is somebody's own."""
        most = self.settings_dict.get("MAX_CONNECTIONS")
        if self.alias == NO_DB_ALIAS or not most:
            return None
        key = tuple(str(self.settings_dict[name]) for name in ("HOST", "PORT", "NAME", "USER"))
        return _places.get(key) or _places.setdefault(key, ConnectionPool(most, WAIT_SECONDS, time.monotonic))


def _answers(connection: Any) -> bool:
    try:
        connection.execute("SELECT 1")
    except Error:
        return False
    return True
