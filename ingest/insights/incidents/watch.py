"""The step from a tenant's findings to its incidents, which runs at every tick."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from ingest.insights.findings.findings import Finding
from ingest.insights.incidents.diagnosis import diagnose
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.recovery import has_recovered
from ingest.insights.incidents.symptoms import symptoms_of
from ingest.insights.incidents.tracking import track
from ingest.insights.process_state.reader import ProcessStateReader


def update_incidents(
    reader: ProcessStateReader,
    tenant: str,
    known: Sequence[Incident],
    findings: Iterable[Finding],
    links: Mapping[str, str],
    now_ms: int,
) -> list[Incident]:
    """Return the incidents that replace ``known``. ``links`` has the service behind each known destination."""
    diagnoses = {
        symptom.key: symptom.diagnosis for incident in known for symptom in incident.symptoms if not symptom.is_over
    }
    symptoms = diagnose(reader, tenant, symptoms_of(findings, now_ms), diagnoses, links, now_ms)
    return track(known, symptoms, partial(has_recovered, reader, tenant, now_ms), now_ms)
