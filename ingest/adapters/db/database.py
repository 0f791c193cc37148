"""The relational database behind adapters: connections of long-lived threads, and what trouble with it becomes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from django.db import DEFAULT_DB_ALIAS, DatabaseError, connections


def renew() -> None:
    """Drop this thread's connection if it broke or is old, unless a transaction is open on it.

    Django does so around requests; this is for threads that serve none, before they use the database.
    """
    for connection in connections.all(initialized_only=True):
        if not connection.in_atomic_block:
            connection.close_if_unusable_or_obsolete()


def give_back() -> None:
    """Let the other threads of the process have this one's connection, before a wait that may be long.

    Where none are shared (SQLite) each thread keeps its own.
    """
    if connections[DEFAULT_DB_ALIAS].settings_dict.get("MAX_CONNECTIONS"):
        renew()


def rows_of(sql: str, *values: str | int) -> list[tuple[Any, ...]]:
    """Return the rows of a query that is written out, for those that every question asks: Django takes a millisecond to
    write one, many times as long as the answer. Raises django.db.DatabaseError.
    """
    with connections[DEFAULT_DB_ALIAS].cursor() as cursor:
        cursor.execute(sql, values)
        return list(cursor.fetchall())


@contextmanager
def database(trouble: Callable[[str], Exception]) -> Iterator[None]:
    """Use the database; raises ``trouble(sentence)`` when it is away or refuses. A connection that broke is renewed."""
    try:
        renew()
        yield
    except DatabaseError as error:
        raise trouble(f"The database is unavailable: {error}") from error
    finally:
        give_back()
