"""Stores incidents and their outbox. All functions raise UnavailableError if the database is unavailable."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import msgspec
from django.db.models import Q, QuerySet

from ingest.adapters.catalogue.deletion_records import deletions_in
from ingest.adapters.db.database import database
from ingest.adapters.insights.finding_records import tenant_lock
from ingest.adapters.insights.outbox import try_lease
from ingest.alerting.rules.alerts import AlertState
from ingest.alerting.rules.evaluation import States
from ingest.insights.incidents.expiry import is_expired
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.thresholds import RECURRENCE_MS, RETENTION_MS
from ingest.models import IncidentDelivery, IncidentRecord
from ingest.profiles.retention_rules import Periods
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_DAY, NS_PER_MS

#: A closing message is retried for this long.
_RETRY_MS: Final = MS_PER_DAY


@dataclass(frozen=True, slots=True)
class Delivery:
    """What one receiver knows of one incident. It is the state store of that receiver's next notification."""

    id: int
    receiver: str
    incident: Incident
    sent_ms: int  #: when the receiver last accepted a message, or 0
    escalation: int  #: the bits of ``firing``
    clock_ms: Callable[[], int]

    @property
    def firing(self) -> set[int]:
        """The numbers of the alerts that the receiver takes to be firing. A row with only a time means the first."""
        bits = self.escalation or int(self.sent_ms > 0)
        return {number for number in range(bits.bit_length()) if bits >> number & 1}

    def try_claim(self) -> bool:
        """Take the lease. Return False if another worker has it, or has sent the message since it was read."""
        return try_lease(self._row.filter(sent_ms=self.sent_ms, escalation=self.escalation), self.clock_ms())

    def record_sent(self, states: States) -> None:
        """Record what the receiver has accepted. ``states`` has one alert per number."""
        told = {int(number): state.alerts[0].told.get(self.receiver) for number, state in states.items()}
        bits = sum(1 << number for number, last in told.items() if last and last.state is AlertState.FIRING)
        with database(UnavailableError):
            if self.incident.closed_ms and not bits:
                self._row.delete()
            else:
                self._row.update(sent_ms=self.clock_ms(), escalation=bits, lease_ms=0)

    def try_again(self) -> None:
        """Do nothing: the row stays in the outbox, and is sent when its lease has expired."""

    @property
    def _row(self) -> QuerySet[IncidentDelivery]:
        return IncidentDelivery.objects.filter(id=self.id)


def unsettled_tenants() -> set[str]:
    """Return the tenants that have an unclosed incident or an undelivered message."""
    with database(UnavailableError):
        unclosed = IncidentRecord.objects.filter(closed_ms=0).values_list("tenant", flat=True)
        return {*unclosed, *IncidentDelivery.objects.values_list("incident__tenant", flat=True)}


def tracked_incidents(tenant: str, now_ms: int) -> list[Incident]:
    """Return the incidents that are not closed, or were closed lately."""
    with database(UnavailableError):
        return _load_tracked(tenant, now_ms)


def save(
    tenant: str, known: Sequence[Incident], updated: Sequence[Incident], receivers: Collection[str], now_ms: int
) -> None:
    """Replace the result of :func:`tracked_incidents`, and put the due messages for ``receivers`` into the outbox.

    Does nothing if another worker has changed the tenant's incidents meanwhile.
    """
    rows = IncidentRecord.objects.filter(tenant=tenant)
    with tenant_lock(tenant):
        if _load_tracked(tenant, now_ms) != list(known):
            return
        rows.filter(key__in={old.id for old in known} - {new.id for new in updated}).delete()
        for incident in (incident for incident in updated if incident not in known):
            times = {"since_ms": incident.since_ms, "ended_ms": incident.ended_ms, "closed_ms": incident.closed_ms}
            fields = {**times, "document": msgspec.msgpack.encode(incident)}
            rows.update_or_create(tenant=tenant, key=incident.id, defaults=fields)
        firing = rows.filter(key__in=[new.id for new in updated if new.fired_ms and not new.quiet_ms]).only("id")
        outbox = [IncidentDelivery(incident=row, receiver=receiver) for row in firing for receiver in receivers]
        IncidentDelivery.objects.bulk_create(outbox, ignore_conflicts=True)


