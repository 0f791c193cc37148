"""Runs the checks on a worker.

Each kind of check has a lane (:class:`ingest.operations.job_lane.JobLane`), so that a slow kind does not delay the
others. Turning findings into incidents and notifications has a lane too.
"""

import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import cache, lru_cache, partial
from typing import Final

import structlog
from django.conf import settings

from ingest.adapters.catalogue.deletion_records import deletions_in
from ingest.adapters.cluster.duty_records import record_success
from ingest.adapters.db.database import database
from ingest.adapters.insights import destination_records, finding_records, incident_records
from ingest.adapters.insights.check_metrics import observe_check
from ingest.adapters.read_path.priority import BackgroundReads, in_background
from ingest.adapters.read_path.query_metrics import WorkOrigin
from ingest.alerting.rules.alert_groups import group_alerts
from ingest.alerting.rules.alerts import AlertState
from ingest.alerting.rules.evaluation import RetryLaterError
from ingest.application.health_check import collect_once
from ingest.application.rule_groups import expression_result, groups_of
from ingest.clock import unix_ms
from ingest.inbox.types import METRICS_PUSH, PushStatus
from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.alerts import alert_subject, charted_quantity
from ingest.insights.findings.call_series import HourlySeriesCache
from ingest.insights.findings.checks import CHECKS, SERVICES, Lane
from ingest.insights.findings.findings import Sparkline, Values
from ingest.insights.findings.minute_cache import MinuteCache
from ingest.insights.findings.scope import CheckSources
from ingest.insights.findings.watch import SLICE_SECONDS, CheckRun
from ingest.jobs import incidents
from ingest.operations.duties import Duty
from ingest.operations.health_status import judge
from ingest.operations.job_lane import JobKey, JobLane
from ingest.operations.periodic import CoalescingRunner
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.profiles.reasons import Reason
from ingest.promql.evaluate import Range
from ingest.promql.series import QueryError, Vector
from ingest.querier.types import UnavailableError
from ingest.storage.parts.deletions import Deletion
from ingest.wiring import processes
from ingest.wiring.calls import get_verdicts
from ingest.wiring.inbox import get_inbox
from ingest.wiring.metrics import get_comparer, get_duration_history
from ingest.wiring.queries import background_account
from ingest.wiring.singleton import singleton
from phlareweb.common.profiles.call_types import OUTGOING_CALLS
from phlareweb.common.time_units import NS_PER_MS
from ring.core.availability import Coverage

log = structlog.get_logger(__name__)

#: Range and step of sparklines. Function metrics are read from profiles for at most two hours.
_CHART_MS, _STEP_MS, _CHART_TEXT = 80 * 60_000, 4 * 60_000, "80 minutes"
#: Maximum number of rules whose alerts get a sparkline.
_MAX_DRAWN: Final = 20
#: Ticks between two analyses of a tenant.
_TICKS_PER_ANALYSIS: Final = 4
#: Tenants that have not pushed for this long are not analysed.
_ACTIVE_MS: Final = 3 * 86_400_000
#: No check caches older minutes.
_CACHED_MS: Final = 3 * 3_600_000
#: A service that is running pushes at least this often.
_PUSH_INTERVAL_MS: Final = 75_000
#: The next job of a lane waits this long for a slow one. Checks of costs can wait, and should not add up their load.
_PATIENCE_SECONDS, _BACKGROUND_PATIENCE_SECONDS = 2.0, 3 * SLICE_SECONDS
#: Checks count as stopped after this many intervals without a complete round.
_OVERDUE_INTERVALS: Final = 5
_INCIDENTS: Final = "incidents"
_NOTIFYING_CHECKS: Final = tuple(check.name for check in CHECKS if check.lane is not Lane.BACKGROUND)

LaneJob = tuple[JobKey, Callable[[], None]]


def run_lanes(with_analysis: bool) -> bool:
    """Run the checks that are due, wait for them, and return whether all succeeded.

    Without ``with_analysis``, only the short checks for deaths, outages and hangs run. While a lane is slow, later
    tasks run the other lanes.
    """
    started: list[Future[bool]] = []
    results = [_run_lane(Lane.TICK, started), _run_lane(_INCIDENTS, started)]
    if with_analysis:
        jobs_before = len(started)
        results.append(_run_lane(Lane.MINUTE, started))
        if len(started) > jobs_before:
            results.append(_run_lane(_INCIDENTS, started))
        results.append(_does_each_check_succeed())
        if all(results):
            record_success(processes.get_redis(), Duty.CHECKS)
        results.append(_run_lane(Lane.BACKGROUND, started))
    results += [job.result() for job in started]
    return False not in results


