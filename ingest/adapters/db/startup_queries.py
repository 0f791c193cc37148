"""Reads what a process must know before it starts. Uses no models, so it also works before Django is set up."""

import os
from typing import Any

from django.db import DatabaseError, connection


def rows_at_start(statement: str) -> list[Any]:
    """Return the rows of a query, or none if the database is unavailable or not migrated, which may change later."""
    was_connected = connection.connection is not None
    if not was_connected and connection.vendor == "sqlite" and not os.path.exists(connection.settings_dict["NAME"]):
        return []  # connecting would create the file
    try:
        connection.ensure_connection()
        with connection.wrap_database_errors:  # the driver's cursor, because Django's warns if apps are not loaded
            return list(connection.connection.execute(statement).fetchall())
    except DatabaseError:
        return []
    finally:
        if not was_connected:
            connection.close()


def is_recorded_as_on(column: str) -> bool:
    """Return whether a mode of :class:`ingest.models.AccessRecord` is known to be on."""
    return any(is_on for [is_on] in rows_at_start(f"SELECT {column} FROM ingest_accessrecord"))
