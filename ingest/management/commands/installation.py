"""``phlareweb installation``: show whether the database and the bucket belong together, and resolve a mismatch."""

import shlex
from argparse import ArgumentParser
from collections.abc import Sequence
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError

from ingest.adapters.catalogue.bucket_metadata import RetentionDifference, retention_differences
from ingest.adapters.catalogue.identity_records import read_pairing
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application import installation
from ingest.management.operator_name import operator_name
from ingest.operations.identity import Mismatch, Pairing
from ingest.operations.types import Actor
from ingest.profiles.tenant_limits.limit_table import format_limit
from ingest.storage.files.errors import StorageError
from phlareweb.cli.output import printable
from phlareweb.common.text.units import counted


class Command(BaseCommand):
    """Shows the installation ids of the database and the bucket, or accepts a replaced database or bucket."""

    help = (
        "Show whether the database and the bucket belong together (exit code 1 if not). If one of them was "
        "lost, this command can also accept the current pair. Retention, compaction and backups are paused "
        "while the two do not match."
    )
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        parser.add_argument("action", choices=["status", "accept"], help="what to do")
        parser.add_argument(
            "--force",
            action="store_true",
            help="accept even if retention settings differ, or the bucket belongs to another installation",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the action."""
        try:
            pairing = read_pairing(blocks_bucket())
            differences = retention_differences(blocks_bucket()) if pairing.mismatch else []
            if options["action"] == "status":
                self._status(pairing, differences)
            else:
                self._accept(pairing, differences, options["force"])
        except (StorageError, DatabaseError) as error:
            raise CommandError(f"The bucket or the database is unavailable: {printable(str(error))}") from error

    def _status(self, pairing: Pairing, differences: Sequence[RetentionDifference]) -> None:
        own, stored = pairing.database, pairing.bucket
        self.stdout.write(f"database {own.database_id or '(no id)'}, paired with bucket {own.bucket_id or '(none)'}")
        self.stdout.write(
            f"bucket {stored.bucket_id}, paired with database {stored.database_id}" if stored else "bucket (no id)"
        )
        if pairing.mismatch is not None:
            raise CommandError(f"{pairing.mismatch.message} {pairing.mismatch.advice}{_commands(differences)}")
        if pairing.is_behind:
            self.stdout.write("The database is an older copy. A worker will bring it up to date from the bucket.")
        else:
            self.stdout.write("There is no mismatch.")

    def _accept(self, pairing: Pairing, differences: Sequence[RetentionDifference], force: bool) -> None:
        if pairing.mismatch is None:
            self.stdout.write("There is no mismatch.")
            return
        if pairing.mismatch is Mismatch.WRONG_BUCKET and not force:
            raise CommandError(
                f"{pairing.mismatch.message} {pairing.mismatch.advice} To take over the bucket, add --force."
            )
        if differences and not force:
            raise CommandError(
                "The database has different retention periods than before. Apply these settings and repeat "
                "the command, or add --force to keep the database's current "
                f"settings.{_commands(differences)}"
            )
        rebuilt = installation.accept(Actor(operator_name(), "manage.py"))
        self.stdout.write(
            f"{counted(rebuilt.blocks, 'block')} in the catalogue, {len(rebuilt.removed)} removed. Retention, "
            "compaction and backups resume."
        )


def _commands(differences: Sequence[RetentionDifference]) -> str:
    """Return the ``manage.py`` commands that restore the recorded retention settings, one command per line."""
    settings = []
    for difference in differences:
        value = "default" if difference.recorded is None else format_limit(difference.setting, difference.recorded)
        settings.append((difference.tenant, difference.setting.option, value))
    lines = "".join(f"\n  phlareweb tenant set {shlex.join(words)}" for words in settings)
    return "\n".join(map(printable, lines.split("\n")))