def deliveries(tenant: str, clock_ms: Callable[[], int]) -> list[Delivery]:
    """Return a tenant's outbox, the oldest incident first."""
    with database(UnavailableError):
        rows = IncidentDelivery.objects.filter(incident__tenant=tenant).select_related("incident").order_by("id")
        return [
            Delivery(row.id, row.receiver, incident, row.sent_ms, row.escalation, clock_ms)
            for row in rows
            for incident in _decode_incidents([row.incident])
        ]


def ongoing(tenant: str) -> list[Incident]:
    """Return the incidents that have not ended."""
    with database(UnavailableError):
        return list(_decode_incidents(IncidentRecord.objects.filter(tenant=tenant, ended_ms=0)))


def in_range(tenant: str, start_ms: int, end_ms: int, limit: int, periods: Periods, now_ms: int) -> list[Incident]:
    """Return the latest ``limit`` incidents that overlap a range, without those that have expired."""
    rows = IncidentRecord.objects.filter(Q(ended_ms=0) | Q(ended_ms__gte=start_ms), tenant=tenant, since_ms__lte=end_ms)
    with database(UnavailableError):
        return _unexpired(tenant, rows.order_by("-since_ms")[:limit], periods, now_ms)


def find(tenant: str, key: str, periods: Periods, now_ms: int) -> Incident | None:
    """Return an incident, or None if the tenant has none with this id or it has expired."""
    if not key.isalnum():
        return None  # PostgreSQL rejects some strings, such as those with NUL
    with database(UnavailableError):
        return next(
            iter(_unexpired(tenant, IncidentRecord.objects.filter(tenant=tenant, key=key), periods, now_ms)), None
        )


def delete_expired(periods_of: Callable[[str], Periods], now_ms: int) -> None:
    """Delete the closed incidents that reads omit, once their closing messages are delivered or given up."""
    closed = IncidentRecord.objects.filter(closed_ms__gt=0, incidentdelivery=None)
    with database(UnavailableError):
        IncidentDelivery.objects.filter(incident__closed_ms__range=(1, now_ms - _RETRY_MS)).delete()
        tenants = set(closed.values_list("tenant", flat=True))
    for tenant in tenants:
        periods = periods_of(tenant)
        with database(UnavailableError):
            deletions = deletions_in(tenant, 0, now_ms * NS_PER_MS)
            candidates = Q(ended_ms__lt=now_ms - min(RETENTION_MS, periods.shortest_ns // NS_PER_MS or RETENTION_MS))
            if deletions:
                candidates |= Q(
                    since_ms__lte=max(deletion.end_ns for deletion in deletions) // NS_PER_MS + RECURRENCE_MS
                )
            for incident in _decode_incidents(closed.filter(candidates, tenant=tenant)):
                if is_expired(incident, periods, deletions, now_ms):
                    IncidentRecord.objects.filter(tenant=tenant, key=incident.id).delete()


def _load_tracked(tenant: str, now_ms: int) -> list[Incident]:
    rows = IncidentRecord.objects.filter(Q(closed_ms=0) | Q(closed_ms__gt=now_ms - RECURRENCE_MS), tenant=tenant)
    return list(_decode_incidents(rows.order_by("id")))


def _unexpired(tenant: str, rows: Iterable[IncidentRecord], periods: Periods, now_ms: int) -> list[Incident]:
    deletions = deletions_in(tenant, 0, now_ms * NS_PER_MS)
    return [incident for incident in _decode_incidents(rows) if not is_expired(incident, periods, deletions, now_ms)]


def _decode_incidents(rows: Iterable[IncidentRecord]) -> Iterator[Incident]:
    for row in rows:
        with suppress(msgspec.MsgspecError):  # a later version may store other kinds of symptom
            yield msgspec.msgpack.decode(row.document, type=Incident)
