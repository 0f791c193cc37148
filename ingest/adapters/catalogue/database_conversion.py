"""Restores a backup of SQLite into PostgreSQL, or one of PostgreSQL into SQLite.

The target gets the schema that the backup's migrations describe, and then every row with its id. So a backup with an
older schema is converted as it is, and migrated afterwards like any restored database.

No id is ever assigned twice, so each sequence continues where it was. A token retains the id of its deleted owner, and
would otherwise belong to the next new user.

A backup is converted to the other kind of database by replaying its migrations there and copying its rows. That keeps
every id, and works for backups of earlier releases. ``dumpdata`` would need a running database of the source's kind,
and rounds times to milliseconds.
"""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import Any, Final

from django.core.management.color import no_style
from django.db import DatabaseError, connection, models, transaction
from django.db.migrations.executor import MigrationExecutor
from django.db.migrations.loader import MigrationLoader
from django.db.migrations.recorder import MigrationRecorder

from ingest.adapters.catalogue.snapshot_tables import SEQUENCES_TABLE, RowReader, open_snapshot
from ingest.maintenance.backup.errors import BackupError

#: Rows per statement. A row may be an uploaded file of several megabytes.
_BATCH_ROWS: Final = 50
_MIGRATIONS_TABLE: Final = MigrationRecorder.Migration._meta.db_table


def check_convertible(source: Path) -> None:
    """Raise BackupError unless this release knows the backup's schema, and this database can store its values."""
    with open_snapshot(source) as read_rows:
        loader = MigrationLoader(None)
        for model in _tables(loader.project_state(_latest_migrations(read_rows, loader)).apps):
            for _ in _converted_rows(read_rows, model):
                pass


def convert(source: Path) -> None:
    """Replace the database's content with a backup's, in one transaction. Raises BackupError and DatabaseError.

    A SQLite file must be new. No other process may use the database meanwhile.
    """
    with open_snapshot(source) as read_rows, connection.constraint_checks_disabled(), transaction.atomic():
        if connection.vendor == "postgresql":
            for table in (*connection.introspection.django_table_names(), _MIGRATIONS_TABLE):
                _execute(f"DROP TABLE IF EXISTS {connection.ops.quote_name(table)} CASCADE")
        executor = MigrationExecutor(connection)
        tables = _tables(executor.migrate(_latest_migrations(read_rows, executor.loader)).apps)
        for model in tables:
            _copy_table(read_rows, model)
        for statement in connection.ops.sequence_reset_sql(no_style(), tables):
            _execute(statement)
        _continue_sequences(read_rows, tables)


def _continue_sequences(read_rows: RowReader, tables: list[Any]) -> None:
    """Advance each sequence past the ids of deleted rows."""
    last_ids = {row["name"]: row["seq"] for row in read_rows(SEQUENCES_TABLE)}
    with connection.cursor() as cursor:
        for model in [model for model in tables if model._meta.auto_field]:
            table, column = model._meta.db_table, model._meta.pk.column
            cursor.execute(f"SELECT max({connection.ops.quote_name(column)}) FROM {connection.ops.quote_name(table)}")
            if last_ids.get(table, 0) <= (cursor.fetchone()[0] or 0):
                continue
            if connection.vendor == "postgresql":
                cursor.execute("SELECT setval(pg_get_serial_sequence(%s, %s), %s)", [table, column, last_ids[table]])
            else:
                cursor.execute("DELETE FROM sqlite_sequence WHERE name = %s", [table])
                cursor.execute("INSERT INTO sqlite_sequence (name, seq) VALUES (%s, %s)", [table, last_ids[table]])


def _latest_migrations(read_rows: RowReader, loader: MigrationLoader) -> list[tuple[str, str]]:
    """Return the backup's migrations on which none of its others depends."""
    applied = {(row["app"], row["name"]) for row in read_rows(_MIGRATIONS_TABLE) if row["app"] in loader.migrated_apps}
    if unknown := sorted(applied - loader.graph.nodes.keys()):
        raise BackupError(f"The backup has the migration {unknown[0][1]} of a later version. Restore it with that one.")
    return sorted(
        key for key in applied if not any(child.key in applied for child in loader.graph.node_map[key].children)
    )


def _tables(apps: Any) -> list[Any]:
    return [model for model in apps.get_models(include_auto_created=True) if not model._meta.proxy]


def _copy_table(read_rows: RowReader, model: Any) -> None:
    """Insert rows with SQL, because the ORM would replace their creation times with the current time."""
    table, fields = connection.ops.quote_name(model._meta.db_table), model._meta.local_concrete_fields
    columns = ", ".join(connection.ops.quote_name(field.column) for field in fields)
    statement = f"INSERT INTO {table} ({columns}) VALUES ({', '.join(['%s'] * len(fields))})"
    rows = _converted_rows(read_rows, model)
    try:
        with connection.cursor() as cursor:
            while batch := list(islice(rows, _BATCH_ROWS)):
                cursor.executemany(statement, batch)
    except DatabaseError as error:
        raise BackupError(f"The table {table} cannot be restored: {error}") from error


def _converted_rows(read_rows: RowReader, model: Any) -> Iterator[list[Any]]:
    """Yield a table's rows as parameters for this database."""
    for row in read_rows(model._meta.db_table):
        values = {field: _python_value(field, row[field.column]) for field in model._meta.local_concrete_fields}
        for field, value in values.items():
            if connection.vendor == "postgresql" and (problem := _problem_in_postgresql(field, value)):
                raise BackupError(
                    f"PostgreSQL cannot store the column {field.column} of row {row[model._meta.pk.column]} in "
                    f"{model._meta.db_table}: {problem}. Correct or delete that row, and make a new backup."
                )
        yield [field.get_db_prep_save(value, connection) for field, value in values.items()]


def _python_value(field: Any, stored: Any) -> Any:
    """Convert a value from SQLite's representation, or from PostgreSQL's text."""
    if stored is None:
        return None
    if isinstance(field, models.BinaryField):
        return bytes.fromhex(stored.removeprefix("\\x")) if isinstance(stored, str) else stored
    if isinstance(field, models.JSONField):
        return json.loads(str(stored))
    if isinstance(field, models.DurationField) and isinstance(stored, int):
        return timedelta(microseconds=stored)
    value = field.to_python(stored)
    return value.replace(tzinfo=UTC) if isinstance(value, datetime) and value.tzinfo is None else value


def _problem_in_postgresql(field: Any, value: Any) -> str:
    """Return why PostgreSQL rejects a value that SQLite has accepted, or an empty string."""
    if not isinstance(value, str):
        return ""
    if "\0" in value:
        return "it contains a NUL character"
    is_too_long = isinstance(field, models.CharField) and len(value) > field.max_length
    return f"it has more than {field.max_length} characters" if is_too_long else ""


def _execute(statement: str) -> None:
    with connection.cursor() as cursor:
        cursor.execute(statement)
