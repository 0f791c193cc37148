"""``phlareweb deletions``: delete profiles by selector and time."""

import time
from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ValidationError
from django.core.management.base import CommandError
from django.db import DatabaseError

from ingest.application.deletions import (
    deletion_document,
    describe_matches,
    list_deletions,
    new_deletion,
    save_deletion,
)
from ingest.management.examples import CommandWithExamples
from ingest.management.operator_name import operator_name
from ingest.management.tenant_prompt import confirm_loss, is_interactive
from ingest.models import ProfileDeletion
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.reasons import Rejection
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, included_range
from ingest.wiring.processes import get_ring
from phlareweb.cli.output import json_text
from phlareweb.common.text.units import no_time, parse_time_ns, shown_ns
from phlareweb.common.time_units import NS_PER_MS
from ring.errors import NotReadyError

_EXAMPLES = """
Deleted profiles disappear from queries at once, including replicas that arrive later. General workers then remove them
from the bucket. A deletion cannot be undone.

examples:
  phlareweb deletions create team-a '{service_name="checkout"}' --from now-1d --dry-run
  phlareweb deletions create team-a '{service_name="checkout"}' --from 2026-12-19T08:00Z --until 2026-12-19T09:30Z
  phlareweb deletions list team-a
"""


class Command(CommandWithExamples):
    """Deletes profiles, and lists deletions."""

    help = "Delete profiles of a tenant by selector and time, and list deletions."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application
    examples = _EXAMPLES

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        actions = parser.add_subparsers(dest="action", required=True)
        create = actions.add_parser("create", help="delete profiles; this cannot be undone")
        create.add_argument("tenant", help="id of the tenant; use `anonymous` if multi-tenancy is off")
        create.add_argument("selector", help="selector of the series to delete, as in queries; {} selects all series")
        create.add_argument(
            "--from", dest="start", required=True, help="time of the first profile to delete, as in queries"
        )
        create.add_argument(
            "--until", default="now", help="end of the range in which profiles are deleted (default: now)"
        )
        create.add_argument("--dry-run", action="store_true", help="only count what would be deleted")
        create.add_argument("--yes", action="store_true", help="delete without confirmation, as without a terminal")
        listing = actions.add_parser("list", help="list deletions, newest first")
        listing.add_argument("tenant", nargs="?", help="list only the deletions of this tenant")
        listing.add_argument("--json", action="store_true", help="print JSON")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the action."""
        try:
            if options["action"] == "create":
                self._create(options)
            else:
                self._list(options["tenant"], options["json"])
        except DatabaseError as error:
            raise CommandError(f"The database is unavailable: {error}") from error

    def _create(self, options: dict[str, Any]) -> None:
        matchers = parse_selector(options["selector"])
        if isinstance(matchers, Rejection):
            raise CommandError(matchers.message)
        now_ns = time.time_ns()
        start_ms, end_ms = included_range(_time_ms(options["start"], now_ns), _time_ms(options["until"], now_ns))
        selection = Selection((options["tenant"],), matchers, None, start_ms, end_ms)
        if options["dry_run"]:
            self.stdout.write("\n".join(_count(selection)))
            return
        try:
            row = new_deletion(options["tenant"], matchers, start_ms * NS_PER_MS, (end_ms + 1) * NS_PER_MS)
        except ValidationError as error:
            raise CommandError(" ".join(error.messages)) from error
        if is_interactive(options):
            confirm_loss(_count(selection))
        self.stdout.write(_line(save_deletion(row, Actor(operator_name(), "manage.py"))))

    def _list(self, tenant: str | None, as_json: bool) -> None:
        rows = list_deletions(tenant)
        if as_json:
            self.stdout.write(json_text([deletion_document(row) for row in rows]))
            return
        for row in rows:
            self.stdout.write(_line(row))
        self.stdout.write(f"{len(rows)} deletions")


def _count(selection: Selection) -> list[str]:
    try:
        get_ring().wait_until_ready(10)
        return describe_matches(selection)
    except (NotReadyError, QueryRejectedError, UnavailableError) as error:
        raise CommandError(f"The profiles cannot be counted: {error}") from error


def _time_ms(text: str, now_ns: int) -> int:
    timestamp_ns = parse_time_ns(text, now_ns)
    if timestamp_ns is None:
        raise CommandError(no_time(text))
    return timestamp_ns // NS_PER_MS


def _line(row: ProfileDeletion) -> str:
    removed = (
        f"removed from the bucket by {shown_ns(row.removed_ms * NS_PER_MS)}" if row.removed_ms else "being removed"
    )
    times = f"{shown_ns(row.start_ns)} to {shown_ns(row.end_ns)} UTC"
    return f"{row.id}  {row.tenant}  {row.selector}  {times}  by {row.created_by}  {removed}"
