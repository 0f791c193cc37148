"""``manage.py migrate``, which misses no migration for a changed text, and no block for a lost database."""

from __future__ import annotations

import sys

from django.core.management import call_command
from django.core.management.commands import migrate
from django.db import DatabaseError, connection

from ingest.adapters.storages_bucket import blocks_bucket
from ingest.storage.files.errors import StorageError
from phlareweb.schema_changes import SchemaChanges


class Command(migrate.Command):
    """Bring the database to the state of the models."""

    autodetector = SchemaChanges

    def run_from_argv(self, argv: list[str]) -> None:
        """Also fill the catalogue of a new database from the bucket: until then queries would find nothing.

        Only on the command line, since tests make databases as well.
        """
        try:
            was_empty = not connection.introspection.table_names()
        except DatabaseError as error:
            sys.exit(f"The database cannot be used: {' '.join(str(error).split())}")
        super().run_from_argv(argv)
        if was_empty and connection.introspection.table_names() and _has_blocks():
            self.stdout.write("The database is new and the bucket has blocks: adding them to the catalogue.")
            call_command("catalogue", "rebuild", stdout=self.stdout, stderr=self.stderr)
        connection.close()


def _has_blocks() -> bool:
    try:
        return next(blocks_bucket().list(""), None) is not None
    except StorageError:  # workers compare both later
        return False
