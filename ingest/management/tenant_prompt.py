"""The confirmation prompts that commands show before they create a tenant or delete its data."""

import sys
from argparse import ArgumentParser
from collections.abc import Iterable
from typing import Any

import click
from django.core.management.base import CommandError

from ingest.adapters.tenants.tenant_names import known_tenants
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import validate_tenant
from phlareweb.cli.new_tenants import rejection_of
from phlareweb.common.new_tenants import find_new


def add_yes(parser: ArgumentParser) -> None:
    """Add the ``--yes`` option, which skips the prompt."""
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")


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


def is_interactive(options: dict[str, Any]) -> bool:
    """Return whether the command may prompt: it runs in a terminal, without ``--yes``."""
    return not options["yes"] and sys.stdin.isatty()


def confirm_loss(effects: Iterable[str]) -> None:
    """Print what would be deleted, and prompt. Raises ``CommandError`` unless the user agrees."""
    try:
        click.confirm("\n".join([*effects, "Delete this data?"]), abort=True, err=True)
    except click.Abort:
        raise CommandError("Nothing was changed.") from None
