"""Counts the SQL queries that a program sends directly through a database driver."""

from __future__ import annotations

import sys
from contextvars import ContextVar
from functools import partial
from typing import Any

from phlareweb.agent.calls import now_ns
from phlareweb.agent.import_hooks import report_unsupported
from phlareweb.agent.integrations.operations import Invocation, OperationTimer
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import SQL

#: Whether an ORM's hook or a driver's outer method is counting the current query.
in_query: ContextVar[bool] = ContextVar("phlare_in_query", default=False)

#: What else these modules send is housekeeping: setting up, testing and resetting connections, BEGIN and COMMIT.
#: aiosqlite's thread knows neither the call nor whether an ORM is counting.
_INTERNAL_CALLERS = (
    *("django.db.", "sqlalchemy.", "psycopg._typeinfo", "asyncpg.connection", "asyncpg.transaction"),
    *("MySQLdb.connections", "aiomysql.connection", "mysql.connector.", "pymysql.connections", "aiosqlite."),
)
_QUERY_KEYWORDS = ("query", "command", "operation")
_ASYNCPG_METHODS = ("execute", "executemany", "fetch", "fetchmany", "fetchrow", "fetchval")


def _statement(statements: StatementCache | None, dialect: str, invocation: Invocation) -> str | None:
    if statements is None:
        return None
    arguments, keywords = invocation.arguments, invocation.keywords
    query = arguments[1] if len(arguments) > 1 else next(filter(None, map(keywords.get, _QUERY_KEYWORDS)), None)
    return statements.get(query, dialect, invocation.error is not None)


def _prepared_statement(statements: StatementCache | None, invocation: Invocation) -> str | None:
    query = getattr(invocation.arguments[0], "_query", None)
    return None if statements is None else statements.get(query, "postgresql", invocation.error is not None)


def _hook_psycopg(profiler: ProcessProfiler, statements: StatementCache | None, psycopg: Any) -> None:
    timer, classify = (
        OperationTimer(profiler, in_query, _INTERNAL_CALLERS),
        partial(_statement, statements, "postgresql"),
    )
    for class_name, name in (("Cursor", "execute"), ("Cursor", "executemany"), ("ServerCursor", "execute")):
        timer.wrap(getattr(psycopg, class_name), name, classify)
        timer.wrap_async(getattr(psycopg, f"Async{class_name}"), name, classify)


def _hook_asyncpg(profiler: ProcessProfiler, statements: StatementCache | None, asyncpg: Any) -> None:
    timer = OperationTimer(profiler, in_query, _INTERNAL_CALLERS)
    for owner, classify in (
        (asyncpg.Connection, partial(_statement, statements, "postgresql")),
        (asyncpg.prepared_stmt.PreparedStatement, partial(_prepared_statement, statements)),
    ):
        for name in vars(owner).keys() & _ASYNCPG_METHODS:
            timer.wrap_async(owner, name, classify)


def _hook_mysql(
    class_name: str, is_async: bool, profiler: ProcessProfiler, statements: StatementCache | None, module: Any
) -> None:
    timer = OperationTimer(profiler, in_query, _INTERNAL_CALLERS)
    wrap, base = timer.wrap_async if is_async else timer.wrap, getattr(module, class_name)
    for cursor in {kind for kind in vars(module).values() if isinstance(kind, type) and issubclass(kind, base)}:
        for name in vars(cursor).keys() & {"execute", "executemany"}:
            wrap(cursor, name, partial(_statement, statements, "mysql"))


def _hook_compiled_type(
    profiler: ProcessProfiler, statements: StatementCache | None, dialect: str, owner: type, names: tuple[str, ...]
) -> None:
    """Let the C extension time the methods of an immutable type, if the profiler uses that extension."""
    timer = OperationTimer(profiler, in_query, _INTERNAL_CALLERS)

    def observe(query: object, duration_ns: int, weight: int, has_failed: bool) -> None:
        if not timer.is_ignored():
            statement = None if statements is None else statements.get(query, dialect, has_failed)
            profiler.count_query(
                now_ns() - weight * duration_ns, (SQL, statement, weight, 0) if weight > 1 else statement
            )

    def hook() -> None:
        native = sys.modules.get("phlareweb.agent._native")
        if native and not all(native.observe_queries(owner, name, observe, in_query) for name in names):
            report_unsupported(owner.__module__, "its queries are counted only through an ORM")

    profiler.when_running(hook)


def _hook_sqlite(profiler: ProcessProfiler, statements: StatementCache | None, sqlite3: Any) -> None:
    _hook_compiled_type(profiler, statements, "sqlite", sqlite3.Cursor, ("execute", "executemany", "executescript"))
    # These two bypass the cursor's methods.
    _hook_compiled_type(profiler, statements, "sqlite", sqlite3.Connection, ("execute", "executemany"))


def _hook_psycopg2(profiler: ProcessProfiler, statements: StatementCache | None, psycopg2: Any) -> None:
    _hook_compiled_type(profiler, statements, "postgresql", psycopg2.extensions.cursor, ("execute", "executemany"))


HOOKS = {
    "MySQLdb.cursors": partial(_hook_mysql, "BaseCursor", False),
    "aiomysql.cursors": partial(_hook_mysql, "Cursor", True),
    "asyncpg": _hook_asyncpg,
    "mysql.connector.cursor": partial(_hook_mysql, "MySQLCursor", False),
    "mysql.connector.cursor_cext": partial(_hook_mysql, "CMySQLCursor", False),
    "psycopg": _hook_psycopg,
    "psycopg2": _hook_psycopg2,
    "pymysql.cursors": partial(_hook_mysql, "Cursor", False),
    "sqlite3": _hook_sqlite,
}
