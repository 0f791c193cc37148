"""Django's PostgreSQL backend, with a limit on the connections per process.

A web process has hundreds of threads that occasionally query the database. One connection per thread would exceed
PostgreSQL's connection limit. A thread returns its connection to the pool by closing it, after a request or before a
long wait.

Two rules let a process recover from a failover by itself. A connection to a read-only server is never reused, so the
next one finds the new primary. And the server ends the transaction of a client that has vanished, so that its locks
do not block the other processes.

We ask each PostgreSQL host whether it accepts writes, because libpq trusts a value that PgBouncer caches.
"""

import os
import time
from typing import Any

from django.db import DatabaseError
from django.db.backends.base.base import NO_DB_ALIAS
from django.db.backends.postgresql import base
from psycopg import Error, OperationalError
from psycopg.conninfo import conninfo_attempts
from psycopg.pq import TransactionStatus

from phlareweb.server.postgresql.pool import ConnectionPool, PoolTimeoutError
from phlareweb.server.postgresql.timeouts import StatementTimeouts, transaction_timeouts

#: How long a thread waits for a free connection. Connections are normally in use for milliseconds.
WAIT_SECONDS = 10.0

_pools: dict[tuple[str, ...], ConnectionPool] = {}
# A forked child must not use its parent's connections.
os.register_at_fork(after_in_child=_pools.clear)


class DatabaseWrapper(base.DatabaseWrapper):
    """A per-thread wrapper that takes connections from a shared pool of size ``MAX_CONNECTIONS``."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """The optional setting ``STATEMENT_TIMEOUTS`` maps PostgreSQL's settings to seconds."""
        super().__init__(*args, **kwargs)
        self._statement_timeouts: dict[str, float] = self.settings_dict.get("STATEMENT_TIMEOUTS", {})
        if self._statement_timeouts:
            self.execute_wrappers.append(StatementTimeouts(self._statement_timeouts))

    def get_new_connection(self, conn_params: dict[str, Any]) -> Any:
        """Return an idle connection from the pool, or open a new connection."""
        pool = self._get_pool()
        if pool is None:
            return self._connect(conn_params)
        try:
            return pool.acquire(lambda: self._connect(conn_params), _accepts_writes)
        except PoolTimeoutError:
            most = self.settings_dict["MAX_CONNECTIONS"]
            raise OperationalError(
                f"all {most} connections of this process were in use for {WAIT_SECONDS:.0f} s: raise "
                "PHLARE_DATABASE_CONNECTIONS"
            ) from None

    def _connect(self, params: dict[str, Any]) -> Any:
        """Open a connection. If it must accept writes, ask each host in turn whether it does.

        libpq would trust what a server announces at the login. PgBouncer repeats the announcement of its first
        connection, even after that standby has been promoted.
        """
        if params.get("target_session_attrs") != "read-write":
            return super().get_new_connection(params)
        problems = []
        for attempt in conninfo_attempts(params | {"target_session_attrs": "any"}):
            try:
                connection = super().get_new_connection(attempt)
            except OperationalError as error:
                problems.append(str(error))
                continue
            connection.autocommit = True
            if _accepts_writes(connection):
                return connection
            problems.append(f"the server at {attempt.get('host')}, port {attempt.get('port')}, accepts no writes")
            connection.close()
        raise OperationalError("\n".join(problems))

    def _set_autocommit(self, autocommit: bool) -> None:
        """Set the mode. Django turns autocommit off at the start of each transaction, which then gets its timeouts."""
        super()._set_autocommit(autocommit)
        if autocommit:
            return
        try:
            with self.wrap_database_errors:
                self.connection.execute(transaction_timeouts(self._statement_timeouts))
        except DatabaseError:
            self.close()  # Django still takes the connection to be in autocommit mode, and would never roll back
            raise

    def _close(self) -> None:
        pool, connection = self._get_pool(), self.connection
        if pool is None or connection is None:
            super()._close()
        else:
            is_idle = not connection.closed and connection.info.transaction_status is TransactionStatus.IDLE
            pool.give(connection, is_idle and connection.autocommit and not self.errors_occurred)

    def _get_pool(self) -> ConnectionPool | None:
        """Return this database's connection pool, or None if pooling is disabled."""
        most = self.settings_dict.get("MAX_CONNECTIONS")
        if self.alias == NO_DB_ALIAS or not most:
            return None
        key = tuple(str(self.settings_dict[name]) for name in ("HOST", "PORT", "NAME", "USER"))
        return _pools.get(key) or _pools.setdefault(key, ConnectionPool(most, WAIT_SECONDS, time.monotonic))


def _accepts_writes(connection: Any) -> bool:
    try:
        return bool(connection.execute("SHOW transaction_read_only").fetchone() == ("off",))
    except Error:
        return False
