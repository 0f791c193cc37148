"""``phlareweb compaction``: lists compaction jobs, runs them now, or retries failed jobs."""

from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError

from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.application.installation import require_consistency
from ingest.jobs.compaction import carry_out_all
from ingest.maintenance.compaction.ports import CompactionDatabaseError
from ingest.management.typed_options import whole_number
from ingest.operations.identity import MismatchError
from ingest.storage.files.errors import StorageError
from phlareweb.common.text.units import counted


class Command(BaseCommand):
    """Shows and runs compaction."""

    help = "Show pending compaction jobs, run them now, or retry jobs that were quarantined after repeated failures."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        parser.add_argument("action", choices=["status", "run", "retry"], help="what to do")
        parser.add_argument("--job", type=whole_number, help="retry only this job")

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the action."""
        try:
            match options["action"]:
                case "status":
                    self._status()
                case "run":
                    self._run()
                case "retry":
                    count = OrmCompaction().retry(options["job"])
                    self.stdout.write(f"{counted(count, 'job')} will be planned again")
        except (CompactionDatabaseError, MismatchError, StorageError, DatabaseError) as error:
            raise CommandError(str(error)) from error

    def _status(self) -> None:
        jobs = OrmCompaction().jobs()
        for job in jobs:
            self.stdout.write(str(job))
        self.stdout.write(counted(len(jobs), "job"))

    def _run(self) -> None:
        require_consistency()
        for done in carry_out_all():
            reason = f": {done.reason}" if done.reason else f", {counted(done.blocks, 'block')}"
            merged = counted(len(done.claim.sources), "block")
            self.stdout.write(f"job {done.claim.job}, {merged} of {done.claim.tenant}: {done.outcome}{reason}")
