"""The configurations of tenants' Alertmanagers in the relational database, and where these listen.

Everything raises Unavailable while the database is away.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec
from django.db import transaction

from ingest.access.types import AccessAction
from ingest.adapters.database import database
from ingest.adapters.orm_audit import record_access
from ingest.administration.types import Actor
from ingest.alertmanager.config import BadConfig, Config
from ingest.models import AlertmanagerRecord
from ingest.querier.types import Unavailable

#: Each is a process.
MAX_ALERTMANAGERS: Final = 100


class State(NamedTuple):
    """State of a tenant's Alertmanager."""

    digest: str  #: of the configuration that it should have
    running: str  #: of the one that it has
    address: str  #: empty while it does not run


def states() -> Mapping[str, State]:
    """Return the state of each tenant that has a configuration."""
    with database(Unavailable):
        rows = AlertmanagerRecord.objects.values_list("tenant", *State._fields)
        return {tenant: State(*state) for tenant, *state in rows}


def state_of(tenant: str) -> State | None:
    """Return the state of one tenant; None without a configuration."""
    with database(Unavailable):
        row = AlertmanagerRecord.objects.filter(tenant=tenant).values_list(*State._fields).first()
    return None if row is None else State(*row)


def config_of(tenant: str) -> Config | None:
    """Return the configuration of a tenant, if it has one."""
    with database(Unavailable):
        text = AlertmanagerRecord.objects.filter(tenant=tenant).values_list("config", flat=True).first()
    return None if text is None else msgspec.json.decode(text, type=Config)


def save_config(tenant: str, config: Config, actor: Actor) -> None:
    """Set the configuration of a tenant. Raises BadConfig."""
    columns = {"config": msgspec.json.encode(config).decode(), "digest": config.digest}
    with database(Unavailable), transaction.atomic():
        AlertmanagerRecord.objects.update_or_create(tenant=tenant, defaults=columns)
        if AlertmanagerRecord.objects.count() > MAX_ALERTMANAGERS:
            raise BadConfig(f"{MAX_ALERTMANAGERS} tenants have an Alertmanager already, which is the limit.")
        record_access(actor, AccessAction.CHANGE_RULES, tenant, "the configuration of Alertmanager")


def delete_config(tenant: str, actor: Actor) -> None:
    """Delete the configuration of a tenant, if it has one."""
    with database(Unavailable), transaction.atomic():
        if AlertmanagerRecord.objects.filter(tenant=tenant).delete()[0]:
            record_access(actor, AccessAction.CHANGE_RULES, tenant, "deleted the configuration of Alertmanager")


def note_running(tenant: str, digest: str, address: str) -> None:
    """Store with which configuration a tenant's Alertmanager runs, and where; both are empty once it has ended."""
    with database(Unavailable):
        AlertmanagerRecord.objects.filter(tenant=tenant).update(running=digest, address=address)
