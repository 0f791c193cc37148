"""Sends a report for each tenant every Monday. The report covers all the tenant's services in the previous week."""

from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any, Final, Protocol

from ingest.insights.reports import markdown
from ingest.insights.reports.report import Event, Report
from ingest.insights.reports.report_document import report_document
from ingest.insights.reports.wording import Style
from ingest.insights.service_stats.usage import Period
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_WEEK

#: 1970-01-05 00:00 UTC.
_A_MONDAY_MS: Final = 4 * 24 * MS_PER_HOUR
#: Delay between the end of a week and its report. It gives late profiles time to arrive, and the report is sent in the
#: European morning.
DELAY_MS: Final = 6 * MS_PER_HOUR
#: Duration of a worker's lease on a report. After it expires, any worker retries a report that was not delivered.
CLAIM_MS: Final = MS_PER_HOUR


def last_monday_ms(now_ms: int) -> int:
    """Return the start of the UTC week that contains ``now_ms``."""
    return now_ms - (now_ms - _A_MONDAY_MS) % MS_PER_WEEK


class Ledger(Protocol):
    """Records the last reported week of each tenant, shared by all workers. Methods raise UnavailableError."""

    def claim(self, tenant: str, week_end_ms: int, now_ms: int, until_ms: int) -> bool:
        """Lease a week's report until ``until_ms``. Return False if it was already sent or another worker holds the
        lease.
        """

    def settle(self, tenant: str, week_end_ms: int) -> None:
        """Record that a week's report is done."""


@dataclass(frozen=True, slots=True)
class WeeklyReports:
    """Sends each weekly report once."""

    ledger: Ledger
    make: Callable[[str, Period], Report]  #: raises QueryRejectedError and UnavailableError
    send: Callable[[Report], bool]  #: returns False if the delivery should be retried

    def send_if_due(self, tenant: str, now_ms: int) -> None:
        """Send a tenant's report for last week, unless the report was already sent or is empty.

        Errors from building the report propagate.
        """
        end_ms = last_monday_ms(now_ms - DELAY_MS)
        if self.ledger.claim(tenant, end_ms, now_ms, now_ms + CLAIM_MS):
            report = self.make(tenant, Period.of(end_ms - MS_PER_WEEK, end_ms))
            if not report.services or self.send(report):
                self.ledger.settle(tenant, end_ms)


def message_of(report: Report, style: Style) -> Mapping[str, Any]:
    """Return the webhook payload of a report. Chat tools show ``text``; names in the data fields are not escaped."""
    document = report_document(report, style)
    key_figures = [figure for figure in document.figures if figure.title in ("Cores", "Cost")]
    figures = [
        f"{figure.title}: {figure.value}" + (f" ({figure.note})" if figure.note else "") for figure in key_figures
    ]
    link = style.url(report.path)
    lines = [f"{document.title}, {document.subtitle}", " · ".join(figures), *document.warnings]
    lines += [*(f"• {sentence}" for sentence in document.summary), link]
    hours = report.profiled.length_ms / MS_PER_HOUR
    return {
        "kind": "report",
        "text": "\n".join(filter(None, lines)),
        "markdown": markdown.as_markdown(report_document(report, replace(style, escape=markdown.escape))),
        "url": link,
        "tenant": report.tenant,
        "service_name": report.service,
        "from_ms": report.profiled.from_ms,
        "until_ms": report.profiled.until_ms,
        "cores": report.cores,
        "cores_before": report.cores_before,
        "cost": report.cores * hours * style.price if style.price else None,
        "changes": [_change(event) for event in report.events],
        "not_compared": report.not_compared,
    }


def _change(event: Event) -> Mapping[str, Any]:
    release, found = event.of.release, event.explanation
    return {
        "service_name": event.of.usage.name,
        "release": release and release.value,
        "before": release and release.before,
        "first_seen_ms": release and release.first_seen_ms,
        "verdict": found.found.verdict.value,
        "added_cores": event.added_cores,
        "causes": [
            {**asdict(function), "lines": [line._asdict() for line in found.lines.get(function.function, ())]}
            for function in found.functions
            if function.is_cause
        ],
    }
