"""The step from a tenant's findings to its incidents, which runs at every tick.

An escalation is a further alert with its own ``groupKey``. Alertmanager identifies an alert by its labels, and
receivers deduplicate by key and status, so an updated alert would page no one. The warning fires on, because resolving
it would announce a recovery during an outage.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.findings import Dismissal, Finding
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.incidents.diagnosis import diagnose
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.recovery import has_recovered
from ingest.insights.incidents.symptoms import symptoms_of
from ingest.insights.incidents.tracking import track
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.limits import DEFAULT_LIMITS

_DEFAULT_KINDS: Final = CallKinds(DEFAULT_LIMITS.health_check_routes)


def update_incidents(
    reader: ProcessStateReader,
    tenant: str,
    known: Sequence[Incident],
    findings: Sequence[Finding],
    links: Mapping[str, str],
    now_ms: int,
    kinds: CallKinds = _DEFAULT_KINDS,
    dismissals: Sequence[Dismissal] = (),
) -> list[Incident]:
    """Return the incidents that replace ``known``. ``links`` has the service behind each known destination.

    ``dismissals`` are the findings that were dismissed for all users. Dismissing a shortfall marks it as intended.
    """
    shortfalls = (finding for finding in findings if finding.kind is FindingKind.SHORTFALL)
    intended = {finding.id for finding in shortfalls if any(dismissal.hides(finding) for dismissal in dismissals)}
    findings = [finding for finding in findings if finding.id not in intended]
    known = [_closed_if_intended(incident, intended, now_ms) for incident in known]
    diagnoses = {
        symptom.key: symptom.diagnosis for incident in known for symptom in incident.symptoms if not symptom.is_over
    }
    symptoms = diagnose(reader, tenant, symptoms_of(findings, now_ms), diagnoses, links, now_ms)
    return track(known, symptoms, partial(has_recovered, reader, kinds, tenant, now_ms), now_ms)


def _closed_if_intended(incident: Incident, intended: set[str], now_ms: int) -> Incident:
    current = {symptom.finding for symptom in incident.symptoms if not symptom.is_over}
    if incident.closed_ms or not current or not current <= intended:
        return incident
    symptoms = tuple(replace(symptom, is_over=True) for symptom in incident.symptoms)
    return replace(incident, symptoms=symptoms, quiet_ms=now_ms, closed_ms=now_ms, is_unobserved=True, is_intended=True)
