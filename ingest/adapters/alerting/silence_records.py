"""Stores silences in the database. All functions raise UnavailableError if the database is unavailable."""

import json
from typing import Final

from django.core.exceptions import ValidationError
from django.db import transaction

from ingest.access.types import AccessAction
from ingest.adapters.db.database import database
from ingest.adapters.db.orm_audit import record_access
from ingest.alerting.rules.payloads import timestamp
from ingest.alerting.rules.silences import Silence, matchers_of
from ingest.models import SilenceRecord
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError

#: Maximum number of active silences per tenant. Every active alert is matched against each.
MAX_SILENCES: Final = 200


def active(tenant: str, now_ms: int) -> list[Silence]:
    """Return the tenant's silences that have not ended."""
    with database(UnavailableError):
        return [
            Silence(str(row.id), matchers_of(json.loads(row.labels)), row.until_ms, row.created_by, row.comment)
            for row in SilenceRecord.objects.filter(tenant=tenant, until_ms__gt=now_ms)
        ]


def make_room(tenant: str, now_ms: int) -> None:
    """Delete the tenant's silences that have ended. Raises ValidationError if no further silence is allowed."""
    rows = SilenceRecord.objects.filter(tenant=tenant)
    with database(UnavailableError):
        rows.filter(until_ms__lte=now_ms).delete()
        if rows.count() >= MAX_SILENCES:
            raise ValidationError(f"At most {MAX_SILENCES} silences can be active. Expire one first.")


def save(tenant: str, silence: Silence, actor: Actor) -> None:
    """Store a silence that has only equality matchers."""
    labels = json.dumps({matcher.name: matcher.value for matcher in silence.matchers})
    with database(UnavailableError), transaction.atomic():
        SilenceRecord.objects.create(
            id=silence.id,
            tenant=tenant,
            labels=labels,
            until_ms=silence.until_ms,
            created_by=silence.created_by[:150],
            comment=silence.comment,
        )
        detail = f"{silence.id} until {timestamp(silence.until_ms)}: {labels}"
        record_access(actor, AccessAction.CHANGE_SILENCES, tenant, detail)


def delete(tenant: str, silence_id: str, actor: Actor) -> bool:
    """Delete a silence, and return whether it existed."""
    with database(UnavailableError), transaction.atomic():
        deleted, _ = SilenceRecord.objects.filter(tenant=tenant, id=silence_id).delete()
        if deleted:
            record_access(actor, AccessAction.CHANGE_SILENCES, tenant, f"expired {silence_id}")
    return bool(deleted)
