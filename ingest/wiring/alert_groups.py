"""Combines the active alerts with the silences of the tenant's Alertmanager, for the pages."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from django.conf import settings

from ingest.adapters.alerting import alertmanager_client, rule_records
from ingest.querier.types import UnavailableError
from ingest.rules.alert_groups import AlertGroup, group_alerts
from ingest.rules.silences import Silence, active_silences
from ingest.wiring.alertmanager import address_of

#: Short, because the pages must show alerts even if Alertmanager hangs.
_TIMEOUT_SECONDS: Final = 3.0
_LOAD_CONFIG: Final = "load a configuration with mimirtool or Grafana"


class GroupedAlerts(NamedTuple):
    """Active alerts by rule, the most urgent first."""

    groups: list[AlertGroup]
    silences_problem: str  #: why silences can be neither read nor created, and what to do; empty if they can


def get_alert_groups(tenants: Sequence[str]) -> GroupedAlerts:
    """Return the active alerts of `tenants`. Raises UnavailableError if the rules cannot be read."""
    stored = rule_records.groups_of(tenants)
    try:
        silences, problem = _silences(tenants) if stored else (), ""
    except UnavailableError as error:
        silences, problem = (), str(error)
    return GroupedAlerts(group_alerts(stored, silences), problem)


def _silences(tenants: Sequence[str]) -> Sequence[Silence]:
    """Return the active silences.

    Raises UnavailableError if the silences cannot be read or the tenant has no Alertmanager.
    """
    config = settings.INGEST
    if len(tenants) > 1:
        raise UnavailableError("Each tenant has its own silences. Select one tenant.")
    address = address_of(tenants[0]) if config.alertmanager_program else None
    if address is None:
        raise UnavailableError(_missing_alertmanager(bool(config.alertmanager_program), bool(config.alertmanager_urls)))
    response = alertmanager_client.request(address, "GET", "/api/v2/silences", timeout_seconds=_TIMEOUT_SECONDS)
    try:
        return active_silences(response.body)
    except ValueError as error:
        raise UnavailableError(f"Could not read Alertmanager's silences (HTTP {response.status}): {error}") from error


def _missing_alertmanager(is_enabled: bool, has_external: bool) -> str:
    steps = _LOAD_CONFIG if is_enabled else f"set PHLARE_ALERTMANAGER_PROGRAM, then {_LOAD_CONFIG}"
    if has_external:
        return (
            "Alerts are sent to an external Alertmanager (PHLARE_ALERTMANAGER_URL): create the silence there. "
            f"To manage silences here instead, {steps}."
        )
    return f"Silences need an Alertmanager for this tenant: {steps}."
