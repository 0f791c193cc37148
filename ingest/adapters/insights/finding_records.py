"""Stores each tenant's findings and their dismissals in the database.

All functions raise UnavailableError if the database is unavailable.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import msgspec
import xxhash
from django.db import transaction
from django.db.models import Max, Min

from ingest.adapters.db.database import database
from ingest.insights.findings.checks import CHECKS, SERVICES, Check
from ingest.insights.findings.findings import Dismissal, Finding
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState, RowChanges
from ingest.models import AttentionRecord, BlockRecord, CheckRecord, PutAsideRecord
from ingest.querier.types import UnavailableError

#: Dismissals older than this are deleted. By then the dismissed finding is no longer shown anyway.
_RETENTION_MS: Final = 90 * 86_400_000
_ROW: Final[Any] = CheckRow
_DECODERS: Final = {check.name: msgspec.msgpack.Decoder(_ROW[check.state_type]) for check in CHECKS}


def stored_since(since_ms: int) -> dict[str, int]:
    """Return the time of each tenant's newest stored profile. Tenants with no profile since `since_ms` are omitted."""
    with database(UnavailableError):
        rows = BlockRecord.objects.filter(max_time_ns__gte=since_ms * 1_000_000).order_by().values_list("tenant")
        return {tenant: last_ns // 1_000_000 for tenant, last_ns in rows.annotate(Max("max_time_ns"))}


@contextmanager
def tenant_lock(tenant: str) -> Iterator[None]:
    """Run a transaction that no other worker runs for this tenant at the same time."""
    with database(UnavailableError), transaction.atomic():
        # An update is a row lock that works in SQLite too.
        while not AttentionRecord.objects.filter(tenant=tenant).update(tenant=tenant):
            AttentionRecord.objects.bulk_create([AttentionRecord(tenant=tenant)], ignore_conflicts=True)
        yield


def read_state(tenant: str, checks: Iterable[Check] = CHECKS) -> FindingsState:
    """Return the stored state of ``checks``."""
    names = {SERVICES.name} | {needed.name for check in checks for needed in (check, check.follows) if needed}
    with database(UnavailableError):
        return FindingsState.of(_rows(tenant, names))


def save(tenant: str, known: FindingsState, changes: RowChanges) -> None:
    """Store the results of a run that began with ``known``. A row that another worker has changed meanwhile stays."""
    with tenant_lock(tenant):
        stored = FindingsState.of(_rows(tenant, {key.check for key in changes}))
        own = {key: row for key, row in changes.items() if stored.row(key).tried_ms == known.row(key).tried_ms}
        _write(tenant, filter(None, own.values()))
        obsolete = [_subject(key) for key, row in own.items() if row is None]
        CheckRecord.objects.filter(tenant=tenant, subject__in=obsolete).delete()


def record_round(lane: str, now_ms: int) -> None:
    """Record that a lane has gone through all tenants."""
    with database(UnavailableError):
        _write("", [CheckRow(CheckKey(lane), tried_ms=now_ms)])


def have_run(lanes: Collection[str], checks: Collection[str], since_ms: int) -> bool:
    """Return whether each lane has had a round since a time, and none of ``checks`` has failed ever since."""
    with database(UnavailableError):
        recent = CheckRecord.objects.filter(tried_ms__gte=since_ms)
        is_failing = recent.filter(name__in=checks, failing_ms__range=(1, since_ms)).exists()
        return not is_failing and recent.filter(tenant="", name__in=lanes).count() == len(lanes)


def failing_everywhere(checks: Collection[str], since_ms: int) -> list[str]:
    """Return those of ``checks`` that have run since a time, and whose last run failed for each of their subjects."""
    with database(UnavailableError):
        recent = CheckRecord.objects.filter(tried_ms__gte=since_ms, name__in=checks)
        by_name = recent.order_by("name").values_list("name").annotate(Min("failing_ms"))
        return [name for name, failing_ms in by_name if failing_ms]


def _rows(tenant: str, names: Collection[str]) -> Iterator[CheckRow[Any]]:
    for name, document in CheckRecord.objects.filter(tenant=tenant, name__in=names).values_list("name", "document"):
        with suppress(msgspec.MsgspecError):  # of a later version; the check starts afresh
            yield _DECODERS[name].decode(document)


def _subject(key: CheckKey) -> str:
    return xxhash.xxh3_64_hexdigest(msgspec.msgpack.encode(key))


def _write(tenant: str, rows: Iterable[CheckRow[Any]]) -> None:
    records = [
        CheckRecord(
            tenant=tenant,
            name=row.key.check,
            subject=_subject(row.key),
            tried_ms=row.tried_ms,
            failing_ms=row.failing_ms,
            document=msgspec.msgpack.encode(row),
        )
        for row in rows
    ]
    CheckRecord.objects.bulk_create(
        records,
        update_conflicts=True,
        unique_fields=("tenant", "name", "subject"),
        update_fields=("tried_ms", "failing_ms", "document"),
    )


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


def undo_dismissal(tenant: str, persons: list[str], finding: str) -> None:
    """Undo the dismissals of a finding for `persons`. An empty name selects the tenant-wide dismissal."""
    with database(UnavailableError):
        PutAsideRecord.objects.filter(tenant=tenant, person__in=persons, finding=finding).delete()
