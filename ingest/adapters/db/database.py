"""Database helpers for adapters: connection handling in long-lived threads, and error translation."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from django.db import DEFAULT_DB_ALIAS, DatabaseError, connections


def renew() -> None:
    """Close this thread's connection if it is broken or too old, unless it is in a transaction.

    Django does the same around each request. Background threads must call this function before they use the database.
    """
    for connection in connections.all(initialized_only=True):
        if not connection.in_atomic_block:
            connection.close_if_unusable_or_obsolete()


def release_connection() -> None:
    """Return this thread's connection to the pool, before a potentially long wait.

    Does nothing if there is no pool (SQLite).
    """
    if connections[DEFAULT_DB_ALIAS].settings_dict.get("MAX_CONNECTIONS"):
        renew()


def rows_of(sql: str, *values: str | int) -> list[tuple[Any, ...]]:
    """Run raw SQL and return the rows. Raises django.db.DatabaseError.

    Use this on hot paths. The ORM takes a millisecond to build a query, which is many times longer than the query takes
    to run.
    """
    with connections[DEFAULT_DB_ALIAS].cursor() as cursor:
        cursor.execute(sql, values)
        return list(cursor.fetchall())


@contextmanager
def database(trouble: Callable[[str], Exception]) -> Iterator[None]:
    """Renew a broken connection, and translate database errors.

    A DatabaseError in the ``with`` block is re-raised as an exception of the class ``trouble``.
    """
    try:
        renew()
        yield
    except DatabaseError as error:
        raise trouble(f"The database is unavailable: {error}") from error
    finally:
        release_connection()
