"""The message of every Monday: the week before, of all services of a tenant."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any, Final, Protocol

from ingest.reports import markdown
from ingest.reports.report import Event, Report
from ingest.reports.report_document import report_document
from ingest.reports.usage import Period
from ingest.reports.wording import Style
from ingest.time_units import MS_PER_HOUR, MS_PER_WEEK

#: 1970-01-05 00:00 UTC.
_A_MONDAY_MS: Final = 4 * 24 * MS_PER_HOUR
#: From the end of a week until it is told: late profiles have come, and it is morning in Europe.
DELAY_MS: Final = 6 * MS_PER_HOUR
#: For so long a report is one worker's. Then one that did not arrive is made again, by whichever worker comes first.
CLAIM_MS: Final = MS_PER_HOUR


def last_monday_ms(now_ms: int) -> int:
    """Return the start of the week, in UTC, that a time is in."""
    return now_ms - (now_ms - _A_MONDAY_MS) % MS_PER_WEEK


class Ledger(Protocol):
    """Storage of the last week that was told, which all workers share. Its methods raise UnavailableError."""

    def claim(self, tenant: str, week_end_ms: int, now_ms: int, until_ms: int) -> bool:
        """Reserve a week until a time; returns False if it was told, or is another worker's now."""

    def settle(self, tenant: str, week_end_ms: int) -> None:
        """Store that a week was told."""


@dataclass(frozen=True, slots=True)
class WeeklyReports:
    """Tells each week once."""

    ledger: Ledger
    make: Callable[[str, Period], Report]  #: raises QueryRefused and Unavailable
    send: Callable[[Report], bool]  #: returns whether sending it again would be of no use

    def look(self, tenant: str, now_ms: int) -> None:
        """Send the last week of a tenant, unless that was done or it has no profiles. Raises as ``make`` does."""
        end_ms = last_monday_ms(now_ms - DELAY_MS)
        if self.ledger.claim(tenant, end_ms, now_ms, now_ms + CLAIM_MS):
            report = self.make(tenant, Period.of(end_ms - MS_PER_WEEK, end_ms))
            if not report.services or self.send(report):
                self.ledger.settle(tenant, end_ms)


def message_of(report: Report, style: Style) -> Mapping[str, Any]:
    """Return a report for programs. Chats show its ``text``; all other fields have names unchanged."""
    document = report_document(report, style)
    told = [one for one in document.figures if one.title in ("Cores", "Cost")]
    figures = [f"{one.title}: {one.value}" + (f" ({one.note})" if one.note else "") for one in told]
    link = style.url(report.path)
    lines = [f"{document.title}, {document.subtitle}", " · ".join(figures), *document.warnings]
    lines += [*(f"• {one}" for one in document.summary), link]
    hours = report.period.length_ms / MS_PER_HOUR
    return {
        "kind": "report",
        "text": "\n".join(filter(None, lines)),
        "markdown": markdown.as_markdown(report_document(report, replace(style, escape=markdown.escape))),
        "url": link,
        "tenant": report.tenant,
        "service_name": report.service,
        "from_ms": report.period.from_ms,
        "until_ms": report.period.until_ms,
        "cores": report.cores,
        "cores_before": report.cores_before,
        "cost": report.cores * hours * style.price if style.price else None,
        "changes": [_change(one) for one in report.events],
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
            {**asdict(one), "lines": [line._asdict() for line in found.lines.get(one.function, ())]}
            for one in found.functions
            if one.is_cause
        ],
    }
