"""Stores profile deletions in the database. The table is append-only: a deletion cannot be undone."""

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import structlog
from django.core.exceptions import ValidationError
from django.db import DatabaseError, transaction
from django.db.models import QuerySet

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.bucket_metadata import write_deletions
from ingest.adapters.catalogue.deletion_watermarks import (
    PositionedDeletions,
    insert_deletion,
    lock_watermarks,
    position_of,
)
from ingest.adapters.catalogue.identity_records import read_pairing, record_change, upload_bucket
from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.adapters.db.database import rows_of
from ingest.adapters.db.orm_audit import record_access
from ingest.models import ProfileDeletion
from ingest.operations.types import Actor
from ingest.profiles.cpu_estimate import for_any_type
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import (
    Matcher,
    matchers_from_json,
    matchers_to_json,
    names_metrics,
    parse_selector,
    parse_trusted_selector,
    selector_text,
)
from ingest.profiles.reasons import Rejection
from ingest.storage.files.errors import StorageError
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.profiles.call_types import CPU_SURPLUS
from phlareweb.common.text.units import shown_ns
from phlareweb.common.time_units import NS_PER_MS

log = structlog.get_logger(__name__)

#: Maximum number of deletions per tenant. The limit exists because every query includes all deletions in its time
#: range.
MAX_DELETIONS = 1000
MAX_SELECTOR_CHARS = 4096
#: How far the end of a deletion may be in the future, because the client's clock may be ahead.
_CLOCK_SKEW_MS = 60_000

_DELETIONS = (
    f"SELECT selector, start_ns, end_ns FROM {ProfileDeletion._meta.db_table}"
    " WHERE tenant = %s AND end_ns > %s AND start_ns < %s ORDER BY id"
)


def new_deletion(tenant: str, matchers: Sequence[Matcher], start_ns: int, end_ns: int) -> ProfileDeletion:
    """Return a new, unsaved deletion.

    It covers the tenant's profiles that match ``matchers`` and lie in the range ``start_ns <= time < end_ns``. Raises
    ValidationError if the deletion is not allowed. Can also raise django.db.DatabaseError.
    """
    now_ns = database_now_ns()
    if not start_ns < end_ns <= now_ns + _CLOCK_SKEW_MS * NS_PER_MS:
        raise ValidationError("The end of the range must be after its start, and not in the future.")
    if ProfileDeletion.objects.filter(tenant=tenant).count() >= MAX_DELETIONS:
        raise ValidationError(f"The limit of {MAX_DELETIONS} deletions is reached.")
    selector = selector_text(matchers)
    read_back = parse_selector(selector)  # adding the profile type may exceed the matcher limit
    if isinstance(read_back, Rejection) or len(selector) > MAX_SELECTOR_CHARS:
        raise ValidationError(f"The selector is too long: at most {MAX_SELECTOR_CHARS} characters are allowed.")
    row = ProfileDeletion(tenant=tenant, selector=selector, start_ns=start_ns, end_ns=end_ns)
    row.full_clean(exclude=["created_ms", "created_by"])
    return row


def save_deletion(row: ProfileDeletion, actor: Actor) -> ProfileDeletion:
    """Save a deletion request, which also applies to matching profiles that arrive later.

    Raises django.db.DatabaseError, in which case nothing is deleted.
    """
    detail = f"profiles from {shown_ns(row.start_ns)} to {shown_ns(row.end_ns)} UTC of {row.selector}"
    with transaction.atomic():
        row.created_ms, row.created_by = database_now_ns() // NS_PER_MS, actor.name[:150]
        insert_deletion(row)
        record_access(actor, AccessAction.DELETE_PROFILES, row.tenant, detail)
        transaction.on_commit(_copy_to_bucket)
    return row


def find_equal(row: ProfileDeletion) -> ProfileDeletion | None:
    """Return a stored deletion of the same profiles. No other can be saved until the end of the transaction."""
    lock_watermarks()
    equal = ProfileDeletion.objects.filter(
        tenant=row.tenant, selector=row.selector, start_ns=row.start_ns, end_ns=row.end_ns
    )
    found: ProfileDeletion | None = equal.first()
    return found


def _copy_to_bucket() -> None:
    """Back up new deletions to the bucket. If the backup fails, the deletions still apply, and a worker
    retries later.
    """
    bucket = upload_bucket()
    try:
        pairing = read_pairing(bucket)
        if pairing.bucket is None or not pairing.is_own_bucket:
            return
        record_change(bucket)
        write_deletions(bucket)
    except (StorageError, DatabaseError) as error:
        log.warning("deletion_not_in_bucket", error=str(error))


