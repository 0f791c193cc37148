"""``phlareweb restore``: restore a backup, or only its database, into an installation that is not running."""

from argparse import ArgumentParser
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.management import call_command
from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError

from ingest.adapters.catalogue.database_copy import DatabaseCopy
from ingest.adapters.catalogue.identity_records import bucket_identity
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application.backup import is_running, keep_modes, modes_in_force
from ingest.application.installation import finish_restore
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.folder import SETTINGS_FILE
from ingest.maintenance.backup.restore import RestoreResult, RestoreTarget, restore, restore_database
from ingest.management.progress import show_progress
from ingest.management.typed_options import whole_number
from ingest.storage.files.errors import StorageError
from phlareweb.cli.output import printable
from phlareweb.common.text.units import counted


class Command(BaseCommand):
    """Restores a backup."""

    help = (
        "Verify a backup and restore its bucket, database and keys into an empty installation, which may have "
        "another kind of database or bucket. If the "
        "bucket still exists, the database can be restored alone. Start the server afterwards. If the "
        "command is interrupted, run it again."
    )
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument("folder", type=Path, help="a folder created by `phlareweb backup`")
        parser.add_argument("--generation", type=whole_number, help="restore this generation instead of the latest")
        mode = parser.add_mutually_exclusive_group()
        mode.add_argument(
            "--database-only",
            action="store_true",
            help=(
                "replace only the database, and leave the bucket's blocks unchanged; a copy of the current "
                "database is saved"
            ),
        )
        mode.add_argument("--skip-damaged", action="store_true", help="leave out blocks that are damaged in the backup")

    def handle(self, *args: Any, **options: Any) -> None:
        """Restore, and report what was restored."""
        if is_running():
            raise CommandError("A server is using this installation. Stop the server first.")
        folder: Path = options["folder"].absolute()
        finish = partial(self._finish, folder, options["database_only"], modes_in_force())
        target = RestoreTarget(DatabaseCopy(), blocks_bucket(), settings.DATA_DIR, finish)
        try:
            if options["database_only"]:
                result = self._restore_database(folder, target, options["generation"])
                restored = f"The database of {result.manifest.began_at} is restored."
            else:
                result = restore(folder, target, show_progress, options["generation"], options["skip_damaged"])
                for path in result.skipped:
                    self.stderr.write(f"skipped, because it is damaged: {printable(path)}")
                restored = f"The backup of {result.manifest.began_at} is restored"
                restored += f", without {counted(len(result.skipped), 'damaged folder')}." if result.skipped else "."
                restored += (
                    " Check the tokens and users: access that was revoked after the last backup may be valid again."
                )
        except (BackupError, StorageError, OSError, DatabaseError) as error:
            raise CommandError(printable(str(error))) from error
        self.stdout.write(
            f"{restored} Start the server. Its previous environment variables are in {result.files / SETTINGS_FILE}."
        )

    def _restore_database(self, folder: Path, target: RestoreTarget, generation: int | None) -> RestoreResult:
        aside = settings.DATA_DIR / datetime.now(UTC).strftime("replaced-database-%Y%m%dT%H%M%S.%fZ")
        result = restore_database(folder, target, bucket_identity(target.bucket), aside, generation)
        if aside.exists():
            self.stdout.write(f"The previous database is in {aside}.")
        return result

    def _finish(self, folder: Path, only_database: bool, modes: set[str]) -> None:
        call_command("migrate", interactive=False, verbosity=0)
        keep_modes(folder, modes)
        mismatch = finish_restore(only_database).mismatch
        if mismatch is not None:
            self.stderr.write(f"{mismatch.message} {mismatch.advice}")
        if not only_database:
            with suppress(SystemExit):  # leftovers from the original bucket are reported, but do not fail the restore
                call_command("verify", "--quick", stdout=self.stdout, stderr=self.stderr)
