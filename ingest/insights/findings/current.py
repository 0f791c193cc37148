"""Findings that need no profile queries: server health and rejected pushes."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final
from urllib.parse import urlencode

from ingest.inbox.documents import words_of
from ingest.inbox.types import HourCount, PushStatus, Row
from ingest.insights.findings.findings import Finding, Sparkline
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.thresholds import (
    RECOVERED_MINUTES,
    REJECTED_MINUTES,
    REJECTED_SHARE,
    REJECTION_MISSED_INTERVALS,
)
from ingest.operations.health_status import HealthState, HealthStatus
from ingest.profiles.labels.labels import SERIES_IS
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

_CHART_HOURS: Final = 24
_TAKEN: Final = (PushStatus.ACCEPTED, PushStatus.CLIPPED)


def of_server(verdict: HealthStatus) -> Iterator[Finding]:
    """Yield a finding, with advice, for each cause in the server's health status."""
    for number, cause in enumerate(verdict.causes):
        yield Finding(
            kind=FindingKind.SERVER,
            subject=f"{cause.kind} {' '.join(cause.ingesters)}",
            text=cause.text if number else f"{cause.text} {verdict.summary}",
            advice=cause.advice,
            path="/status",
            since_ms=verdict.since_ms or 0,
            size=2.0 if verdict.state is HealthState.DOWN else 1.0,
        )


def of_inbox(rows: Iterable[Row], hours: Sequence[HourCount], now_ms: int) -> Iterator[Finding]:
    """Yield a finding for each sender whose profiles are being rejected, with the rejection message."""
    by_sender: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in rows:
        service = row.document["service_name"]
        by_sender[service, "" if service else row.document["client"]].append(row)
    for (service, client), sent in by_sender.items():
        taken_ms = max((row.document["at_ms"] for row in sent if row.document["verdict"] in _TAKEN), default=0)
        rejected = [
            row for row in sent if row.document["verdict"] == PushStatus.REJECTED and _is_ongoing(row, taken_ms, now_ms)
        ]
        count = sum(row.count for row in rejected)
        if not rejected or count < REJECTED_SHARE * sum(row.count for row in sent):
            continue
        most = max(rejected, key=lambda row: (row.count, row.document["at_ms"]))
        reason, why = most.document["reason"], " ".join(words_of(most.document)[:1]).partition(SERIES_IS)[0]
        sender = service or f"an unnamed service, sent by {client or 'an unknown client'},"
        yield Finding(
            kind=FindingKind.REFUSED,
            service=service,
            subject=f"{service}\0{client}\0{reason}",
            text=f"Profiles of {sender} are rejected: {why}",
            path=f"/inbox?{urlencode({'show': 'rejected', **({'service_name': service} if service else {})})}",
            since_ms=min(row.first_ms for row in rejected),
            chart=_rejection_chart(reason, hours, now_ms),
        )


def _is_ongoing(row: Row, taken_ms: int, now_ms: int) -> bool:
    """Return whether more rejections like those in ``row`` are expected.

    ``taken_ms`` is when a profile from this sender was last accepted. The rejections have ended if that time is well
    after the last rejection. They have also ended if the next rejection is overdue, which covers senders that have
    stopped and rejections whose service is unknown.
    """
    last_ms, recovered_ms = row.document["at_ms"], RECOVERED_MINUTES * MS_PER_MINUTE
    interval_ms = (last_ms - row.first_ms) / max(1, row.count - 1)
    overdue_ms = min(max(recovered_ms, REJECTION_MISSED_INTERVALS * interval_ms), REJECTED_MINUTES * MS_PER_MINUTE)
    return bool(taken_ms - last_ms < recovered_ms and now_ms - last_ms < overdue_ms)


def _rejection_chart(reason: str, hours: Sequence[HourCount], now_ms: int) -> Sparkline:
    """Chart the hourly number of profiles rejected for ``reason``, across all senders."""
    counts = {
        hour.hour_ms: float(hour.count)
        for hour in hours
        if hour.verdict is PushStatus.REJECTED and hour.reason == reason
    }
    last_ms = now_ms // MS_PER_HOUR * MS_PER_HOUR
    times = range(last_ms - (_CHART_HOURS - 1) * MS_PER_HOUR, last_ms + 1, MS_PER_HOUR)
    return Sparkline(
        f"profiles rejected per hour, last {_CHART_HOURS} hours", tuple(counts.get(at, 0.0) for at in times)
    )
