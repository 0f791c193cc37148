"""Finds the server of each database connection, and counts the attempts to connect that fail.

The address is the one that the program asked for, so that failed attempts and queries have the same one. If it
asked for any of several servers, a status counts only for the server that is known to have caused it.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any
from weakref import ProxyType

from phlareweb.agent.calls import now_ns
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.integrations.destinations import CLUSTER, UNNAMED_HOST, host_name, outcome_at, status_of_error
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import ONLY_OUTCOME
from phlareweb.agent.reasons import POSTGRESQL_PORT, libpq_reason_at
from phlareweb.agent.schemas import OK
from phlareweb.agent.weak import WeakIdentityMap
from phlareweb.agent.wrapping import Scope, wrap

HostAndPort = tuple[str, int]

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
        if error is None:
            _note_server(result if self._connection is None else self._connection, self._system, self._address())
        else:
            _count_failure(self._profiler, self._system, self._address(), status_of_error(error))


class _LibpqAttempt(Scope):
    """Like :class:`_ConnectionAttempt`, for a driver that tries each server of a list."""

    def __init__(self, profiler: ProcessProfiler, servers: Callable[[], list[HostAndPort]]) -> None:
        self._profiler, self._servers = profiler, servers

    def leave(self, result: Any, error: BaseException | None) -> None:
        if error is None:
            _note_server(result, "postgresql", _connected_address(self._servers(), result))
        else:
            for address, status in libpq_failures(self._servers(), error):
                _count_failure(self._profiler, "postgresql", address, status)


def _note_server(connection: object, system: str, address: str) -> None:
    _servers.set(connection, (system, address, outcome_at(system, address, OK)))


def _count_failure(profiler: ProcessProfiler, system: str, address: str, status: str) -> None:
    profiler.count_query(now_ns(), ONLY_OUTCOME, None, outcome_at(system, address, status))


def libpq_servers(parse: Callable[[Any], dict[str, Any]], conninfo: object, **keywords: object) -> list[HostAndPort]:
    """Return the servers of a connection string, or none if it is invalid."""
    with suppress_own(Exception):  # the driver reports an invalid string itself
        overrides = {name: value for name, value in keywords.items() if type(value) in (str, int)}
        options: dict[str, Any] = {**parse(conninfo), **overrides}
        hosts = (options.get("host") or options.get("hostaddr") or os.environ.get("PGHOST", "")).split(",")
        ports = str(options.get("port") or os.environ.get("PGPORT", "")).split(",")
        # With an unescaped slash in a URL's password, the user and the password become the host and the port.
        if not any("@" in text for text in (options.get("dbname", ""), *hosts)):
            pairs = zip(hosts, ports * len(hosts) if len(ports) == 1 else ports, strict=True)
            return list(dict.fromkeys((host, int(port or POSTGRESQL_PORT)) for host, port in pairs))
    return []


def libpq_failures(servers: list[HostAndPort], error: BaseException) -> list[tuple[str, str]]:
    """Return the address and status of each server that has failed. A standby that was merely skipped has not."""
    if len(servers) <= 1:
        return [(host_name(*servers[0]) if servers else UNNAMED_HOST, status_of_error(error))]
    failures = [(host_name(*server), reason) for server in servers if (reason := libpq_reason_at(error, *server))]
    return failures or [(CLUSTER, status_of_error(error))]


def _connected_address(servers: list[HostAndPort], connection: Any) -> str:
    if len(servers) <= 1:
        return host_name(*servers[0]) if servers else UNNAMED_HOST
    with suppress_own(Exception):
        # In psycopg2's asynchronous mode, libpq has yet to try the servers.
        if not getattr(connection, "async_", False):
            return host_name(connection.info.host, connection.info.port)
    return CLUSTER


def _hook_psycopg(profiler: ProcessProfiler, psycopg: Any) -> None:
    parse = psycopg.conninfo.conninfo_to_dict

    def connect(_class: Any, conninfo: Any, *, host: Any, hostaddr: Any, port: Any) -> Scope:
        return _LibpqAttempt(profiler, lambda: libpq_servers(parse, conninfo, host=host, hostaddr=hostaddr, port=port))

    is_alias = psycopg.connect == psycopg.Connection.connect and not hasattr(psycopg.connect, "__wrapped__")
    wrap(psycopg.Connection, "connect", around=connect)
    wrap(psycopg.AsyncConnection, "connect", around=connect, is_async=True)
    if is_alias:  # unless a tracing library has replaced it
        psycopg.connect = psycopg.Connection.connect


def _hook_psycopg2(profiler: ProcessProfiler, psycopg2: Any) -> None:
    def connect(dsn: Any) -> Scope:
        return _LibpqAttempt(profiler, lambda: libpq_servers(psycopg2.extensions.parse_dsn, dsn))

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
