"""Profile deletion for the API, the admin and the CLI."""

from __future__ import annotations

from django.db import DatabaseError, transaction
from msgspec.structs import replace

from ingest.adapters.catalogue import deletion_records
from ingest.adapters.insights import finding_records, incident_records
from ingest.insights.incidents.redaction import close_quoting, redact_findings
from ingest.models import ProfileDeletion
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError
from ingest.storage.parts.deletions import Deletion

# Re-exported for the API, which may not import adapters.
new_deletion = deletion_records.new_deletion
deletion_document = deletion_records.deletion_document
list_deletions = deletion_records.list_deletions


def save_deletion(row: ProfileDeletion, actor: Actor) -> ProfileDeletion:
    """Save a deletion, and clear what the current findings and incidents quote from its profiles.

    Raises django.db.DatabaseError, in which case nothing is deleted.
    """
    try:
        with transaction.atomic():
            deletion_records.save_deletion(row, actor)
            _redact(row.tenant, deletion_records.as_deletion(row), row.created_ms)
    except UnavailableError as error:
        raise DatabaseError(str(error)) from error
    return row


def _redact(tenant: str, deletion: Deletion, now_ms: int) -> None:
    with finding_records.tenant_lock(tenant):
        state, incidents = finding_records.read_state(tenant), incident_records.tracked_incidents(tenant, now_ms)
        # A new time makes a check that is running now discard its result, which is from before the deletion.
        changes = redact_findings(state, deletion, now_ms)
        finding_records.save(
            tenant, state, {key: row and replace(row, tried_ms=now_ms) for key, row in changes.items()}
        )
        incident_records.save(tenant, incidents, close_quoting(incidents, deletion, now_ms), (), now_ms)
