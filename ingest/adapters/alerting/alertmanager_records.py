"""Stores each tenant's Alertmanager configuration and listen address in the database.

All functions raise UnavailableError if the database is unavailable.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec
from django.db import transaction

from ingest.access.types import AccessAction
from ingest.adapters.db.database import database
from ingest.adapters.db.orm_audit import record_access
from ingest.alerting.alertmanager.config import AlertmanagerConfig, InvalidConfigError
from ingest.models import AlertmanagerRecord
from ingest.operations.types import Actor
from ingest.querier.types import UnavailableError

#: The number of Alertmanagers is limited because each is a separate process.
MAX_ALERTMANAGERS: Final = 100


class AlertmanagerState(NamedTuple):
    digest: str  #: digest of the desired configuration
    running: str  #: digest of the loaded configuration
    address: str  #: empty if the process is not running


def states() -> Mapping[str, AlertmanagerState]:
    """Return the state of each tenant that has a configuration."""
    with database(UnavailableError):
        rows = AlertmanagerRecord.objects.values_list("tenant", *AlertmanagerState._fields)
        return {tenant: AlertmanagerState(*state) for tenant, *state in rows}


def state_of(tenant: str) -> AlertmanagerState | None:
    """Return the state of a tenant's Alertmanager, or None if the tenant has no configuration."""
    with database(UnavailableError):
        row = AlertmanagerRecord.objects.filter(tenant=tenant).values_list(*AlertmanagerState._fields).first()
    return None if row is None else AlertmanagerState(*row)


def config_of(tenant: str) -> AlertmanagerConfig | None:
    """Return the configuration of a tenant, if it has one."""
    with database(UnavailableError):
        text = AlertmanagerRecord.objects.filter(tenant=tenant).values_list("config", flat=True).first()
    return None if text is None else msgspec.json.decode(text, type=AlertmanagerConfig)


def save_config(tenant: str, config: AlertmanagerConfig, actor: Actor) -> None:
    """Set the configuration of a tenant. Raises InvalidConfigError."""
    columns = {"config": msgspec.json.encode(config).decode(), "digest": config.digest}
    with database(UnavailableError), transaction.atomic():
        AlertmanagerRecord.objects.update_or_create(tenant=tenant, defaults=columns)
        if AlertmanagerRecord.objects.count() > MAX_ALERTMANAGERS:
            raise InvalidConfigError(f"The limit of {MAX_ALERTMANAGERS} tenants with an Alertmanager has been reached.")
        record_access(actor, AccessAction.CHANGE_RULES, tenant, "the configuration of Alertmanager")


def delete_config(tenant: str, actor: Actor) -> None:
    """Delete the configuration of a tenant, if it has one."""
    with database(UnavailableError), transaction.atomic():
        if AlertmanagerRecord.objects.filter(tenant=tenant).delete()[0]:
            record_access(actor, AccessAction.CHANGE_RULES, tenant, "deleted the configuration of Alertmanager")


def note_running(tenant: str, digest: str, address: str) -> None:
    """Record that a tenant's Alertmanager is running, with its configuration digest and address.

    Pass empty strings for both values to record that the Alertmanager has exited.
    """
    with database(UnavailableError):
        AlertmanagerRecord.objects.filter(tenant=tenant).update(running=digest, address=address)


def silences_of(tenant: str) -> bytes:
    """Return the copy of Alertmanager's snapshot of a tenant's silences. It is empty if there are none."""
    with database(UnavailableError):
        return bytes(AlertmanagerRecord.objects.filter(tenant=tenant).values_list("silences", flat=True).first() or b"")


def save_silences(tenant: str, snapshot: bytes) -> None:
    """Store a snapshot of a tenant's silences, if it has changed."""
    if snapshot != silences_of(tenant):
        with database(UnavailableError):
            AlertmanagerRecord.objects.filter(tenant=tenant).update(silences=snapshot)
