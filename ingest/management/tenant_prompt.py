"""The confirmation prompt that commands show before they create a tenant."""

from __future__ import annotations

from argparse import ArgumentParser
from typing import Any

from django.core.management.base import CommandError

from ingest.access.new_tenants import find_new
from ingest.adapters.tenants.tenant_names import known_tenants
from ingest.cli.new_tenants import rejection_of
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import validate_tenant


def add_yes(parser: ArgumentParser) -> None:
    """Add the ``--yes`` option, which skips the prompt."""
    parser.add_argument("--yes", action="store_true", help="create a new tenant without confirmation")


def confirm_if_new(tenant: str, options: dict[str, Any]) -> None:
    """Prompt for confirmation if the tenant does not exist yet.

    Raises ``CommandError`` if the id is invalid or not confirmed, and ``django.db.DatabaseError`` if the lookup fails.
    """
    checked = validate_tenant(tenant)
    if isinstance(checked, Rejection):
        raise CommandError(checked.message)
    rejection = "" if options["yes"] else rejection_of(find_new(tenant, known_tenants()))
    if rejection:
        raise CommandError(rejection)
