"""Answers "Why did I get no message?" for one service. Its page, the API and ``phlare checks`` share this."""

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from ingest.insights.findings.checks import CHECKS, Check, Lane
from ingest.insights.findings.shortfalls.check import JobsState
from ingest.insights.findings.state import CheckKey, FindingsState
from ingest.insights.findings.suppression import SUPPRESSED_RETENTION_MS, SuppressionRule
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.tracking import withholding_rule
from ingest.insights.incidents.wording import plain, summary

Document = dict[str, Any]


def check_status(
    service: str, state: FindingsState, incidents: Iterable[Incident], silenced: Collection[str], now_ms: int
) -> Document:
    """Describe a service's checks, and the changes that caused no message. ``silenced`` has ids of incidents."""
    own = (incident for incident in incidents if service in incident.services)
    unreported = [*_suppressed_changes(service, state, now_ms), *_unsent_incidents(own, silenced, now_ms)]
    checks = [_check(check, service, state) for check in CHECKS if check.finds]
    return {
        "service": service,
        "has_profiles": any(check["has_data"] for check in checks),
        "checks": checks,
        "unreported": sorted(unreported, key=lambda change: -change["last_ms"]),
    }


def _check(check: Check, service: str, state: FindingsState) -> Document:
    sent = state.services.get(service)
    has_own_row = check.needs is not None and check.is_per_service
    row = state.row(CheckKey(check.name, service if has_own_row else ""))
    has_data = sent is not None and (check.needs is None or bool(check.needs(sent)))
    if isinstance(row.result.state, JobsState):  # a nightly job has no recent profiles
        has_data = any(job.service == service for job in row.result.state.jobs)
    return {
        "name": check.name,
        "finds": check.finds,
        "can_notify": check.lane is not Lane.BACKGROUND,
        "has_data": has_data,
        "succeeded_ms": row.succeeded_ms or None,
        "problem": row.problem,
    }


def _suppressed_changes(service: str, state: FindingsState, now_ms: int) -> Iterator[Document]:
    for row in state.rows.values():
        for change in row.result.suppressed:
            if change.service != service or now_ms - change.last_ms >= SUPPRESSED_RETENTION_MS:
                continue
            # Another version may have other rules.
            rules = [SuppressionRule[name] for name in change.rules if name in SuppressionRule.__members__]
            if row.key.is_staging:
                rules.append(SuppressionRule.MUTED)
            yield _change(change.text, change.since_ms, change.last_ms, rules)


def _unsent_incidents(incidents: Iterable[Incident], silenced: Collection[str], now_ms: int) -> Iterator[Document]:
    for incident in incidents:
        rule = SuppressionRule.SILENCED if incident.id in silenced else withholding_rule(incident, now_ms)
        if rule is not None:
            yield _change(plain(summary(incident)), incident.since_ms, incident.ended_ms or now_ms, [rule])


def _change(text: str, since_ms: int, last_ms: int, rules: Iterable[SuppressionRule]) -> Document:
    described = [{"name": rule.name.lower(), "reason": rule.value} for rule in rules]
    return {"text": text, "since_ms": since_ms, "last_ms": last_ms, "rules": described}
