"""Wires up the findings on the home page. Workers analyse the profiles, and web processes add the live state."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeVar

import msgspec
import structlog
from django.conf import settings

from ingest.adapters.alerting import finding_records
from ingest.adapters.read_path.priority import in_background
from ingest.alerting.rules.alert_groups import AlertGroup, group_alerts
from ingest.alerting.rules.alerts import AlertState
from ingest.alerting.rules.evaluation import RetryLaterError
from ingest.inbox.types import METRICS_PUSH, HourCount, Row
from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.alerts import alert_subject, charted_quantity, of_alerts
from ingest.insights.findings.call_series import HourlySeriesCache
from ingest.insights.findings.current import of_inbox, of_server
from ingest.insights.findings.findings import Dismissal, Finding, Sparkline, Values, worst_first
from ingest.insights.findings.outages import judge_outages
from ingest.insights.findings.process_state import judge_process_state
from ingest.insights.findings.releases import WaitingRelease, waiting_releases
from ingest.insights.findings.watch import FindingsState, FindingsWatch
from ingest.insights.incidents.tracking import Incident
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.evaluate import Range
from ingest.promql.series import QueryError, Vector
from ingest.querier.types import QueryRejectedError, UnavailableError, whole
from ingest.wiring import processes
from ingest.wiring.alert_groups import get_alert_groups
from ingest.wiring.health_status import check_once, get_health_watch
from ingest.wiring.inbox import get_inbox
from ingest.wiring.incidents import follow_incidents, get_ongoing
from ingest.wiring.metrics import get_comparer, get_duration_history, get_metrics
from ingest.wiring.once import once
from ingest.wiring.rules import evaluated, groups_of, shown_tenant
from ring.core.availability import Coverage

log = structlog.get_logger(__name__)

T = TypeVar("T")

#: Range and step of sparklines. Function metrics are read from profiles for at most two hours.
_CHART_MS, _STEP_MS, _CHART_TEXT = 80 * 60_000, 4 * 60_000, "80 minutes"
#: Maximum number of rules whose alerts get a sparkline.
_MAX_DRAWN: Final = 20
#: Ticks between two analyses of a tenant.
_TICKS_PER_ANALYSIS: Final = 4
#: Tenants that have not pushed for this long are not analysed.
_ACTIVE_MS: Final = 3 * 86_400_000
#: A tenant's first profiles are in a block after at most this long.
_FIRST_MS: Final = 3 * 3_600_000

#: A service that is running pushes at least this often.
_PUSH_INTERVAL_MS: Final = 75_000

take_back = finding_records.take_back


# ------------------------------------------------------------------------------------------------------------ worker


def judge() -> None:
    """Analyse the profiles of all tenants that are due. Errors are logged, and a later run retries."""
    since_ms = _now_ms() - _ACTIVE_MS
    try:
        # The inbox lists new tenants immediately, but it may be disabled or cover only some tenants.
        tenants = finding_records.stored_since(since_ms) | get_inbox().tenants(since_ms)
    except UnavailableError as error:
        log.warning("attention_not_judged", problem=str(error))
        return
    for tenant in tenants:
        try:
            _judge_process_state(tenant)
        except (QueryRejectedError, UnavailableError) as error:
            log.warning("attention_not_judged", tenant=tenant, problem=str(error))
    with in_background(max_pause_seconds=settings.INGEST.tick_seconds / 2) as reads:
        for tenant, last_push_ms in tenants.items():
            try:
                state = finding_records.read_state(tenant)
                if state.is_due(last_push_ms, _now_ms(), _pause_ms()):
                    finding_records.write_state(tenant, _tried(tenant, state, reads.monotonic))
            except UnavailableError as error:
                log.warning("attention_not_judged", tenant=tenant, problem=str(error))
    follow_incidents(tenants)


def _judge_process_state(tenant: str) -> None:
    """Update the findings that cannot wait. The queries are short, and yield to no others."""
    state, now_ms = finding_records.read_state(tenant), _now_ms()
    if not (state.incidents or state.outages or state.may_have_incidents):
        return
    reader = ProcessStateReader(processes.get_querier())
    incidents = judge_process_state(reader, get_duration_history(), tenant, state.incidents, now_ms)
    outages = judge_outages(reader, tenant, state.outages, now_ms, partial(_may_be_delayed, tenant, state.judged_ms))
    if (incidents, outages) != (state.incidents, state.outages):
        state = finding_records.read_state(tenant)  # another worker may have analysed the tenant meanwhile
        finding_records.write_state(tenant, msgspec.structs.replace(state, incidents=incidents, outages=outages))


def _may_be_delayed(tenant: str, judged_ms: int, service: str) -> bool:
    """Return whether this server is or just was unavailable, or the service pushes old or rejected profiles."""
    recent_ms = _now_ms() - _PUSH_INTERVAL_MS
    pushes = (row.document for row in get_inbox().rows(tenant))
    if any(push["service_name"] == service and push["at_ms"] > recent_ms for push in pushes):
        return True
    return judged_ms < recent_ms - _pause_ms() / 2 or check_once().pushes is not Coverage.ALL


def _pause_ms() -> int:
    return round(_TICKS_PER_ANALYSIS * settings.INGEST.tick_seconds * 1000)


def _tried(tenant: str, state: FindingsState, monotonic: Callable[[], float]) -> FindingsState:
    """Analyse a tenant's profiles and return the new state. If the analysis fails, return the previous state with the
    error.
    """
    now_ms = _now_ms()
    try:
        found = _judged(tenant, state, now_ms, monotonic)
    except (QueryRejectedError, UnavailableError) as error:
        log.warning("attention_not_judged", tenant=tenant, problem=str(error))
        found = msgspec.structs.replace(state, problem=str(error), is_behind=False, suspects=())
    return msgspec.structs.replace(found, tried_ms=now_ms)


def _judged(tenant: str, state: FindingsState, now_ms: int, monotonic: Callable[[], float]) -> FindingsState:
    last_push_ms: dict[str, int] = {}
    for row in get_inbox().rows(tenant):
        service = row.document["service_name"]
        last_push_ms[service] = max(last_push_ms.get(service, 0), row.document["at_ms"])
    querier, draw = processes.get_querier(), partial(_drawn, tenant)
    kinds = CallKinds(processes.get_limits(tenant).health_check_routes)
    watch = FindingsWatch(
        querier,
        get_comparer(),
        processes.get_history(),
        processes.get_releases(),
        draw,
        monotonic,
        _pause_ms(),
        kinds,
        once("hourly_series", HourlySeriesCache),
    )
    found = watch.analyse(tenant, processes.get_limits(tenant).release_label, state, last_push_ms, now_ms)
    for problem, services in found.failed.items():
        log.warning("attention_not_judged", tenant=tenant, services=services, problem=problem)
    charts = dict(_charts_of_alerts(tenant))
    return msgspec.structs.replace(found, charts=charts, judged_ms=now_ms, problem="")


def _charts_of_alerts(tenant: str) -> Iterator[tuple[str, Sparkline]]:
    """For each rule with a single firing alert, yield the alert's subject and a sparkline of the rule's expression."""
    single = []
    for group in group_alerts(groups_of((tenant,))):
        firing = [one.alert for one in group.alerts if one.alert.state is AlertState.FIRING]
        single += [(group.rule, firing[0])] if len(firing) == 1 else []
    for rule, alert in single[:_MAX_DRAWN]:
        if (vector := _series(tenant, rule.expr)) is None:
            continue
        name, unit = charted_quantity(rule)
        for row, labels in enumerate(vector.labels):
            if {pair for pair in labels if pair[0] != METRIC_NAME_LABEL} <= set(alert.labels):
                yield alert_subject(alert), Sparkline(f"{name}, {_CHART_TEXT}", _values(vector, row), unit)


def _drawn(tenant: str, expr: str, label: str) -> Sparkline | None:
    vector = _series(tenant, expr)
    if vector is None or not vector.labels:
        return None
    return Sparkline(f"{label}, {_CHART_TEXT}", _values(vector, 0), "share")


def _series(tenant: str, expr: str) -> Vector | None:
    """Evaluate an expression for a sparkline. Return None on errors or a non-vector result, since charts
    are optional.
    """
    until_ms = _now_ms() // _STEP_MS * _STEP_MS
    try:
        found = evaluated(tenant, expr, Range(until_ms - _CHART_MS, until_ms, _STEP_MS))
    except (QueryError, RetryLaterError):
        return None
    return found if isinstance(found, Vector) else None


def _values(vector: Vector, row: int) -> Values:
    pairs = zip(vector.values[row].tolist(), vector.present[row].tolist(), strict=True)
    return tuple(value if is_there and value == value else None for value, is_there in pairs)


# --------------------------------------------------------------------------------------------------------------- web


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
    now_ms, unknown = _now_ms(), []

    def known(read: Callable[[], T], otherwise: T) -> T:
        try:
            return read()
        except (QueryRejectedError, UnavailableError) as error:
            unknown.append(str(error))
            return otherwise

    state = known(lambda: finding_records.read_state(tenant), FindingsState())
    alerts: list[AlertGroup] = known(lambda: get_alert_groups((tenant,)).groups, [])
    rows: list[Row] = known(lambda: get_inbox().rows(tenant), [])
    hours: list[HourCount] = known(lambda: get_inbox().hours(tenant, now_ms), [])
    if state.problem:
        unknown.append(f"The profiles cannot be analysed: {state.problem}")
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
    dismissed = {one.id for one in found if any(other.hides(one) for other in seen)}
    ongoing: list[Incident] = known(lambda: get_ongoing(tenant), [])
    pushed = {row.document["profile"] for row in rows}
    has_profiles, has_metrics = bool(rows or state.judged_ms), METRICS_PUSH in pushed
    if has_metrics:  # metrics, too, are in the inbox and cause an analysis
        has_profiles = bool(pushed - {METRICS_PUSH, ""}) or known(lambda: _has_profiles(tenant), True)
    elif not has_profiles and not settings.INGEST.inbox_rows:
        has_profiles = known(lambda: _has_profiles(tenant), True)
        has_metrics = not has_profiles and known(lambda: _has_metrics(tenant), False)
    return TenantFindings(
        [one for one in found if one.id not in dismissed],
        [one for one in found if one.id in dismissed],
        state.judged_ms,
        has_profiles,
        has_metrics and not has_profiles,
        tuple(dict.fromkeys(unknown)),
        tuple(waiting_releases(state.releases, now_ms)),
        tuple(incident for incident in ongoing if incident.culprit.finding not in dismissed),
    )


def dismiss(tenant: str, person: str, finding: str) -> None:
    """Hide a finding from `person`, or from all users if `person` is empty.

    Does nothing if the finding no longer exists. Raises UnavailableError.
    """
    for one in get_findings(tenant, person).findings:
        if one.id == finding:
            finding_records.dismiss(tenant, person, one, _now_ms())


def _has_profiles(tenant: str) -> bool:
    """Return whether the tenant has recent profiles. Raises QueryRejectedError and UnavailableError.

    This query is used if the push inbox is disabled or lists no profiles. The periodic analysis cannot be used instead,
    because it sees profiles only once they are in a block.
    """
    now_ms = _now_ms()
    return bool(whole(processes.get_querier().profile_types((tenant,), now_ms - _FIRST_MS, now_ms)))


def _has_metrics(tenant: str) -> bool:
    """Return whether the tenant has recent metrics. Raises QueryRejectedError and UnavailableError."""
    now_ms = _now_ms()
    return bool(get_metrics((tenant,)).stored.label_sets([[]], now_ms - _FIRST_MS, now_ms, (METRIC_NAME_LABEL,)))


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