def list_deletions(tenant: str | None) -> Sequence[ProfileDeletion]:
    """Return a tenant's deletions (all tenants' if None), newest first. Raises django.db.DatabaseError."""
    return list(ProfileDeletion.objects.all() if tenant is None else ProfileDeletion.objects.filter(tenant=tenant))


def deletions_in(tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
    """Return the deletions that overlap ``start_ns <= time < end_ns``. Raises django.db.DatabaseError."""
    rows = rows_of(_DELETIONS, tenant, start_ns, end_ns)
    return tuple(Deletion(matchers, *times) for selector, *times in rows for matchers in _with_surplus(selector))


def metric_deletions_in(tenant: str, start_ns: int, end_ns: int) -> tuple[Deletion, ...]:
    """Return the deletions that overlap a time range and apply to metrics. Raises django.db.DatabaseError."""
    found = deletions_in(tenant, start_ns, end_ns)
    return tuple(deletion for deletion in found if names_metrics(matchers_from_json(deletion.matchers)))


def as_deletion(row: ProfileDeletion) -> Deletion:
    return Deletion(_matchers(row.selector), row.start_ns, row.end_ns)


def is_of_metrics(row: ProfileDeletion) -> bool:
    """Return whether the deletion also applies to metrics."""
    return names_metrics(matchers_from_json(_matchers(row.selector)))


def positioned_deletions(tenant: str, start_ns: int, end_ns: int) -> PositionedDeletions:
    """Return the deletions in a time range with their positions, see :mod:`.deletion_watermarks`."""
    rows = _in_range(tenant, start_ns, end_ns).values_list("created_ms", "selector", "start_ns", "end_ns")
    return [
        (position_of(created_ms), Deletion(matchers, *times))
        for created_ms, selector, *times in rows
        for matchers in _with_surplus(selector)
    ]


def reopen_deletions(ranges: Sequence[tuple[str, int, int]]) -> None:
    """Mark the deletions in the given ``(tenant, start_ns, end_ns)`` ranges as unfinished.

    Call this function when new blocks may contain deleted profiles. Raises django.db.DatabaseError.
    """
    removed = ProfileDeletion.objects.filter(tenant__in={tenant for tenant, _, _ in ranges}).exclude(removed_ms=0)
    concerned = set(removed.values_list("tenant", flat=True))
    for tenant, start_ns, end_ns in ranges:
        if tenant in concerned:
            _in_range(tenant, start_ns, end_ns).exclude(removed_ms=0).update(removed_ms=0)


def reopen_all_deletions() -> None:
    """Mark all deletions as unfinished, because new blocks may contain deleted profiles.

    Raises django.db.DatabaseError.
    """
    ProfileDeletion.objects.exclude(removed_ms=0).update(removed_ms=0)


def _in_range(tenant: str, start_ns: int, end_ns: int) -> QuerySet[ProfileDeletion]:
    return ProfileDeletion.objects.filter(tenant=tenant, end_ns__gt=start_ns, start_ns__lt=end_ns)


def deletion_document(row: ProfileDeletion) -> dict[str, Any]:
    """Serialize a deletion for the API and the CLI. Times are Unix milliseconds, and ``until`` is exclusive."""
    return {
        "id": row.id,
        "tenant": row.tenant,
        "query": row.selector,
        "from": row.start_ns // NS_PER_MS,
        "until": row.end_ns // NS_PER_MS,
        "created_at": row.created_ms,
        "created_by": row.created_by,
        "removed_at": row.removed_ms or None,
    }


@lru_cache(maxsize=MAX_DELETIONS)
def _matchers(selector: str) -> str:
    found = parse_trusted_selector(selector)
    assert not isinstance(found, Rejection), "the selector is valid, because selector_text produced it"
    return matchers_to_json(found)


@lru_cache(maxsize=MAX_DELETIONS)
def _with_surplus(selector: str) -> tuple[str, ...]:
    """Return the matchers of a deletion and, if it names CPU time, those of its surplus, which flame graphs include."""
    matchers = matchers_from_json(encoded := _matchers(selector))
    others = for_any_type(matchers)
    if others is None or len(others) == len(matchers):
        return (encoded,)
    return encoded, matchers_to_json([*others, Matcher(LABEL_PROFILE_TYPE, "=", CPU_SURPLUS.id)])
