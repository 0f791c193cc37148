"""Finds the server of each database connection, and counts the attempts to connect that fail.

The address is the one that the program asked for, so that failed attempts and queries have the same one.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any
from weakref import ProxyType

from phlareweb.agent.calls import now_ns
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.integrations.destinations import UNNAMED_HOST, host_name, outcome_at, status_of_error
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import ONLY_OUTCOME
from phlareweb.agent.schemas import OK
from phlareweb.agent.weak import WeakIdentityMap
from phlareweb.agent.wrapping import Scope, wrap

#: By connection: its system, its address, and the outcome of a successful query.
_servers: WeakIdentityMap[tuple[str, str, str]] = WeakIdentityMap()


def query_outcome(cursor: Any, error: BaseException | None) -> str | None:
    """Return the outcome of a query, or None if its server is unknown. asyncpg's "cursor" is the connection."""
    if (server := _servers.get(getattr(cursor, "connection", cursor))) is None:
        connection = getattr(cursor, "_connection", None)
        if type(connection) is ProxyType:  # mysql-connector's
            with suppress_own(AttributeError, ReferenceError):
                connection = connection.get_self()
        if (server := _servers.get(connection)) is None:
            return None
    return server[2] if error is None else outcome_at(server[0], server[1], status_of_error(error))


class _ConnectionAttempt(Scope):
    """It is neither a query nor an outgoing call, so it has no time."""

    def __init__(
        self, profiler: ProcessProfiler, system: str, address: Callable[[], str], connection: object = None
    ) -> None:
        """Without ``connection``, that is the result of the wrapped function."""
        self._profiler, self._system, self._address, self._connection = profiler, system, address, connection

    def leave(self, result: Any, error: BaseException | None) -> None:
        system, address = self._system, self._address()
        if error is None:
            connection = result if self._connection is None else self._connection
            _servers.set(connection, (system, address, outcome_at(system, address, OK)))
        else:
            self._profiler.count_query(
                now_ns(), ONLY_OUTCOME, None, outcome_at(system, address, status_of_error(error))
            )


def libpq_address(parse: Callable[[Any], dict[str, Any]], conninfo: object, **keywords: object) -> str:
    """Return the first address of a connection string."""
    with suppress_own(Exception):  # the driver reports an invalid string itself
        options = parse(conninfo) | {name: value for name, value in keywords.items() if type(value) in (str, int)}
        host = options.get("host") or options.get("hostaddr") or os.environ.get("PGHOST", "")
        port = options.get("port") or os.environ.get("PGPORT") or 5432
        # With an unescaped slash in a URL's password, the user and the password become the host and the port.
        # With a comma, the status may be that of another host in the list.
        if "@" not in options.get("dbname", "") + host:
            return host_name(host.partition(",")[0], int(str(port).partition(",")[0]))
    return UNNAMED_HOST


def _hook_psycopg(profiler: ProcessProfiler, psycopg: Any) -> None:
    parse = psycopg.conninfo.conninfo_to_dict

    def connect(_class: Any, conninfo: Any, *, host: Any, hostaddr: Any, port: Any) -> Scope:
        return _ConnectionAttempt(
            profiler, "postgresql", lambda: libpq_address(parse, conninfo, host=host, hostaddr=hostaddr, port=port)
        )

    is_alias = psycopg.connect == psycopg.Connection.connect and not hasattr(psycopg.connect, "__wrapped__")
    wrap(psycopg.Connection, "connect", around=connect)
    wrap(psycopg.AsyncConnection, "connect", around=connect, is_async=True)
    if is_alias:  # unless a tracing library has replaced it
        psycopg.connect = psycopg.Connection.connect


def _hook_psycopg2(profiler: ProcessProfiler, psycopg2: Any) -> None:
    def connect(dsn: Any) -> Scope:
        return _ConnectionAttempt(profiler, "postgresql", lambda: libpq_address(psycopg2.extensions.parse_dsn, dsn))

    wrap(psycopg2, "_connect", around=connect)


def _hook_asyncpg(profiler: ProcessProfiler, asyncpg: Any) -> None:
    def connect(*, addr: Any) -> Scope:
        return _ConnectionAttempt(
            profiler, "postgresql", lambda: host_name(*addr) if type(addr) is tuple else UNNAMED_HOST
        )

    wrap(asyncpg.connect_utils, "_connect_addr", around=connect)


def _mysql_address(host: object, port: object, unix_socket: object) -> str:
    return UNNAMED_HOST if unix_socket else host_name(host or "localhost", port or 3306)


def _mysql_hook(class_name: str, method: str, prefix: str) -> Callable[[ProcessProfiler, Any], None]:
    """Return the hook of a driver whose connections have their address in attributes that begin with ``prefix``."""
    names = [prefix + name for name in ("host", "port", "unix_socket")]

    def hook(profiler: ProcessProfiler, module: Any) -> None:
        def connect(connection: Any) -> Scope:
            return _ConnectionAttempt(
                profiler, "mysql", lambda: _mysql_address(*map(vars(connection).get, names)), connection
            )

        wrap(getattr(module, class_name), method, around=connect)

    return hook


def _hook_mysqlclient(profiler: ProcessProfiler, module: Any) -> None:
    def connect(connection: Any, host: Any, *, port: Any, unix_socket: Any) -> Scope:
        return _ConnectionAttempt(profiler, "mysql", lambda: _mysql_address(host, port, unix_socket), connection)

    if not hasattr(module.Connection, "connect"):  # PyMySQL can take this module's name
        wrap(module.Connection, "__init__", around=connect)


HOOKS = {
    "MySQLdb.connections": _hook_mysqlclient,
    "aiomysql.connection": _mysql_hook("Connection", "_connect", "_"),
    "asyncpg": _hook_asyncpg,
    "mysql.connector.abstracts": _mysql_hook("MySQLConnectionAbstract", "connect", "_"),
    "psycopg": _hook_psycopg,
    "psycopg2": _hook_psycopg2,
    "pymysql.connections": _mysql_hook("Connection", "connect", ""),
}
