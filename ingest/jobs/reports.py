"""Sends the weekly report to the webhook."""

import time
from typing import Final

import structlog
from django.conf import settings

from ingest.adapters.alerting.receiver_records import NotificationSubject, ReceiverKind
from ingest.adapters.alerting.receivers import ReceiverEndpoint
from ingest.adapters.cluster.duty_records import record_success
from ingest.adapters.insights.finding_records import stored_since
from ingest.adapters.insights.report_records import OrmLedger
from ingest.application import receivers
from ingest.application.reports import get_report, get_style
from ingest.insights.reports.report import Report
from ingest.insights.reports.weekly import DELAY_MS, WeeklyReports, last_monday_ms, message_of
from ingest.operations.duties import Duty
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.wiring import processes
from phlareweb.common.time_units import MS_PER_WEEK

log = structlog.get_logger(__name__)

#: A report starts no new comparison after this long, which is well within its claim.
_WEEKLY_SECONDS = 600.0
_SUBJECT: Final = "the weekly report"


def send_weekly(now_ms: int) -> bool:
    """Send each tenant's report for last week, unless it was already sent. Return False after a logged error."""
    results = [_send_reports(endpoint, now_ms) for endpoint in receivers.endpoints(ReceiverKind.RELEASE_WEBHOOK)]
    return all(results)


def _send_reports(endpoint: ReceiverEndpoint, now_ms: int) -> bool:
    failed_tenants = set()

    def send(report: Report) -> bool:
        style = get_style(endpoint.escape, report.tenant, settings.INGEST.site_url or None)
        subject, message = NotificationSubject(style.tenant, _SUBJECT), message_of(report, style)
        result = receivers.get_sender().announce(endpoint, subject, message, message["url"])
        if not result.problem:
            log.info("report_sent", tenant=report.tenant, receiver=endpoint.named.name)
            record_success(processes.get_redis(), Duty.WEEKLY_REPORT)  # the reports of many tenants can take hours
        else:
            failed_tenants.add(report.tenant)
        return not result.problem or result.is_rejection

    weekly = WeeklyReports(OrmLedger(), lambda tenant, week: get_report(tenant, "", week, _WEEKLY_SECONDS), send)
    try:
        tenants = stored_since(last_monday_ms(now_ms - DELAY_MS) - MS_PER_WEEK)
    except UnavailableError as error:
        log.warning("report_not_sent", problem=str(error))
        return False
    began = time.monotonic()
    for tenant in tenants:
        try:
            # Pass the current time, so that time spent on earlier tenants does not shorten the claim.
            weekly.send_if_due(tenant, now_ms + round(1000 * (time.monotonic() - began)))
        except (QueryRejectedError, UnavailableError) as error:
            log.warning("report_not_sent", tenant=tenant, problem=str(error))
            if isinstance(error, UnavailableError):  # a tenant's own limits are no fault of the server
                failed_tenants.add(tenant)
    return not failed_tenants
