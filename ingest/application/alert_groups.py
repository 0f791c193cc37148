"""Combines the active alerts with their silences, for the pages."""

from collections.abc import Sequence
from typing import NamedTuple

from ingest.adapters.alerting import rule_records
from ingest.alerting.rules.alert_groups import AlertGroup, group_alerts
from ingest.alerting.rules.silences import Silence
from ingest.application import silences
from ingest.querier.types import UnavailableError


class GroupedAlerts(NamedTuple):
    """Active alerts by rule, the most urgent first."""

    groups: list[AlertGroup]
    silences: Sequence[Silence] = ()  #: all active silences, including those that match no alert now
    silences_problem: str = ""  #: why silences may be missing and cannot be created, and what to do


def get_alert_groups(tenants: Sequence[str]) -> GroupedAlerts:
    """Return the active alerts of `tenants`. Raises UnavailableError if the database is unavailable."""
    stored = rule_records.groups_of(tenants)
    if not stored and not (
        len(tenants) == 1 and silences.load_silences(tenants[0])
    ):  # incidents are silenced without rules
        return GroupedAlerts([])
    if len(tenants) > 1:
        return GroupedAlerts(group_alerts(stored), (), "Each tenant has its own silences. Select one tenant.")
    by_id, problem = {silence.id: silence for silence in silences.load_silences(tenants[0])}, ""
    try:
        by_id = {silence.id: silence for silence in silences.of_alertmanager(tenants[0])} | by_id
    except UnavailableError as error:
        problem = str(error)
    active = sorted(by_id.values(), key=lambda silence: silence.until_ms)
    return GroupedAlerts(group_alerts(stored, active), active, problem)
