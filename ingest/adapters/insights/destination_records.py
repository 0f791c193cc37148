"""Stores the services behind destinations. All functions raise UnavailableError if the database is unavailable."""

from collections.abc import Mapping
from typing import Final

from django.core.exceptions import ValidationError
from django.db import transaction

from ingest.access.types import AccessAction
from ingest.adapters.db.database import database
from ingest.adapters.db.orm_audit import record_access
from ingest.insights.service_stats.destinations import is_address
from ingest.models import DestinationRecord
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_DAY

#: Per tenant, for matched and for named destinations each. Pages read all of them.
MAX_DESTINATIONS: Final = 2000
_MAX_NAME_CHARS: Final = 260
#: A link is deleted when its destination has not been called for this long.
_UNUSED_MS: Final = 30 * MS_PER_DAY


def links(tenant: str) -> dict[str, str]:
    """Return the service behind each known destination."""
    with database(UnavailableError):
        return dict(DestinationRecord.objects.filter(tenant=tenant).values_list("destination", "service"))


def save_matches(tenant: str, matches: Mapping[str, str], now_ms: int) -> None:
    """Store the result of ``match_destinations``. Names that users gave take precedence."""
    rows = DestinationRecord.objects.filter(tenant=tenant, matched_ms__isnull=False)
    with database(UnavailableError):
        stored = list(rows)
        outdated = [
            row.id
            for row in stored
            if row.destination in matches
            and (matches[row.destination] != row.service or now_ms - (row.matched_ms or 0) > MS_PER_DAY)
        ]
        valid = {row.destination for row in stored if row.id not in outdated}
        new = [
            DestinationRecord(tenant=tenant, destination=destination, service=service, matched_ms=now_ms)
            for destination, service in matches.items()
            if service and destination not in valid and _is_name(destination) and _is_name(service)
        ]
        if outdated or new:
            with transaction.atomic():
                rows.filter(id__in=outdated).delete()
                rows.bulk_create(new[: max(0, MAX_DESTINATIONS - len(valid))], ignore_conflicts=True)


def name_destination(tenant: str, destination: str, service: str, actor: Actor) -> None:
    """Name the service behind a destination, or remove the name if it is empty.

    Raises ValidationError if the input is invalid.
    """
    if not (is_address(destination) and _is_name(destination)):
        raise ValidationError("A destination is a host and a port, such as 10.0.0.7:8000.")
    if not _is_name(service):
        raise ValidationError(f"A service's name has at most {_MAX_NAME_CHARS} printable characters.")
    rows = DestinationRecord.objects.filter(tenant=tenant)
    with database(UnavailableError), transaction.atomic():
        if service:
            rows.update_or_create(
                tenant=tenant, destination=destination, defaults={"service": service, "matched_ms": None}
            )
        else:
            rows.filter(destination=destination).delete()
        if rows.filter(matched_ms=None).count() > MAX_DESTINATIONS:
            raise ValidationError(f"At most {MAX_DESTINATIONS} destinations can be named. Remove a name first.")
        record_access(actor, AccessAction.CHANGE_SETTING, tenant, f"destination {destination}: {service or 'unnamed'}")


def delete_unused(now_ms: int) -> None:
    """Delete the matched links of destinations that are no longer called."""
    with database(UnavailableError):
        DestinationRecord.objects.filter(matched_ms__lt=now_ms - _UNUSED_MS).delete()


def _is_name(text: str) -> bool:
    return len(text) <= _MAX_NAME_CHARS and text.isprintable()
