"""``manage.py migrate``, modified to ignore changed help texts and to recover an empty or outdated database from the
bucket.
"""

from __future__ import annotations

import sys
from importlib import import_module

from django.core.management.commands import migrate
from django.db import DatabaseError, connection

from ingest.adapters.catalogue import identity_records
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.storage.files.errors import StorageError
from phlareweb.management.schema_changes import SchemaChanges


class Command(migrate.Command):
    """Applies migrations, then checks the database against the bucket."""

    autodetector = SchemaChanges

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
        # Older versions wrote no identity to the bucket, so only its blocks show that such a bucket has been used.
        is_replacement = (
            is_new and pairing.bucket is None and any(key.endswith("/meta.json") for key in bucket.list(""))
        )
        if not (is_replacement or pairing.is_behind):
            return
        # Imported lazily, because this module loads the storage engine, which a normal start does not need.
        installation = import_module("ingest.wiring.installation")
        if is_replacement:
            identity_records.update_database_identity(is_replacement=True)
            installation.recover_database()
        incident = installation.recover_if_behind().incident
        self.stdout.write("The catalogue and the deletions were recovered from the bucket.")
        if incident is not None:
            self.stderr.write(f"{incident.message} {incident.advice}")
