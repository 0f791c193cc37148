"""Takes what a new deletion has removed out of the current findings and incidents.

They would otherwise go on quoting routes and exceptions: a finding lasts until profiles show a recovery. The checks of
the affected services start afresh instead, so whatever the remaining profiles still show is found again.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.scope import ServiceInventory
from ingest.insights.findings.state import CheckRow, FindingsState, RowChanges
from ingest.insights.incidents.expiry import may_quote
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.symptoms import symptoms_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, matchers_from_json
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_MS

#: A check's state is about at least this much of the recent past, even if it has no finding.
_STATE_MS: Final = MS_PER_HOUR


def redact_findings(state: FindingsState, deletion: Deletion, now_ms: int) -> RowChanges:
    """Return the changes after which no row quotes the deleted profiles."""
    services = {name for name, sent in state.services.items() if _covers_service(deletion, name, sent, now_ms)}
    services |= {found.service for found in state.findings if _may_quote(found, state, deletion, now_ms)}
    services.discard("")
    changes: RowChanges = {}
    for key, row in state.rows.items():
        if key.service in services:
            changes[key] = None
        elif not key.service and (redacted := _without(row, services)) != row:
            changes[key] = redacted
    return changes


def close_quoting(incidents: Sequence[Incident], deletion: Deletion, now_ms: int) -> list[Incident]:
    """Close the open incidents that may quote the deleted profiles. Reads omit them from then on."""

    def close(incident: Incident) -> Incident:
        symptoms = tuple(replace(symptom, is_over=True) for symptom in incident.symptoms)
        return replace(incident, symptoms=symptoms, quiet_ms=now_ms, closed_ms=now_ms, is_unobserved=True)

    return [
        close(incident)
        if not incident.closed_ms and any(may_quote(symptom, deletion) for symptom in incident.symptoms)
        else incident
        for incident in incidents
    ]


def _covers_service(deletion: Deletion, service: str, sent: ServiceInventory, now_ms: int) -> bool:
    """Return whether a deletion selects whole types of a service's recent profiles."""
    labels = {matcher.name for matcher in matchers_from_json(deletion.matchers)}
    is_recent = deletion.overlaps((now_ms - _STATE_MS) * NS_PER_MS, now_ms * NS_PER_MS)
    return is_recent and labels <= {LABEL_SERVICE_NAME, METRIC_NAME_LABEL} and _may_select(deletion, service, sent)


def _may_quote(finding: Finding, state: FindingsState, deletion: Deletion, now_ms: int) -> bool:
    if symptoms := symptoms_of([finding], now_ms):
        return any(may_quote(symptom, deletion) for symptom in symptoms)
    is_in_range = deletion.overlaps(finding.since_ms * NS_PER_MS, now_ms * NS_PER_MS)
    return is_in_range and _may_select(deletion, finding.service, state.services.get(finding.service))


def _may_select(deletion: Deletion, service: str, sent: ServiceInventory | None) -> bool:
    """Return False if a deletion names another service, or only metrics or types that this one has not sent."""
    values = {LABEL_SERVICE_NAME: [service]}
    if sent is not None:
        values[METRIC_NAME_LABEL] = [type_id.partition(":")[0] for type_id in sent.type_ids]
    matchers = [matcher for matcher in matchers_from_json(deletion.matchers) if matcher.name in values]
    return all(any(map(matcher.matches, values[matcher.name])) for matcher in matchers)


def _without(row: CheckRow[Any], services: Collection[str]) -> CheckRow[Any]:
    """Return a row of the whole tenant without the entries about some services."""
    result = row.result
    findings = tuple(finding for finding in result.findings if finding.service not in services)
    suppressed = tuple(change for change in result.suppressed if change.service not in services)
    state = _pruned(result.state, services)
    return replace(row, result=replace(result, findings=findings, suppressed=suppressed, state=state))


def _pruned(state: Any, services: Collection[str]) -> Any:
    """Drop the entries of a check's state that name one of the services. Each check has its own type of state."""
    if isinstance(state, msgspec.Struct):
        return replace(state, **{name: _pruned(getattr(state, name), services) for name in state.__struct_fields__})
    if isinstance(state, dict):
        return {key: value for key, value in state.items() if not any(name in services for name in _names(key))}
    if isinstance(state, tuple):
        return tuple(entry for entry in state if not any(name in services for name in _names(entry)))
    return state


def _names(value: Any) -> Iterator[str]:
    """Yield the strings within a value. Composite keys join their parts with NUL."""
    if isinstance(value, str):
        yield from value.split("\0")
    elif isinstance(value, msgspec.Struct | tuple):
        for part in msgspec.structs.astuple(value) if isinstance(value, msgspec.Struct) else value:
            yield from _names(part)
