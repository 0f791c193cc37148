"""``phlareweb flush``: makes every ingester upload all its data, regardless of age."""

from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from ingest.application.ring import flush_all
from ingest.management.operator_name import operator_name
from ingest.operations.types import Actor
from ring.errors import NotReadyError


class Command(BaseCommand):
    """Requests a flush and waits until everything is uploaded."""

    help = (
        "Make every ingester upload all its data, and wait for the uploads to finish. Fails if acknowledged "
        "data could not be uploaded."
    )
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument(
            "--no-wait", action="store_true", help="return once the ingesters have received the command"
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Flush every ingester, even if some do not respond."""
        wait = not options["no_wait"]
        try:
            flushed = flush_all(Actor(operator_name(), "manage.py"), wait)
        except NotReadyError as error:
            raise CommandError(f"No ingester could be reached: {error}") from error
        for result in flushed.results:
            self.stdout.write(result.message)
        if not any(result.is_good for result in flushed.results):
            raise CommandError("No ingester could be reached." if not wait else "Nothing could be uploaded.")
        if wait and not flushed.is_complete:
            raise CommandError("Some data could not be uploaded.")
