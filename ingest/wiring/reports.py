"""Wires up reports. Web processes build reports on request, and workers send the weekly report to the webhook."""

from __future__ import annotations

import time
from typing import Final

import structlog
from django.conf import settings
from django.utils.timezone import get_current_timezone

from ingest.adapters.alerting.finding_records import stored_since
from ingest.adapters.alerting.receiver_records import NotificationSubject, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.alerting.report_records import OrmLedger
from ingest.insights.reports.explanation import Explainer, Explanation
from ingest.insights.reports.report import Report, Reporter
from ingest.insights.reports.weekly import DELAY_MS, WeeklyReports, last_monday_ms, message_of
from ingest.insights.reports.wording import Style
from ingest.insights.service_stats.usage import Period
from ingest.profiles.reasons import Rejection
from ingest.profiles.repositories import RepositoryRule, parse_repositories
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from ingest.text.chat_text import Escape
from ingest.time_units import MS_PER_WEEK
from ingest.wiring import processes, receivers
from ingest.wiring.calls import get_call_costs, get_verdicts
from ingest.wiring.metrics import get_comparer

log = structlog.get_logger(__name__)

#: Time budgets after which no new comparison starts: for a request, and for a weekly report (well within its claim).
_WAITING_SECONDS, _WEEKLY_SECONDS = 15.0, 600.0
_SUBJECT: Final = "the weekly report"


def get_report(tenant: str, service: str, period: Period, seconds: float = _WAITING_SECONDS) -> Report:
    """Return the report for one service, or for all if `service` is empty.

    Raises QueryRejectedError and UnavailableError.
    """
    until = time.monotonic() + seconds
    label = processes.get_limits(tenant).release_label
    reporter = Reporter(
        processes.get_querier(),
        get_comparer(),
        tenant,
        label,
        _repositories(tenant),
        lambda: time.monotonic() < until,
        get_call_costs(),
        get_verdicts(),
    )
    return reporter.report(service, period)


def get_explanation(left: Selection, right: Selection) -> Explanation:
    """Return a comparison with source lines and graphs. Raises QueryRejectedError and UnavailableError."""
    explainer = Explainer(
        processes.get_querier(), get_comparer(), [one for tenant in left.tenants for one in _repositories(tenant)]
    )
    return explainer.with_graphs(explainer.with_lines(explainer.compared(left, right)))


def get_style(escape: Escape, tenant: str, site: str | None) -> Style:
    """Return the formatting options for a tenant's report.

    ``site`` is the base URL for links. If it is None, the report has no links.
    """
    named = tenant if settings.INGEST.multitenancy_enabled else ""
    return Style(escape, site or "", site is not None, named, settings.INGEST.core_hour_price, get_current_timezone())


def _repositories(tenant: str) -> tuple[RepositoryRule, ...]:
    rules = parse_repositories(processes.get_limits(tenant).source_repositories)
    return () if isinstance(rules, Rejection) else rules


def send_weekly(now_ms: int) -> None:
    """Send each tenant's report for last week, unless it was already sent. Errors are logged, and the next
    run retries.
    """
    for endpoint in receivers.endpoints(ReceiverKind.RELEASE_WEBHOOK) if settings.INGEST.weekly_report else ():
        _send_reports(endpoint, now_ms)


def _send_reports(endpoint: ReceiverEndpoint, now_ms: int) -> None:
    def send(report: Report) -> bool:
        style = get_style(endpoint.escape, report.tenant, settings.INGEST.site_url or None)
        subject, message = NotificationSubject(style.tenant, _SUBJECT), message_of(report, style)
        result = receivers.get_sender().announce(endpoint, subject, message, message["url"])
        if not result.problem:
            log.info("report_sent", tenant=report.tenant, receiver=endpoint.named.name)
        return not result.problem or result.is_rejection

    weekly = WeeklyReports(OrmLedger(), lambda tenant, week: get_report(tenant, "", week, _WEEKLY_SECONDS), send)
    try:
        tenants = stored_since(last_monday_ms(now_ms - DELAY_MS) - MS_PER_WEEK)
    except UnavailableError as error:
        log.warning("report_not_sent", problem=str(error))
        return
    began = time.monotonic()
    for tenant in tenants:
        try:
            # Pass the current time, so that time spent on earlier tenants does not shorten the claim.
            weekly.send_if_due(tenant, now_ms + round(1000 * (time.monotonic() - began)))
        except (QueryRejectedError, UnavailableError) as error:
            log.warning("report_not_sent", tenant=tenant, problem=str(error))
