"""``manage.py migrate``, modified to survive a kill, to ignore changed help texts, and to recover an empty or outdated
database from the bucket.
"""

import sys
from contextlib import ExitStack, nullcontext
from typing import Any

from django.core.management.base import CommandParser
from django.core.management.commands import migrate
from django.db import DatabaseError, connection
from django.db.migrations import Migration

from ingest.adapters.catalogue import identity_records, storage_format
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.models import StorageFormatRecord
from ingest.storage.files.errors import StorageError
from phlareweb.server.management.atomic_migrations import record_interrupted_migrations, schema_transaction
from phlareweb.server.management.schema_changes import SchemaChanges


class Command(migrate.Command):
    """Applies migrations, then checks the database against the bucket."""

    autodetector = SchemaChanges

    def add_arguments(self, parser: CommandParser) -> None:
        super().add_arguments(parser)
        parser.add_argument(
            "--finish-upgrade",
            action="store_true",
            help="Start using the storage formats of this version. Run this once no earlier version is running.",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Migrate. A new database uses the current storage formats at once, and any other only on request."""
        is_new = not any(name.startswith("ingest_") for name in connection.introspection.table_names())
        is_dry_run = options["plan"] or options["check_unapplied"]
        if not (is_new or is_dry_run):
            record_interrupted_migrations()
        # A new database is created in one transaction, so that it is still new after a kill.
        with schema_transaction() if is_new else nullcontext(), ExitStack() as self._transaction:
            super().handle(*args, **options)
            if is_dry_run or not _has_format_table():
                return
            if is_new or options["finish_upgrade"]:
                storage_format.finish_upgrade()
            elif options["verbosity"] and not storage_format.is_upgrade_finished():
                self.stdout.write("Once all processes run this version, run `phlareweb migrate --finish-upgrade`.")

    def migration_progress_callback(self, action: str, migration: Migration | None = None, fake: bool = False) -> None:
        """Apply and record each migration in one transaction."""
        if action in ("apply_start", "unapply_start") and migration is not None and migration.atomic:
            self._transaction.enter_context(schema_transaction())
        elif action in ("apply_success", "unapply_success"):
            self._transaction.close()
        super().migration_progress_callback(action, migration, fake)

    def run_from_argv(self, argv: list[str]) -> None:
        """Migrate, then compare the database with the bucket, so that no query uses a stale catalogue.

        The comparison only runs from the command line, not when tests create their databases.
        """
        try:
            had_identity_table, had_data = identity_records.is_migrated(), identity_records.has_data()
        except DatabaseError as error:
            sys.exit(f"The database cannot be used: {' '.join(str(error).split())}")
        super().run_from_argv(argv)
        is_dry_run = not {"--check", "--plan"}.isdisjoint(argv)
        try:
            if identity_records.is_migrated() and not is_dry_run:
                self._compare(
                    is_new=not (had_identity_table or had_data), is_upgrade=had_data and not had_identity_table
                )
        except StorageError as error:
            self.stderr.write(
                f"The bucket is unavailable, so a worker will check later that it matches the database: {error}"
            )
        connection.close()

    def _compare(self, is_new: bool, is_upgrade: bool) -> None:
        bucket = blocks_bucket()
        pairing = identity_records.read_pairing(bucket)
        # If the database is a copy from before the upgrade, it adopts the id that the bucket has recorded.
        if is_upgrade and pairing.bucket is not None:
            identity_records.update_database_identity(database_id=pairing.bucket.database_id)
        # If a bucket has no identity, only its blocks show that it has been used.
        is_replacement = (
            is_new and pairing.bucket is None and any(key.endswith("/meta.json") for key in bucket.list(""))
        )
        if not (is_replacement or pairing.is_behind):
            return
        # Imported lazily, because this module loads the storage engine, which a normal start does not need.
        from ingest.application import installation

        if is_replacement:
            identity_records.update_database_identity(is_replacement=True)
            installation.recover_database()
        mismatch = installation.recover_if_behind().mismatch
        self.stdout.write("The catalogue and the deletions were recovered from the bucket.")
        if mismatch is not None:
            self.stderr.write(f"{mismatch.message} {mismatch.advice}")


def _has_format_table() -> bool:
    """Return whether the table of storage formats has all its columns. It does not after a partial migration."""
    table = StorageFormatRecord._meta
    if table.db_table not in connection.introspection.table_names():
        return False
    with connection.cursor() as cursor:
        return len(connection.introspection.get_table_description(cursor, table.db_table)) >= len(table.fields)
