"""Stores each tenant's findings and their dismissals in the database.

All functions raise UnavailableError if the database is unavailable.
"""

from __future__ import annotations

from typing import Final

import msgspec
from django.db.models import Max

from ingest.adapters.db.database import database
from ingest.insights.findings.findings import Dismissal, Finding
from ingest.insights.findings.watch import FindingsState
from ingest.models import AttentionRecord, BlockRecord, PutAsideRecord
from ingest.querier.types import UnavailableError

#: Dismissals older than this are deleted. By then the dismissed finding is no longer shown anyway.
_RETENTION_MS: Final = 90 * 86_400_000
_state = msgspec.msgpack.Decoder(FindingsState)


def stored_since(since_ms: int) -> dict[str, int]:
    """Return the time of each tenant's newest stored profile. Tenants with no profile since `since_ms` are omitted."""
    with database(UnavailableError):
        rows = BlockRecord.objects.filter(max_time_ns__gte=since_ms * 1_000_000).order_by().values_list("tenant")
        return {tenant: last_ns // 1_000_000 for tenant, last_ns in rows.annotate(Max("max_time_ns"))}


def read_state(tenant: str) -> FindingsState:
    """Return the result of the last check, or an empty state if no result is stored or its format is outdated."""
    with database(UnavailableError):
        row = AttentionRecord.objects.filter(tenant=tenant).first()
    try:
        return FindingsState() if row is None else _state.decode(bytes(row.state))
    except msgspec.MsgspecError:
        return FindingsState()


def write_state(tenant: str, state: FindingsState) -> None:
    """Store the result of a check."""
    with database(UnavailableError):
        AttentionRecord.objects.update_or_create(tenant=tenant, defaults={"state": msgspec.msgpack.encode(state)})


def aside(tenant: str, person: str) -> list[Dismissal]:
    """Return the dismissals that apply to the user `person`: the user's own, and those made for the whole tenant."""
    with database(UnavailableError):
        rows = PutAsideRecord.objects.filter(tenant=tenant, person__in=["", person])
        return [Dismissal(row.finding, row.size, row.at_ms) for row in rows]


def dismiss(tenant: str, person: str, finding: Finding, now_ms: int) -> None:
    """Hide a finding from `person`, or from all users if `person` is empty."""
    with database(UnavailableError):
        PutAsideRecord.objects.filter(at_ms__lt=now_ms - _RETENTION_MS).delete()
        seen = {"size": finding.size, "at_ms": now_ms}
        PutAsideRecord.objects.update_or_create(tenant=tenant, person=person, finding=finding.id, defaults=seen)


def take_back(tenant: str, persons: list[str], finding: str) -> None:
    """Undo the dismissals of a finding for `persons`. An empty name selects the tenant-wide dismissal."""
    with database(UnavailableError):
        PutAsideRecord.objects.filter(tenant=tenant, person__in=persons, finding=finding).delete()