def are_checks_running() -> bool:
    """Return whether the workers have lately run everything that can cause a message. Raises UnavailableError."""
    return finding_records.have_run((Lane.TICK, Lane.MINUTE, _INCIDENTS), _NOTIFYING_CHECKS, unix_ms() - _overdue_ms())


def _does_each_check_succeed() -> bool:
    """Return whether every check has a recent success, for at least one service.

    A check stores its errors instead of raising them, so a lane that ends normally does not show this.
    """
    try:
        return not finding_records.failing_everywhere(_NOTIFYING_CHECKS, unix_ms() - _overdue_ms())
    except UnavailableError:  # the lanes have logged it
        return False


@singleton
def _get_lanes() -> dict[str, tuple[CoalescingRunner, JobLane]]:
    patience_seconds = dict.fromkeys((*Lane, _INCIDENTS), _PATIENCE_SECONDS)
    patience_seconds[Lane.BACKGROUND] = _BACKGROUND_PATIENCE_SECONDS
    return {lane: (CoalescingRunner(), JobLane(lane, seconds)) for lane, seconds in patience_seconds.items()}


def _run_lane(lane: str, started: list[Future[bool]]) -> bool | None:
    """Go through a lane's jobs and add them to ``started``. Return whether that succeeded, or None if it is skipped."""
    runner, jobs = _get_lanes()[lane]
    has_succeeded = False

    def run_round() -> None:
        nonlocal has_succeeded
        with _retried_later():
            for key, job in _due_jobs(lane):
                started.append(jobs.run(key, job))
            is_complete = jobs.end_round(_overdue_ms() / 1000)
            if is_complete and lane != Lane.BACKGROUND:
                finding_records.record_round(lane, unix_ms())
            has_succeeded = is_complete

    return has_succeeded if runner.run(run_round) else None


def _due_jobs(lane: str) -> Iterator[LaneJob]:
    """Yield a lane's jobs with their keys. Which jobs are due can depend on the results of the earlier ones."""
    since_ms = unix_ms() - _ACTIVE_MS
    # The inbox lists new tenants immediately, but it may be disabled or cover only some tenants.
    tenants = finding_records.stored_since(since_ms) | get_inbox().tenants(since_ms)
    if lane != _INCIDENTS:
        yield from _due_checks(Lane(lane), tenants)
        return
    unsettled = incident_records.unsettled_tenants()
    for tenant in sorted({*tenants, *unsettled}):
        yield JobKey(tenant, _INCIDENTS), partial(incidents.follow, tenant, tenant in tenants, tenant in unsettled)


def _due_checks(lane: Lane, last_pushes_ms: dict[str, int]) -> Iterator[LaneJob]:
    """Yield one job of each tenant in turn, so that a tenant's many slow checks do not all precede another's first."""
    pauses = BackgroundReads(max_pause_seconds=settings.INGEST.tick_seconds / 2)
    turns = deque(_due_checks_of(tenant, lane, push_ms, pauses) for tenant, push_ms in last_pushes_ms.items())
    while turns:
        jobs = turns.popleft()
        if (job := next(jobs, None)) is not None:
            yield job
            turns.append(jobs)


def _due_checks_of(tenant: str, lane: Lane, last_push_ms: int, pauses: BackgroundReads) -> Iterator[LaneJob]:
    checks = [check for check in CHECKS if check.lane is lane]
    state = finding_records.read_state(tenant, checks)
    for check in checks:
        run = CheckRun(check, state, interval_ms(), last_push_ms, unix_ms())
        if run.due() or run.obsolete():
            yield JobKey(tenant, check.name), partial(_run_check, tenant, run, pauses)
            if check is SERVICES:
                state = finding_records.read_state(tenant, checks)
    if lane is Lane.MINUTE and any(sent.has(OUTGOING_CALLS) for sent in state.services.values()):
        yield JobKey(tenant, "destinations"), partial(incidents.get_destination_matcher().update, tenant)


def _run_check(tenant: str, run: CheckRun, pauses: BackgroundReads) -> None:
    """Run one check for a tenant. ``pauses`` limits how long the whole round yields to users' queries."""
    started = time.monotonic()
    with _retried_later(tenant=tenant), background_account(tenant, WorkOrigin.CHECK):
        if run.check.lane is Lane.TICK:
            changes = run.run(_sources(tenant), time.monotonic)
        else:
            with in_background(pauses.max_pause_seconds - pauses.paused_seconds) as reads:
                changes = run.run(_sources(tenant), reads.monotonic)
            pauses.paused_seconds += reads.paused_seconds
        if changes:
            finding_records.save(tenant, run.state, changes)
        observe_check(run.check.name, time.monotonic() - started, filter(None, changes.values()))


@contextmanager
def _retried_later(**context: str) -> Iterator[None]:
    try:
        yield
    except UnavailableError as error:
        log.warning("attention_not_judged", **context, problem=str(error))


