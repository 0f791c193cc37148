"""``phlareweb verify``: checks the integrity of all stored data."""

from argparse import ArgumentParser
from itertools import chain
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError

from ingest.application.verification import get_derived_verifier, get_verifier, report_damage
from ingest.maintenance.retention.service import RetentionDatabaseError
from ingest.maintenance.verification.findings import BlockProblem, BlockProblemKind
from ingest.operations.identity import MismatchError
from ingest.storage.files.errors import StorageError
from phlareweb.cli.output import json_text, printable
from phlareweb.common.text.units import counted, quantity

#: Exit codes: problems were found; verification could not be completed.
_FOUND, _NOT_DONE = 1, 2


class Command(BaseCommand):
    """Verifies the bucket and the catalogue."""

    help = (
        "Compare the bucket with the catalogue, check the checksums and counts of every block, and look for "
        "leftover files. Changes no file, but has a worker compute damaged sums and roll-ups again. "
        "The exit code is 0 if everything is intact, 1 if there are "
        "findings, and 2 if the bucket or the database cannot be read."
    )
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument(
            "--quick", action="store_true", help="check only names, sizes and metadata, not the content"
        )
        parser.add_argument("--json", action="store_true", help="print JSON")

    def handle(self, *args: Any, **options: Any) -> None:
        """Verify the data, and print each problem with advice."""
        found: list[BlockProblem] = []
        try:
            verifier = get_verifier(is_thorough=not options["quick"])
            derived = get_derived_verifier(is_thorough=not options["quick"])
            for finding in chain(verifier.findings(), derived.findings()):
                found.append(finding)
                if not options["json"]:
                    self.stdout.write(
                        f"{finding.kind}  {printable(finding.folder)}: {printable(finding.detail)}. {finding.advice}"
                    )
        except (MismatchError, StorageError, RetentionDatabaseError, DatabaseError) as error:
            raise CommandError(
                f"The verification could not be completed: {printable(str(error))}", returncode=_NOT_DONE
            ) from error
        report_damage(
            {
                problem.folder: problem.detail
                for problem in found
                if problem.kind in (BlockProblemKind.LOST, BlockProblemKind.DAMAGED)
            }
        )
        looked = verifier.looked
        if options["json"]:
            rows = [
                {"kind": problem.kind, "folder": problem.folder, "detail": problem.detail, "advice": problem.advice}
                for problem in found
            ]
            self.stdout.write(json_text({"blocks": looked.blocks, "bytes": looked.size_bytes, "findings": rows}))
        else:
            size = quantity(looked.size_bytes, "bytes")
            self.stdout.write(f"{counted(looked.blocks, 'block')}, {size} verified: {counted(len(found), 'finding')}")
        if found:
            raise SystemExit(_FOUND)
