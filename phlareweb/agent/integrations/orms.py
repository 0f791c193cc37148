"""Counts the SQL queries of Django and SQLAlchemy."""

from __future__ import annotations

import sys
from typing import Any

from phlareweb.agent.integrations.drivers import QUERY, query_classifier
from phlareweb.agent.integrations.operations import Outcome, Timing, timed
from phlareweb.agent.integrations.statements import StatementCache
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import awaiting
from phlareweb.agent.weak import WeakIdentityMap
from phlareweb.agent.wrapping import wrap


def _hook_django(profiler: ProcessProfiler, statements: StatementCache | None, module: Any) -> None:
    classify = query_classifier(statements)

    def execute(cursor: Any, sql: Any) -> Timing | None:
        return timed(profiler, QUERY, classify, (sql, cursor.db.vendor, cursor.cursor))

    wrap(module.CursorWrapper, "_execute_with_wrappers", around=execute)


def _hook_asgiref(profiler: ProcessProfiler, _statements: StatementCache | None, module: Any) -> None:
    """Hook asgiref, so that each query of Django's asynchronous ORM is attributed to the code that awaits the query.

    Such a query runs in another thread, whose own stack contains no application frames.
    """

    def awaiting_site() -> object:
        return profiler.call_site()

    wrap(module.SyncToAsync, "__call__", assigns=(awaiting, awaiting_site), is_async=True)


def _hook_sqlalchemy(profiler: ProcessProfiler, statements: StatementCache | None, module: Any) -> None:
    """Hook the dialects. A listener would switch on SQLAlchemy's events, and miss the end of an interrupted query."""
    classify = query_classifier(statements)
    is_hooked: WeakIdentityMap[bool] = WeakIdentityMap()  # by class

    def classify_async(timing: Timing, result: Any, error: BaseException | None) -> Outcome:
        # The query runs in a greenlet. The coroutines that await it are in the greenlet's parent.
        timing.suspended = getattr(sys.modules["greenlet"].getcurrent().parent, "gr_frame", None)
        return classify(timing, result, error)

    def execute(dialect: Any, cursor: Any, statement: Any) -> Timing | None:
        detail = statement, dialect.name, cursor
        return timed(profiler, QUERY, classify_async if dialect.is_async else classify, detail)

    def hook_dialects(dialect_class: Any) -> None:
        if not is_hooked.get(dialect_class):
            is_hooked.set(dialect_class, True)
            for name in vars(dialect_class).keys() & {"do_execute", "do_execute_no_params", "do_executemany"}:
                wrap(dialect_class, name, around=execute)
            if "initialize" in vars(dialect_class):  # its queries for the server's version and settings do not count
                wrap(dialect_class, "initialize", around=lambda: timed(profiler, QUERY, lambda *_: False))
        for subclass in dialect_class.__subclasses__():
            hook_dialects(subclass)

    hook_dialects(module.DefaultDialect)
    wrap(module.DefaultDialect, "__init__", before=lambda: hook_dialects(module.DefaultDialect))  # those imported since


HOOKS = {
    "asgiref.sync": _hook_asgiref,
    "django.db.backends.utils": _hook_django,
    "sqlalchemy.engine.default": _hook_sqlalchemy,
}