@singleton
def _get_hourly_series() -> HourlySeriesCache:
    return HourlySeriesCache()


@singleton
def _get_minutes() -> MinuteCache:
    return MinuteCache(time.monotonic)


def _sources(tenant: str) -> CheckSources:
    limits = processes.get_limits(tenant)
    return CheckSources(
        tenant,
        limits.release_label,
        processes.get_querier().with_any_length(),
        get_comparer(),
        processes.get_history(),
        processes.get_releases(),
        CallKinds(limits.health_check_routes),
        hours=_get_hourly_series(),
        minutes=_get_minutes(),
        durations=get_duration_history(),
        verdicts=get_verdicts(),
        draw=partial(_sparkline_of, tenant),
        alert_charts=lambda: dict(_charts_of_alerts(tenant)),
        last_pushes_ms=partial(_last_pushes_ms, tenant),
        links=partial(destination_records.links, tenant),
        loses_uploads=cache(partial(_loses_uploads, tenant)),
        may_be_delayed=partial(_may_be_delayed, tenant),
        deletions=cache(partial(_recent_deletions, tenant)),
    )


def _recent_deletions(tenant: str) -> tuple[Deletion, ...]:
    with database(UnavailableError):
        return deletions_in(tenant, (unix_ms() - _CACHED_MS) * NS_PER_MS, 2**63 - 1)


def _last_pushes_ms(tenant: str) -> dict[str, int]:
    return dict(sorted((row.document["service_name"], row.document["at_ms"]) for row in get_inbox().rows(tenant)))


def _may_be_delayed(tenant: str, service: str) -> bool:
    return _last_pushes_ms(tenant).get(service, 0) > unix_ms() - _PUSH_INTERVAL_MS


def _loses_uploads(tenant: str) -> bool:
    """Return whether the server may be losing this tenant's uploads.

    An overloaded server fails some pushes while its health is good, so rejections in the inbox count too.
    """
    since_ms = unix_ms() - _PUSH_INTERVAL_MS
    for row in get_inbox().rows(tenant):
        push = row.document
        is_lost = push["verdict"] == PushStatus.FAILED or push["reason"] == Reason.RATE_LIMITED
        if is_lost and push["at_ms"] > since_ms and push["profile"] != METRICS_PUSH:
            return True
    return not _stores_all_pushes(time.monotonic() // settings.INGEST.tick_seconds)


@lru_cache(maxsize=1)
def _stores_all_pushes(_tick: float) -> bool:
    """Return whether the cluster is storing all pushes. The result is cached for one tick, for all tenants."""
    return judge(collect_once(processes.get_rollback_guard().observe)).pushes is Coverage.ALL


def interval_ms() -> int:
    """Return the usual time between two analyses of a tenant."""
    return max(1, round(_TICKS_PER_ANALYSIS * settings.INGEST.tick_seconds * 1000))


def _overdue_ms() -> int:
    return _OVERDUE_INTERVALS * interval_ms()


def _charts_of_alerts(tenant: str) -> Iterator[tuple[str, Sparkline]]:
    """For each rule with a single firing alert, yield the alert's subject and a sparkline of the rule's expression."""
    single = []
    for group in group_alerts(groups_of((tenant,))):
        firing = [member.alert for member in group.alerts if member.alert.state is AlertState.FIRING]
        single += [(group.rule, firing[0])] if len(firing) == 1 else []
    for rule, alert in single[:_MAX_DRAWN]:
        if (vector := _series(tenant, rule.expr)) is None:
            continue
        name, unit = charted_quantity(rule)
        for row, labels in enumerate(vector.labels):
            if {pair for pair in labels if pair[0] != METRIC_NAME_LABEL} <= set(alert.labels):
                yield alert_subject(alert), Sparkline(f"{name}, {_CHART_TEXT}", _values(vector, row), unit)


def _sparkline_of(tenant: str, expr: str, label: str) -> Sparkline | None:
    vector = _series(tenant, expr)
    if vector is None or not vector.labels:
        return None
    return Sparkline(f"{label}, {_CHART_TEXT}", _values(vector, 0), "share")


def _series(tenant: str, expr: str) -> Vector | None:
    """Evaluate an expression for a sparkline. Return None on errors or a non-vector result, since charts
    are optional.
    """
    until_ms = unix_ms() // _STEP_MS * _STEP_MS
    try:
        found = expression_result(tenant, expr, Range(until_ms - _CHART_MS, until_ms, _STEP_MS))
    except QueryError, RetryLaterError:
        return None
    return found if isinstance(found, Vector) else None


def _values(vector: Vector, row: int) -> Values:
    pairs = zip(vector.values[row].tolist(), vector.present[row].tolist(), strict=True)
    return tuple(value if is_there and value == value else None for value, is_there in pairs)
