"""Counts the SQL queries that a program sends directly through a database driver."""

from __future__ import annotations

from contextvars import ContextVar
from functools import partial
from typing import Any

from phlareweb.agent.integrations.operations import Invocation, OperationTimer
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler

#: Whether an ORM's hook or a driver's outer method is counting the current query.
in_query: ContextVar[bool] = ContextVar("phlare_in_query", default=False)

#: What else these modules send is housekeeping: setting up, testing and resetting connections, BEGIN and COMMIT.
_INTERNAL_CALLERS = ("django.db.", "sqlalchemy.", "psycopg._typeinfo", "asyncpg.connection", "asyncpg.transaction")
_ASYNCPG_METHODS = ("execute", "executemany", "fetch", "fetchmany", "fetchrow", "fetchval")


def _statement(statements: StatementCache | None, dialect: str, invocation: Invocation) -> str | None:
    if statements is None:
        return None
    arguments, keywords = invocation.arguments, invocation.keywords
    query = arguments[1] if len(arguments) > 1 else keywords.get("query", keywords.get("command"))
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


HOOKS = {"asyncpg": _hook_asyncpg, "psycopg": _hook_psycopg}
