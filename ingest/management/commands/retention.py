"""``phlareweb retention``: previews what retention will delete, with the current or a different period."""

from argparse import ArgumentParser
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from django.conf import settings
from django.core.management.base import CommandError
from django.db import DatabaseError

from ingest.adapters.catalogue.retention_preview import limits_in_force, previews, tenants_with_blocks
from ingest.adapters.catalogue.rule_shares import rule_shares
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.maintenance.retention.preview import PERIOD, ROLLUP_PERIOD, RULES, sentences
from ingest.management.examples import CommandWithExamples
from ingest.profiles.tenant_limits.limit_rules import retention_contradiction
from ingest.profiles.tenant_limits.limit_table import InvalidLimit, LimitInfo, format_limit, parse_limit
from ingest.storage.files.errors import StorageError

_EXAMPLES = """
This command changes nothing. General workers apply retention, using each tenant's settings (`phlareweb tenant`) and
the default in PHLARE_LIMIT_COMPACTOR_BLOCKS_RETENTION_PERIOD. Run the command with the workers' environment variables.

examples:
  phlareweb retention preview
  phlareweb retention preview --tenant team-a
  phlareweb retention preview --tenant team-a --period 30d
  phlareweb retention preview --tenant team-a --rules '{env="staging"} 3d'
"""


class Command(CommandWithExamples):
    """Previews retention."""

    help = (
        "Preview which blocks retention will hide and delete next, using the current retention period or a "
        "different period."
    )
    examples = _EXAMPLES
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the action."""
        parser.add_argument("action", choices=["preview"], help="what to do")
        parser.add_argument("--tenant", help="only this tenant; default: every tenant with blocks")
        parser.add_argument("--period", help="preview with this period, such as 30d; 0 keeps blocks indefinitely")
        parser.add_argument("--rollup-period", help="preview with this period for roll-ups; 0 is that of their blocks")
        parser.add_argument(
            "--rules",
            help="preview with these retention rules; reads all blocks to measure how much data each rule matches",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Print the retention preview for one tenant or for all tenants."""
        try:
            selected = options["tenant"]
            tried = {PERIOD: options["period"], RULES: options["rules"], ROLLUP_PERIOD: options["rollup_period"]}
            for tenant in [selected] if selected else tenants_with_blocks(also_of_metrics=True):
                self._show(tenant, tried)
        except DatabaseError as error:
            raise CommandError(f"The database is unavailable: {error}") from error

    def _show(self, tenant: str, tried: Mapping[LimitInfo, str | None]) -> None:
        limits = limits_in_force(tenant)
        for info, text in tried.items():
            if text is not None:
                parsed = parse_limit(info, text)
                if isinstance(parsed, InvalidLimit):
                    raise CommandError(parsed.message)
                changed: dict[str, Any] = {info.name: parsed}
                limits = replace(limits, **changed)
        wrong = retention_contradiction(limits, round(settings.INGEST.held_seconds * 1e9))
        if wrong is not None:
            if any(text is not None for text in tried.values()):
                raise CommandError(wrong)
            self.stdout.write(f"{tenant}: nothing is deleted. {wrong}")
            return
        period_ns = limits.compactor_blocks_retention_period_ns
        period = f"for {format_limit(PERIOD, period_ns)}" if period_ns else "indefinitely"
        self.stdout.write(f"{tenant}: retained {period}")
        for line in sentences(previews(tenant, limits)):
            self.stdout.write(f"  {line}")
        if tried[RULES] is not None:
            try:
                for line in rule_shares(tenant, limits, blocks_bucket()):
                    self.stdout.write(f"  {line}")
            except StorageError as error:
                raise CommandError(f"The blocks cannot be read: {error}") from error
