"""Collects the findings on the home page: the stored results of the checks, and the live state."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from django.conf import settings

from ingest.adapters.insights import finding_records
from ingest.alerting.rules.alert_groups import AlertGroup
from ingest.application.alert_groups import get_alert_groups
from ingest.application.health_status import get_health_watch
from ingest.application.incidents import get_ongoing
from ingest.application.rule_groups import shown_tenant
from ingest.clock import unix_ms
from ingest.inbox.types import METRICS_PUSH, HourCount, Row
from ingest.insights.findings.alerts import of_alerts
from ingest.insights.findings.current import of_inbox, of_server
from ingest.insights.findings.findings import Dismissal, Finding, worst_first
from ingest.insights.findings.releases import WaitingRelease, waiting_releases
from ingest.insights.findings.state import FindingsState
from ingest.insights.incidents.incident import Incident
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.querier.types import QueryRejectedError, UnavailableError, whole
from ingest.wiring import processes
from ingest.wiring.inbox import get_inbox
from ingest.wiring.metrics import get_metrics

#: A tenant's first profiles are in a block after at most this long.
_FIRST_MS: Final = 3 * 3_600_000

undo_dismissal = finding_records.undo_dismissal


@dataclass(frozen=True, slots=True)
class TenantFindings:
    """The findings to show to one user."""

    findings: list[Finding]
    aside: list[Finding]  #: dismissed, and unchanged since
    judged_ms: int  #: time of the last analysis; 0 if there was none
    has_profiles: bool  #: whether the tenant is known to have profiles
    has_only_metrics: bool  #: whether it has metrics, and no recent profiles
    unknown: tuple[str, ...]  #: errors that made the result incomplete
    waiting: tuple[WaitingRelease, ...] = ()
    incidents: tuple[Incident, ...] = ()  #: the ongoing ones, unless the finding of the culprit is dismissed


def get_findings(tenant: str, person: str, may_silence: bool = False) -> TenantFindings:
    """Return the current findings for a user. With `may_silence`, alerts have a link that silences them.

    If one source of findings fails, the failure is reported in the result's `unknown` field, and the other findings are
    still returned.
    """
    now_ms, unknown = unix_ms(), []

    def known[T](read: Callable[[], T], otherwise: T) -> T:
        try:
            return read()
        except (QueryRejectedError, UnavailableError) as error:
            unknown.append(str(error))
            return otherwise

    state = known(lambda: finding_records.read_state(tenant), FindingsState())
    alerts: list[AlertGroup] = known(lambda: get_alert_groups((tenant,)).groups, [])
    rows: list[Row] = known(lambda: get_inbox().rows(tenant), [])
    hours: list[HourCount] = known(lambda: get_inbox().hours(tenant, now_ms), [])
    for problem, services in state.failed.items():
        whose = (
            "" if "" in services else f" of {services[0]}" if len(services) == 1 else f" of {len(services)} services"
        )
        unknown.append(f"The profiles{whose} cannot be analysed: {problem}")
    seen: list[Dismissal] = known(lambda: finding_records.aside(tenant, person), [])
    found = worst_first(
        [
            *of_server(get_health_watch().verdict),
            *of_alerts(alerts, shown_tenant(tenant), state.charts, may_silence),
            *of_inbox(rows, hours, now_ms),
            *state.findings,
        ]
    )
    dismissed = {finding.id for finding in found if any(other.hides(finding) for other in seen)}
    ongoing: list[Incident] = known(lambda: get_ongoing(tenant), [])
    pushed = {row.document["profile"] for row in rows}
    has_profiles, has_metrics = bool(rows or state.judged_ms), METRICS_PUSH in pushed
    if has_metrics:  # metrics, too, are in the inbox and cause an analysis
        has_profiles = bool(pushed - {METRICS_PUSH, ""}) or known(lambda: _has_profiles(tenant), True)
    elif not has_profiles and not settings.INGEST.inbox_rows:
        has_profiles = known(lambda: _has_profiles(tenant), True)
        has_metrics = not has_profiles and known(lambda: _has_metrics(tenant), False)
    return TenantFindings(
        [finding for finding in found if finding.id not in dismissed],
        [finding for finding in found if finding.id in dismissed],
        state.judged_ms,
        has_profiles,
        has_metrics and not has_profiles,
        tuple(dict.fromkeys(unknown)),
        tuple(waiting_releases(state.releases, now_ms)),
        tuple(incident for incident in ongoing if incident.culprit.finding not in dismissed),
    )


def dismiss(tenant: str, person: str, *ids: str) -> None:
    """Hide findings from `person`, or from all users if `person` is empty.

    Skips those that no longer exist. Raises UnavailableError.
    """
    for finding in get_findings(tenant, person).findings:
        if finding.id in ids:
            finding_records.dismiss(tenant, person, finding, unix_ms())


def _has_profiles(tenant: str) -> bool:
    """Return whether the tenant has recent profiles. Raises QueryRejectedError and UnavailableError.

    This query is used if the push inbox is disabled or lists no profiles. The periodic analysis cannot be used instead,
    because it sees profiles only once they are in a block.
    """
    now_ms = unix_ms()
    return bool(whole(processes.get_querier().profile_types((tenant,), now_ms - _FIRST_MS, now_ms)))


def _has_metrics(tenant: str) -> bool:
    """Return whether the tenant has recent metrics. Raises QueryRejectedError and UnavailableError."""
    now_ms = unix_ms()
    return bool(get_metrics((tenant,)).stored.label_sets([[]], now_ms - _FIRST_MS, now_ms, (METRIC_NAME_LABEL,)))
