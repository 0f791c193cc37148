"""Counts the SQL queries that a program sends directly through a database driver."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import lru_cache, partial
from types import FrameType
from typing import Any

from phlareweb.agent.calls import now_ns
from phlareweb.agent.import_hooks import report_unsupported
from phlareweb.agent.integrations.connections import query_outcome
from phlareweb.agent.integrations.operations import Classifier, Outcome, Timing, current_timing, timed
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import SQL
from phlareweb.agent.wrapping import wrap

#: The subject of every query, so that only the outermost hook counts it. ``native/drivers.c`` has the same value.
QUERY = "query"

#: What else these modules send is housekeeping: setting up, testing and resetting connections, BEGIN and COMMIT.
#: aiosqlite's thread knows neither the call nor whether an ORM is counting.
_INTERNAL_CALLERS = (
    *("django.db.", "sqlalchemy.", "psycopg._typeinfo", "asyncpg.connection", "asyncpg.transaction"),
    *("MySQLdb.connections", "aiomysql.connection", "mysql.connector.", "pymysql.connections", "aiosqlite."),
)
#: These modules call a driver on behalf of their own caller.
_WRAPPERS = ("phlareweb.agent.", "ddtrace.", "newrelic.", "opentelemetry.", "sentry_sdk.", "wrapt.", "psycopg2.extras")
_ASYNCPG_METHODS = ("execute", "executemany", "fetch", "fetchmany", "fetchrow", "fetchval")


def query_classifier(statements: StatementCache | None) -> Classifier:
    """Return the classifier of timings whose detail is a query, its dialect and the driver's cursor."""

    def classify(timing: Timing, _result: Any, error: BaseException | None) -> Outcome:
        query, dialect, cursor = timing.detail
        if dialect != "sqlite":
            timing.outcome = query_outcome(cursor, error)
        return None if statements is None else statements.get(query, dialect, error is not None)

    return classify


@lru_cache(maxsize=4096)
def _is_internal(module: str) -> bool | None:
    """Return whether a module is one of ``_INTERNAL_CALLERS``, or None if it is one of ``_WRAPPERS``."""
    return None if module.startswith(_WRAPPERS) else module.startswith(_INTERNAL_CALLERS)


def _is_housekeeping(own_frames: int) -> bool:
    """Return whether the code that has called the driver is internal.

    ``own_frames`` are those of the profiler below this one. They are skipped: reading a frame creates an object.
    """
    caller = sys._getframe(own_frames).f_back
    while caller is not None:
        if (is_internal := _is_internal(str(caller.f_globals.get("__name__")))) is not None:
            return is_internal
        caller = caller.f_back
    return False


def _query_hook(
    profiler: ProcessProfiler, statements: StatementCache | None, dialect: str
) -> Callable[[Any, Any], Timing | None]:
    classify = query_classifier(statements)

    def execute(cursor: Any, query: Any) -> Timing | None:
        timing = timed(profiler, QUERY, classify, (query, dialect, cursor))
        return None if timing is None or _is_housekeeping(own_frames=2) else timing

    return execute


def _hook_psycopg(profiler: ProcessProfiler, statements: StatementCache | None, psycopg: Any) -> None:
    def wait_for_pipeline(connection: Any) -> Timing | None:
        """In pipeline mode, ``execute`` only sends. A later fetch, commit or sync waits for all queries so far."""
        return timed(profiler, QUERY, _time_only) if getattr(connection, "_pipeline", None) else None

    execute = _query_hook(profiler, statements, "postgresql")
    for prefix, is_async in (("", False), ("Async", True)):
        for class_name, name in (("Cursor", "execute"), ("Cursor", "executemany"), ("ServerCursor", "execute")):
            wrap(getattr(psycopg, prefix + class_name), name, around=execute, is_async=is_async)
        wrap(getattr(psycopg, f"{prefix}Connection"), "wait", around=wait_for_pipeline)


def _hook_asyncpg(profiler: ProcessProfiler, statements: StatementCache | None, asyncpg: Any) -> None:
    execute, prepared = _query_hook(profiler, statements, "postgresql"), asyncpg.prepared_stmt.PreparedStatement
    for name in vars(asyncpg.Connection).keys() & _ASYNCPG_METHODS:
        wrap(asyncpg.Connection, name, around=execute, is_async=True)
    for name in vars(prepared).keys() & _ASYNCPG_METHODS:
        wrap(prepared, name, around=lambda statement: execute(statement, statement._query), is_async=True)


