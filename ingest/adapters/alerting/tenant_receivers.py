"""Stores the webhooks that tenants' admins add. All functions raise UnavailableError if the database is unavailable."""

import re
from typing import Final

from django.core.exceptions import ValidationError
from django.db import transaction

from ingest.access.types import AccessAction
from ingest.adapters.alerting.receiver_records import ReceiverInfo, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.db.database import database
from ingest.adapters.db.orm_audit import record_access
from ingest.clock import unix_ms
from ingest.models import TenantReceiver
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError
from ingest.text.receiver_urls import parse_receiver_url
from phlareweb.common.text.urls import InvalidUrlError

#: Maximum number of receivers per tenant. Each has a thread in every worker.
MAX_RECEIVERS: Final = 10
#: A name is a segment of URLs.
_NAME: Final = re.compile(r"[\w#@][\w#@ .-]{0,63}")
#: The names that the receivers in the server's settings get.
_RESERVED: Final = re.compile(rf"(own-)?({'|'.join(ReceiverKind)})(-\d+)?")


def endpoints(tenant: str) -> list[ReceiverEndpoint]:
    """Return the tenant's receivers, sorted by name."""
    with database(UnavailableError):
        return [_endpoint(row) for row in TenantReceiver.objects.filter(tenant=tenant)]


def add(tenant: str, name: str, url: str, actor: Actor, incidents: bool = False, site_url: str = "") -> None:
    """Add a receiver. Raises ValidationError, whose message never contains the URL."""
    if not _NAME.fullmatch(name):
        raise ValidationError("A name has up to 64 letters, digits, spaces and _#@.- and does not begin with . or -")
    if _RESERVED.fullmatch(name):
        raise ValidationError(f"The name {name} is reserved for the server's own receivers. Choose another.")
    try:
        address, _ = parse_receiver_url(url)
    except InvalidUrlError as error:
        raise ValidationError(f"Invalid webhook: {error}.") from None
    with database(UnavailableError), transaction.atomic():
        _, is_new = TenantReceiver.objects.get_or_create(
            tenant=tenant,
            name=name,
            defaults={"url": url, "incidents": incidents, "site_url": site_url, "added_ms": unix_ms()},
        )
        if not is_new:
            raise ValidationError(f"A receiver named {name} exists. Delete it, or choose another name.")
        if TenantReceiver.objects.filter(tenant=tenant).count() > MAX_RECEIVERS:
            raise ValidationError(f"At most {MAX_RECEIVERS} receivers can be added. Delete one first.")
        record_access(actor, AccessAction.CHANGE_RECEIVERS, tenant, f"added {name}: {address.origin}")


def subscribe(tenant: str, name: str, incidents: bool, site_url: str, actor: Actor) -> bool:
    """Choose whether a receiver is notified of incidents, and return whether it exists."""
    if not _NAME.fullmatch(name):
        return False
    with database(UnavailableError), transaction.atomic():
        if changed := TenantReceiver.objects.filter(tenant=tenant, name=name).update(
            incidents=incidents, site_url=site_url
        ):
            record_access(
                actor, AccessAction.CHANGE_RECEIVERS, tenant, f"{name}: incidents {'on' if incidents else 'off'}"
            )
    return bool(changed)


def delete(tenant: str, name: str, actor: Actor) -> bool:
    """Delete a receiver, and return whether it existed."""
    if not _NAME.fullmatch(name):
        return False  # PostgreSQL rejects some strings, such as those with NUL
    with database(UnavailableError), transaction.atomic():
        deleted, _ = TenantReceiver.objects.filter(tenant=tenant, name=name).delete()
        if deleted:
            record_access(actor, AccessAction.CHANGE_RECEIVERS, tenant, f"deleted {name}")
    return bool(deleted)


def _endpoint(row: TenantReceiver) -> ReceiverEndpoint:
    address, message_format = parse_receiver_url(row.url)
    digest = f"added:{row.tenant}:{row.id}"
    return ReceiverEndpoint(
        ReceiverInfo(
            row.name, ReceiverKind.WEBHOOK, address.origin, digest, is_added=True, wants_incidents=row.incidents
        ),
        address,
        row.site_url,
        message_format,
        row.added_ms,
    )
