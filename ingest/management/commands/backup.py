"""``phlareweb backup``: copies all stored data to a folder."""

from argparse import ArgumentParser
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError

from ingest.application.backup import backup_source, mark_copy_as_older
from ingest.application.verification import report_damage
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.service import back_up
from ingest.management.operator_name import operator_name
from ingest.management.progress import show_progress
from ingest.operations.types import Actor
from ingest.storage.files.errors import StorageError
from phlareweb.cli.output import printable
from phlareweb.common.text.units import counted


class Command(BaseCommand):
    """Creates a backup, or updates an existing backup."""

    help = (
        "Copy the bucket, the database, the keys and the settings to a folder, whether or not the server is "
        "running. The backup contains all data that was acknowledged before it started. Each run verifies "
        "the copies and adds a generation."
    )
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument(
            "folder",
            type=Path,
            help="target folder, which must be empty or contain an earlier backup of this installation",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the backup, and report damaged or missing blocks."""
        folder: Path = options["folder"].absolute()
        try:
            source = backup_source(Actor(operator_name(), "manage.py"), folder)
            result = back_up(folder, source, lambda: datetime.now(UTC), show_progress)
        except (BackupError, StorageError, OSError) as error:
            raise CommandError(f"No backup was made. {printable(str(error))}") from error
        objects = result.objects
        report_damage(objects.problems | objects.only_in_backup)
        for path, reason in sorted(objects.only_in_backup.items()):
            self.stderr.write(
                printable(
                    f"only in the backup: {path}: {reason}. Copy the block's folder from the backup to the bucket."
                )
            )
        for path, reason in sorted(objects.problems.items()):
            self.stderr.write(printable(f"damaged or missing: {path}: {reason}"))
        if result.generation is None:
            raise CommandError(
                f"No backup was made: neither the bucket nor the backup has a good copy of "
                f"{counted(len(objects.problems), 'block')}. `phlareweb verify` says what to do."
            )
        with suppress(StorageError, DatabaseError):  # the next retention run does this too
            mark_copy_as_older()
        blocks = counted(result.generation.manifest.blocks, "block")
        if result.failing_tenants:
            raise CommandError(
                f"Generation {result.generation.number} in {folder} has {blocks}, but lacks the recent data of the "
                f"tenants whose uploads fail: {printable(', '.join(sorted(result.failing_tenants)))}. It is complete "
                "for all others. See /status for the error."
            )
        self.stdout.write(f"The backup is complete: generation {result.generation.number} in {folder} has {blocks}.")
