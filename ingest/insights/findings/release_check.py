"""The check for slower releases of a service, and for their rollbacks."""

from ingest.insights.findings.releases import ReleaseAssessment, judge_releases
from ingest.insights.findings.rises import Rises
from ingest.insights.findings.rollbacks import judge_rollbacks, replacing, withdraw
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.thresholds import BURST_MS

Assessments = dict[str, ReleaseAssessment]


def check_releases(scope: CheckScope, last: CheckResult[Assessments]) -> CheckResult[Assessments]:
    """Return the rollbacks as findings. Those about releases are in the state."""
    sources, label, known = scope.sources, scope.sources.release_label, last.state or {}
    is_listed = last.findings or any(release.finding or release.is_waiting for release in known.values())
    if not (label and (is_listed or len(scope.sent.releases) > 1)):
        return CheckResult()
    rises: Rises = scope.prerequisite or ()
    judged = judge_releases(
        sources.querier,
        sources.comparer,
        sources.releases,
        sources.draw,
        scope.tenant,
        label,
        scope.now_ms,
        known,
        scope.matchers,
        verdicts=sources.verdicts,
        batch=scope.batch,
        incidents_ms=[
            rise.since_ms
            for rise in rises
            if not rise.cause.release and (not rise.is_over or rise.last_ms - rise.since_ms > BURST_MS)
        ],
    )
    rollbacks = []
    if last.findings or any(release.finding for release in (*known.values(), *judged.values())):
        of_types = judge_rollbacks(sources.querier, scope.tenant, label, scope.sent.cpu, scope.now_ms, scope.matchers)
        rollbacks = list({finding.id: finding for finding in of_types}.values())
    return CheckResult(
        replacing(rollbacks, known, last.findings),
        withdraw(judged, rollbacks),
        is_awaited=any(release.is_waiting and not release.profiles for release in judged.values()),
    )
