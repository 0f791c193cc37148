"""Profile deletion for the API, the admin and the CLI."""

from collections.abc import Sequence

import structlog
from django.conf import settings
from django.db import DatabaseError, transaction
from msgspec.structs import replace

from ingest.adapters.catalogue import deletion_records
from ingest.adapters.insights import finding_records, incident_records
from ingest.inbox import removal
from ingest.inbox.types import Row
from ingest.insights.incidents.redaction import close_quoting, redact_findings
from ingest.models import ProfileDeletion
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import names_metrics
from ingest.profiles.retention_rules import periods_of
from ingest.querier.types import Selection, UnavailableError
from ingest.storage.parts.deletions import Deletion
from ingest.wiring import processes
from ingest.wiring.inbox import get_inbox
from ingest.wiring.metrics import count_deletable
from ingest.wiring.tenants import get_limits

log = structlog.get_logger(__name__)

# Re-exported for the API, which may not import adapters.
new_deletion = deletion_records.new_deletion
deletion_document = deletion_records.deletion_document
list_deletions = deletion_records.list_deletions


def save_deletion(row: ProfileDeletion, actor: Actor) -> ProfileDeletion:
    """Save a deletion, and clear what the inbox, the current findings and the incidents quote from its profiles.

    If an equal deletion exists, return that one. Raises django.db.DatabaseError, in which case nothing is deleted.
    """
    try:
        with transaction.atomic():
            if (earlier := deletion_records.find_equal(row)) is not None:
                return earlier
            deletion_records.save_deletion(row, actor)
            _redact(row.tenant, deletion_records.as_deletion(row), row.created_ms)
            transaction.on_commit(lambda: _try_to_clear_inbox(row))
    except UnavailableError as error:
        raise DatabaseError(str(error)) from error
    return row


def describe_matches(selection: Selection) -> list[str]:
    """Count what a deletion of ``selection`` would remove. Raises QueryRejectedError and UnavailableError."""
    profiles = processes.get_querier().count(selection)
    note = "" if profiles.sources.complete else " at least; some sources did not respond"
    lines = [f"{profiles.value} profiles, each counted once per sample type{note}"]
    if names_metrics(selection.conditions):
        samples, are_all = count_deletable(selection)
        lines.append(f"{samples} samples of metrics{'' if are_all else ' at least'}")
    return lines


def clear_inboxes(now_ms: int) -> None:
    """Remove the rows about expired profiles from all inboxes, and those that a recent deletion has missed.

    Raises UnavailableError and django.db.DatabaseError.
    """
    since_ms = now_ms - round(1000 * settings.INGEST.inbox_keep_seconds)
    recent = list(ProfileDeletion.objects.filter(created_ms__gte=since_ms))
    for tenant in get_inbox().tenants(since_ms):
        deletions, period_ns = (
            [row for row in recent if row.tenant == tenant],
            periods_of(get_limits(tenant)).shortest_ns,
        )
        if deletions or period_ns:
            _clear_inbox(tenant, deletions, period_ns, now_ms)


def _try_to_clear_inbox(row: ProfileDeletion) -> None:
    try:
        _clear_inbox(row.tenant, [row], 0, row.created_ms)
    except UnavailableError as error:  # the next run of retention repeats it
        log.warning("inbox_not_cleared", problem=str(error))


def _clear_inbox(tenant: str, rows: Sequence[ProfileDeletion], period_ns: int, now_ms: int) -> None:
    deletions = [(deletion_records.as_deletion(row), row.created_ms) for row in rows]

    def is_removed(row: Row) -> bool:
        is_deleted = any(removal.may_quote(row, deletion, created_ms) for deletion, created_ms in deletions)
        return is_deleted or removal.is_expired(row, period_ns, now_ms)

    get_inbox().remove(tenant, is_removed)


def _redact(tenant: str, deletion: Deletion, now_ms: int) -> None:
    with finding_records.tenant_lock(tenant):
        state, incidents = finding_records.read_state(tenant), incident_records.tracked_incidents(tenant, now_ms)
        # A new time makes a check that is running now discard its result, which is from before the deletion.
        changes = redact_findings(state, deletion, now_ms)
        finding_records.save(
            tenant, state, {key: row and replace(row, tried_ms=now_ms) for key, row in changes.items()}
        )
        incident_records.save(tenant, incidents, close_quoting(incidents, deletion, now_ms), (), now_ms)