def _hook_mysql(
    class_name: str, is_async: bool, profiler: ProcessProfiler, statements: StatementCache | None, module: Any
) -> None:
    execute, base = _query_hook(profiler, statements, "mysql"), getattr(module, class_name)
    for cursor in {kind for kind in vars(module).values() if isinstance(kind, type) and issubclass(kind, base)}:
        for name in vars(cursor).keys() & {"execute", "executemany"}:
            wrap(cursor, name, around=execute, is_async=is_async)


def _hook_compiled_type(
    profiler: ProcessProfiler, statements: StatementCache | None, dialect: str, owner: type, names: tuple[str, ...]
) -> None:
    """Let the C extension time the methods of an immutable type, if the profiler uses that extension."""

    def observe(cursor: object, query: object, duration_ns: int, weight: int, error: BaseException | None) -> None:
        if not _is_housekeeping(own_frames=1):
            statement = None if statements is None else statements.get(query, dialect, error is not None)
            operation = (SQL, statement, weight, 0) if weight > 1 else statement
            outcome = None if dialect == "sqlite" else query_outcome(cursor, error)
            profiler.count_query(now_ns() - weight * duration_ns, operation, None, outcome)

    _observe_methods(profiler, owner, names, observe)


def _observe_methods(
    profiler: ProcessProfiler, owner: type, names: tuple[str, ...], observe: Callable[..., None]
) -> None:
    def hook() -> None:
        native = sys.modules.get("phlareweb.agent._native")
        if native and not all(native.observe_queries(owner, name, observe, current_timing) for name in names):
            report_unsupported(owner.__module__, "its queries are counted only through an ORM")

    profiler.when_running(hook)


def _hook_sqlite(profiler: ProcessProfiler, statements: StatementCache | None, sqlite3: Any) -> None:
    _hook_compiled_type(profiler, statements, "sqlite", sqlite3.Cursor, ("execute", "executemany", "executescript"))
    # These two bypass the cursor's methods.
    _hook_compiled_type(profiler, statements, "sqlite", sqlite3.Connection, ("execute", "executemany"))

    def observe_fetch(_cursor: object, _size: object, duration_ns: int, *_rest: object) -> None:
        """SQLite runs a query only up to its first row, and does the rest while the rows are fetched."""
        if not _is_in_aiosqlite(sys._getframe().f_back):
            profiler.count_query(now_ns() - duration_ns, (SQL, None, 0, 0))

    _observe_methods(profiler, sqlite3.Cursor, ("fetchall", "fetchmany"), observe_fetch)


def _is_in_aiosqlite(frame: FrameType | None) -> bool:
    return frame is not None and str(frame.f_globals.get("__name__")).startswith("aiosqlite.")


def _hook_aiosqlite(profiler: ProcessProfiler, statements: StatementCache | None, core: Any) -> None:
    """Time the method through which a coroutine has the connection's thread call ``sqlite3``."""
    classify = query_classifier(statements)

    def execute(connection: Any, function: Any, query: Any) -> Timing | None:
        is_query = "execute" in (name := getattr(function, "__name__", ""))
        if not (is_query or name.startswith("fetch")):
            return None
        caller = sys._getframe(1).f_back
        while caller is not None and _is_in_aiosqlite(caller):
            caller = caller.f_back
        if caller is not None and _is_internal(str(caller.f_globals.get("__name__"))):
            return None
        return timed(profiler, QUERY, classify if is_query else _time_only, (query, "sqlite", connection))

    wrap(core.Connection, "_execute", around=execute)


def _time_only(*_arguments: object) -> Outcome:
    """Classify a wait for the results of a query that has been counted already."""
    return SQL, None, 0, 0


def _hook_psycopg2(profiler: ProcessProfiler, statements: StatementCache | None, psycopg2: Any) -> None:
    _hook_compiled_type(profiler, statements, "postgresql", psycopg2.extensions.cursor, ("execute", "executemany"))


HOOKS = {
    "MySQLdb.cursors": partial(_hook_mysql, "BaseCursor", False),
    "aiomysql.cursors": partial(_hook_mysql, "Cursor", True),
    "aiosqlite.core": _hook_aiosqlite,
    "asyncpg": _hook_asyncpg,
    "mysql.connector.cursor": partial(_hook_mysql, "MySQLCursor", False),
    "mysql.connector.cursor_cext": partial(_hook_mysql, "CMySQLCursor", False),
    "psycopg": _hook_psycopg,
    "psycopg2": _hook_psycopg2,
    "pymysql.cursors": partial(_hook_mysql, "Cursor", False),
    "sqlite3": _hook_sqlite,
}
