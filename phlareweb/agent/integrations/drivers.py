"""Counts the SQL queries that a program sends directly through psycopg or asyncpg."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextvars import ContextVar
from functools import wraps
from typing import Any

from phlareweb.agent.calls import now_ns
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler

#: Whether an ORM's hook is counting the current query.
in_orm_query: ContextVar[bool] = ContextVar("phlare_in_orm_query", default=False)

#: What else these modules send is housekeeping: setting up, testing and resetting connections, BEGIN and COMMIT.
_INTERNAL_CALLERS = ("django.db.", "sqlalchemy.", "psycopg._typeinfo", "asyncpg.connection", "asyncpg.transaction")
_ASYNCPG_METHODS = ("execute", "executemany", "fetch", "fetchmany", "fetchrow", "fetchval")

#: Finds the query among the positional and keyword arguments of a method.
QueryGetter = Callable[[tuple[Any, ...], dict[str, Any]], object]


def _is_direct() -> bool:
    """Return whether the program itself called the hook that calls this function."""
    if in_orm_query.get():
        return False
    caller = sys._getframe(1).f_back
    return caller is None or not str(caller.f_globals.get("__name__")).startswith(_INTERNAL_CALLERS)


def _query_argument(arguments: tuple[Any, ...], keywords: dict[str, Any]) -> object:
    return arguments[1] if len(arguments) > 1 else keywords.get("query", keywords.get("command"))


def _prepared_query(arguments: tuple[Any, ...], _keywords: dict[str, Any]) -> object:
    return getattr(arguments[0], "_query", None)


def _counting(profiler: ProcessProfiler, statements: StatementCache | None, original: Callable[..., Any]) -> Any:
    @wraps(original)
    def execute(*arguments: Any, **keywords: Any) -> Any:
        if not _is_direct():
            return original(*arguments, **keywords)
        statement = None if statements is None else statements.get(_query_argument(arguments, keywords), "postgresql")
        start_ns = now_ns()
        try:
            return original(*arguments, **keywords)
        finally:
            profiler.count_query(start_ns, statement)

    return execute


def _counting_async(
    profiler: ProcessProfiler,
    statements: StatementCache | None,
    original: Callable[..., Any],
    query_of: QueryGetter = _query_argument,
) -> Any:
    @wraps(original)
    async def execute(*arguments: Any, **keywords: Any) -> Any:
        if not _is_direct():
            return await original(*arguments, **keywords)
        statement = None if statements is None else statements.get(query_of(arguments, keywords), "postgresql")
        start_ns = now_ns()
        try:
            return await original(*arguments, **keywords)
        finally:
            profiler.count_query(start_ns, statement)

    return execute


def _hook_psycopg(profiler: ProcessProfiler, statements: StatementCache | None, psycopg: Any) -> None:
    for class_name, name in (("Cursor", "execute"), ("Cursor", "executemany"), ("ServerCursor", "execute")):
        cursor, async_cursor = getattr(psycopg, class_name), getattr(psycopg, f"Async{class_name}")
        setattr(cursor, name, _counting(profiler, statements, getattr(cursor, name)))
        setattr(async_cursor, name, _counting_async(profiler, statements, getattr(async_cursor, name)))


def _hook_asyncpg(profiler: ProcessProfiler, statements: StatementCache | None, asyncpg: Any) -> None:
    prepared = asyncpg.prepared_stmt.PreparedStatement
    for owner, query_of in ((asyncpg.Connection, _query_argument), (prepared, _prepared_query)):
        for name in vars(owner).keys() & _ASYNCPG_METHODS:
            setattr(owner, name, _counting_async(profiler, statements, getattr(owner, name), query_of))


HOOKS = {"asyncpg": _hook_asyncpg, "psycopg": _hook_psycopg}
