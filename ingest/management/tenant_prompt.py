"""Common part of commands that name a tenant: they ask before they create one."""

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
    """Declare the option that answers the question."""
    parser.add_argument("--yes", action="store_true", help="create a new tenant without confirmation")


def confirm_if_new(tenant: str, options: dict[str, Any]) -> None:
    """Ask whether a new tenant is meant. Raises CommandError if not or if none can be, and django.db.DatabaseError."""
    checked = validate_tenant(tenant)
    if isinstance(checked, Rejection):
        raise CommandError(checked.message)
    refusal = "" if options["yes"] else rejection_of(find_new(tenant, known_tenants()))
    if refusal:
        raise CommandError(refusal)
