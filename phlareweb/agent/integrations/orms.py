"""Counts the SQL queries of Django and SQLAlchemy.

The hooks use ``try`` instead of ``contextlib.suppress``, because ``try`` costs nothing unless an exception is raised.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from typing import Any

from phlareweb.agent.calls import now_ns
from phlareweb.agent.integrations.drivers import in_query
from phlareweb.agent.integrations.operations import report_uncounted
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import awaiting


def _hook_django(profiler: ProcessProfiler, statements: StatementCache | None, signals: Any) -> None:
    def count_query(execute: Callable[..., Any], sql: Any, parameters: Any, many: Any, context: Any) -> Any:
        statement = None if statements is None else statements.get(sql, context["connection"].vendor)
        in_query.set(True)
        start_ns = now_ns()
        try:
            return execute(sql, parameters, many, context)
        except BaseException:
            statement = None if statements is None else statements.get(sql, context["connection"].vendor, True)
            raise
        finally:
            in_query.set(False)
            try:
                profiler.count_query(start_ns, statement)
            except Exception as error:
                report_uncounted(error)

    def on_connection(connection: Any = None, **_keywords: Any) -> None:
        wrappers = getattr(connection, "execute_wrappers", None)
        if type(wrappers) is list and count_query not in wrappers:
            wrappers.insert(0, count_query)  # not last: an open `execute_wrapper` block removes the last one

    signals.connection_created.connect(on_connection, weak=False)
    # The program may have connected before it started the profiler. Asking too early would load its settings.
    connections = getattr(sys.modules["django.db"], "connections", None)
    if connections is not None and "settings" in vars(connections):
        for connection in connections.all(initialized_only=True):
            on_connection(connection)


def _hook_asgiref(profiler: ProcessProfiler, _statements: StatementCache | None, module: Any) -> None:
    """Hook asgiref, so that each query of Django's asynchronous ORM is attributed to the code that awaits the query.

    Such a query runs in another thread, whose own stack contains no application frames.
    """
    original = module.SyncToAsync.__call__

    @wraps(original)
    async def call_in_thread(function: Any, /, *arguments: Any, **keywords: Any) -> Any:
        outer = awaiting.get()
        try:
            awaiting.set(profiler.call_site())
        except Exception as error:
            report_uncounted(error)
        try:
            return await original(function, *arguments, **keywords)
        finally:
            awaiting.set(outer)

    module.SyncToAsync.__call__ = call_in_thread


def _hook_sqlalchemy(profiler: ProcessProfiler, statements: StatementCache | None, sqlalchemy: Any) -> None:
    # By the address of the connection, which runs one statement at a time.
    started: dict[int, tuple[str | None, int]] = {}

    def before_query(connection: Any, _cursor: Any, statement: Any, parameters: Any, *_more: Any) -> tuple[Any, Any]:
        in_query.set(True)
        started[id(connection)] = (
            None if statements is None else statements.get(statement, connection.dialect.name),
            now_ns(),
        )
        return statement, parameters

    def after_query(connection: Any, *_more: Any) -> None:
        in_query.set(False)
        try:
            # An asynchronous query runs in a greenlet. The coroutines that await it are in the greenlet's parent.
            parent = sys.modules["greenlet"].getcurrent().parent if connection.dialect.is_async else None
            statement, start_ns = started.pop(id(connection), (None, now_ns()))
            profiler.count_query(start_ns, statement, None if parent is None else parent.gr_frame)
        except Exception as error:
            report_uncounted(error)

    def on_error(context: Any) -> None:
        if (query := started.get(id(connection := context.connection))) is not None:
            if statements is not None:
                started[id(connection)] = statements.get(context.statement, connection.dialect.name, True), query[1]
            after_query(connection)

    engine, listen = sqlalchemy.engine.Engine, sqlalchemy.event.listen
    listen(engine, "after_cursor_execute", after_query)
    listen(engine, "handle_error", on_error)
    listen(engine, "before_cursor_execute", before_query, retval=True)


HOOKS = {"asgiref.sync": _hook_asgiref, "django.db.backends.signals": _hook_django, "sqlalchemy": _hook_sqlalchemy}
