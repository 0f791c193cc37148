"""The dialogue of ``phlareweb tenant remove``: a preview, a confirmation, and the progress."""

import sys
from collections.abc import Callable

import redis
from django.core.exceptions import ValidationError
from django.core.management.base import CommandError
from django.db import DatabaseError

from ingest.application.tenant_removal import RemovalError, count_stored, remove_tenant
from ingest.management.operator_name import operator_name
from ingest.models import is_tenant_id
from ingest.operations.identity import MismatchError
from ingest.operations.types import Actor
from ingest.storage.files.errors import StorageError


def run_removal(tenant: str, is_dry_run: bool, is_confirmed: bool, show: Callable[[str], None]) -> None:
    """Raises CommandError unless the tenant is gone afterwards, or this is a dry run."""
    try:
        is_tenant_id(tenant)
        stored = count_stored(tenant)
    except ValidationError as error:
        raise CommandError(" ".join(error.messages)) from error
    except (StorageError, redis.RedisError) as error:
        raise CommandError(f"Nothing was deleted. The server and its bucket must be available: {error}") from error
    show(f"The tenant {tenant} has:" if stored else f"The database, the bucket and Redis have nothing of {tenant}.")
    for name, count in stored.items():
        show(f"{count:10}  {name}")
    show("Its data in the ingesters is not counted here, but is deleted too.")
    if is_dry_run:
        return
    if not (is_confirmed or _confirm(tenant)):
        raise CommandError("Nothing was deleted. To remove the tenant, type its id at the prompt, or add --yes.")
    try:
        remove_tenant(tenant, Actor(operator_name(), "manage.py"), show)
    except (RemovalError, MismatchError, StorageError, redis.RedisError, DatabaseError) as error:
        raise CommandError(f"The removal is not finished; run the command again afterwards. {error}") from error
    show(f"The last copy of {tenant}'s data is gone from this installation. Backups have theirs until they expire.")


def _confirm(tenant: str) -> bool:
    try:
        return sys.stdin.isatty() and input("This cannot be undone. Type the tenant's id to remove it: ") == tenant
    except EOFError:
        return False
