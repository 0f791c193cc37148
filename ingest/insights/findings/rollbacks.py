"""Reports recent rollbacks. A rollback's finding replaces the finding about the withdrawn release."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

import msgspec

from ingest.insights.findings.findings import Finding, difference
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.releases import ReleaseAssessment
from ingest.insights.releases.current import LOOK_BACK_MS, current_releases
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_HOUR

#: How long a rollback is reported. This is the default range of the Services page.
REPORTED_MS: Final = MS_PER_HOUR


def judge_rollbacks(
    querier: Querier,
    tenant: str,
    label: str,
    cpu: Sequence[ProfileType],
    now_ms: int,
    matchers: tuple[Matcher, ...] = (),
) -> Iterator[Finding]:
    """Yield a finding per recent rollback. Raises QueryRejectedError and UnavailableError."""
    for kind in cpu:
        recent = Selection((tenant,), matchers, kind, now_ms - LOOK_BACK_MS, now_ms)
        for service, current in whole(current_releases(querier, recent, label)).items():
            rollback = current.rollback
            if rollback is None or now_ms - rollback.at_ms >= REPORTED_MS:
                continue
            older, newer = (
                replace(recent, matchers=(Matcher(LABEL_SERVICE_NAME, "=", service), Matcher(label, "=", value)))
                for value in (current.value, rollback.withdrawn)
            )
            yield Finding(
                kind=FindingKind.ROLLBACK,
                service=service,
                subject=f"{service}\0{rollback.withdrawn}",
                text=f"{service} was rolled back from {rollback.withdrawn} to {current.value}.",
                path=difference(older, newer),
                since_ms=rollback.at_ms,
            )


def replacing(
    rollbacks: Sequence[Finding], releases: Mapping[str, ReleaseAssessment], listed: Sequence[Finding]
) -> tuple[Finding, ...]:
    """Return the rollbacks that replace a finding of the previous check.

    ``releases`` holds the release assessments of that check, and ``listed`` holds the rollbacks that it reported. A
    rollback or a withdrawn canary needs no attention by itself. It is listed only to explain why a finding has
    disappeared.
    """
    shown = {key for key, assessment in releases.items() if assessment.finding and not assessment.is_withdrawn}
    shown |= {finding.subject for finding in listed}
    return tuple(rollback for rollback in rollbacks if rollback.subject in shown)


def withdraw(releases: Mapping[str, ReleaseAssessment], rollbacks: Sequence[Finding]) -> dict[str, ReleaseAssessment]:
    """Mark the releases that were rolled back as withdrawn, without waiting for their profiles to stop."""
    withdrawn = {rollback.subject for rollback in rollbacks}
    return {
        key: msgspec.structs.replace(assessment, is_withdrawn=True) if key in withdrawn else assessment
        for key, assessment in releases.items()
    }
