"""Deletions of profiles in the relational database. Rows are only added: what was deleted does not come back."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import structlog
from django.core.exceptions import ValidationError
from django.db import DatabaseError, transaction
from django.db.models import QuerySet

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.bucket_metadata import write_deletions
from ingest.adapters.catalogue.identity_records import advance_sequence, read_pairing
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.database import rows_of
from ingest.adapters.db.orm_audit import record_access
from ingest.administration.types import Actor
from ingest.models import ProfileDeletion
from ingest.profiles.labels.selector import (
    Matcher,
    matchers_from_json,
    matchers_to_json,
    names_metrics,
    parse_selector,
    selector_text,
)
from ingest.profiles.reasons import Rejection
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.deletions import Deletion
from ingest.text.units import shown_ns
from ingest.time_units import NS_PER_MS

log = structlog.get_logger(__name__)

#: Most of one tenant: every query is told of those in its range.
MAX_DELETIONS = 1000
MAX_SELECTOR_CHARS = 4096
#: Longer than it takes from reading the clock to the end of the transaction that adds a row.
COMMIT_MS = 60_000
_DELETIONS = (
    f"SELECT selector, start_ns, end_ns FROM {ProfileDeletion._meta.db_table}"
    " WHERE tenant = %s AND end_ns > %s AND start_ns < %s ORDER BY id"
)


def new_deletion(tenant: str, matchers: Sequence[Matcher], start_ns: int, end_ns: int) -> ProfileDeletion:
    """Return a deletion of the tenant's profiles of matching series with ``start_ns <= time < end_ns``, not saved yet.

    Raises ValidationError for what may not be deleted, and django.db.DatabaseError.
    """
    now_ns = database_now_ns()
    if not start_ns < end_ns <= now_ns + COMMIT_MS * NS_PER_MS:  # clocks differ
        raise ValidationError("The range must end after its start, and not in the future.")
    if ProfileDeletion.objects.filter(tenant=tenant).count() >= MAX_DELETIONS:
        raise ValidationError(f"The tenant has reached the limit of {MAX_DELETIONS} deletions.")
    selector = selector_text(matchers)
    read_back = parse_selector(selector)  # with a profile type it may have one condition too many
    if isinstance(read_back, Rejection) or len(selector) > MAX_SELECTOR_CHARS:
        raise ValidationError(f"The selector is too long: at most {MAX_SELECTOR_CHARS} characters are allowed.")
    row = ProfileDeletion(tenant=tenant, selector=selector, start_ns=start_ns, end_ns=end_ns)
    row.full_clean(exclude=["created_ms", "created_by"])
    return row


def save_deletion(row: ProfileDeletion, actor: Actor) -> ProfileDeletion:
    """Delete the profiles, also those that come later. Raises django.db.DatabaseError: then nothing is deleted."""
    detail = f"profiles from {shown_ns(row.start_ns)} to {shown_ns(row.end_ns)} UTC of {row.selector}"
    with transaction.atomic():
        row.created_ms, row.created_by = database_now_ns() // NS_PER_MS, actor.name[:150]
        row.save()
        record_access(actor, AccessAction.DELETE_PROFILES, row.tenant, detail)
        transaction.on_commit(_copy_to_bucket)
    return row


def _copy_to_bucket() -> None:
    """Make new deletions survive the database. They apply even if this fails: a worker then copies them later."""
    bucket = blocks_bucket()
    try:
        pairing = read_pairing(bucket)
        if pairing.bucket is None or not pairing.is_own_bucket:
            return
        if pairing.is_consistent:
            advance_sequence(bucket)  # so that a copy of the database without the deletion is recovered at its start
        write_deletions(bucket)
    except (StorageError, DatabaseError) as error:
        log.warning("deletion_not_in_bucket", error=str(error))


def list_deletions(tenant: str | None) -> Sequence[ProfileDeletion]:
    """Return the deletions of a tenant, or of all, newest first. Raises django.db.DatabaseError."""
    return list(ProfileDeletion.objects.all() if tenant is None else ProfileDeletion.objects.filter(tenant=tenant))


def deletions_in(tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
    """Return the deletions in ``start_ns <= time < end_ns``. Raises django.db.DatabaseError."""
    rows = rows_of(_DELETIONS, tenant, start_ns, end_ns)
    return tuple(Deletion(_matchers(selector), *times) for selector, *times in rows)


def metric_deletions_in(tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
    """Return the deletions in a range that apply to metrics. Raises django.db.DatabaseError."""
    found = deletions_in(tenant, start_ns, end_ns)
    return tuple(one for one in found if names_metrics(matchers_from_json(one.matchers)))


def is_of_metrics(row: ProfileDeletion) -> bool:
    """Return whether metrics are deleted too."""
    return names_metrics(matchers_from_json(_matchers(row.selector)))


def dated_deletions(tenant: str, start_ns: int, end_ns: int) -> list[tuple[int, Deletion]]:
    """Return the same deletions, each with the time in Unix milliseconds from which on merges apply it."""
    rows = _in_range(tenant, start_ns, end_ns).values_list("created_ms", "selector", "start_ns", "end_ns")
    return [(created_ms + COMMIT_MS, Deletion(_matchers(selector), *times)) for created_ms, selector, *times in rows]


def look_again(ranges: Sequence[tuple[str, int, int]]) -> None:
    """Mark deletions in these ranges as unfinished, because the bucket may have their profiles again. Each range is a
    tenant, start and end.

    Raises django.db.DatabaseError.
    """
    removed = ProfileDeletion.objects.filter(tenant__in={tenant for tenant, _, _ in ranges}).exclude(removed_ms=0)
    concerned = set(removed.values_list("tenant", flat=True))
    for tenant, start_ns, end_ns in ranges:
        if tenant in concerned:
            _in_range(tenant, start_ns, end_ns).exclude(removed_ms=0).update(removed_ms=0)


def look_again_for_all() -> None:
    """Mark all deletions as unfinished, because the bucket may have their profiles again. Raises
    django.db.DatabaseError.
    """
    ProfileDeletion.objects.exclude(removed_ms=0).update(removed_ms=0)


def _in_range(tenant: str, start_ns: int, end_ns: int) -> QuerySet[ProfileDeletion]:
    return ProfileDeletion.objects.filter(tenant=tenant, end_ns__gt=start_ns, start_ns__lt=end_ns)


def deletion_document(row: ProfileDeletion) -> dict[str, Any]:
    """Return a deletion for the API and the command; times as Unix milliseconds, the last one inclusive."""
    return {
        "id": row.id,
        "tenant": row.tenant,
        "query": row.selector,
        "from": row.start_ns // NS_PER_MS,
        "until": (row.end_ns - 1) // NS_PER_MS,
        "created_at": row.created_ms,
        "created_by": row.created_by,
        "removed_at": row.removed_ms or None,
    }


@lru_cache(maxsize=MAX_DELETIONS)
def _matchers(selector: str) -> str:
    found = parse_selector(selector)
    assert not isinstance(found, Rejection), "it was written by selector_text"
    return matchers_to_json(found)
