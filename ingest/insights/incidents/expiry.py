"""An incident quotes routes, lines and statements, so it must not outlive the profiles that they come from."""

from collections.abc import Sequence
from typing import Final

from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import RETENTION_MS
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import METRIC_NAME_LABEL, Matcher, matchers_from_json
from ingest.profiles.retention_rules import Periods
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.profiles.call_types import CALLS, FAILURES, OUTGOING_CALLS, QUERIES, WALL_TIME
from phlareweb.common.profiles.process_state import DEATHS, RUNNING_CALLS
from phlareweb.common.time_units import NS_PER_MS

_QUOTED_TYPES: Final = (CALLS, FAILURES, OUTGOING_CALLS, QUERIES, WALL_TIME, DEATHS, RUNNING_CALLS)


def is_expired(incident: Incident, periods: Periods, deletions: Sequence[Deletion], now_ms: int) -> bool:
    """Return whether an incident has ended, and retention or a deletion may have removed profiles that it quotes."""
    if not incident.ended_ms:
        return False
    if now_ms - incident.ended_ms > min(_retention_ms(symptom, periods) for symptom in incident.symptoms):
        return True
    return any(may_quote(symptom, deletion) for deletion in deletions for symptom in incident.symptoms)


def may_quote(symptom: Symptom, deletion: Deletion) -> bool:
    """Return whether a deletion may have removed profiles that a symptom comes from."""
    return (
        deletion.overlaps(symptom.since_ms * NS_PER_MS, symptom.last_ms * NS_PER_MS)
        and _selects(matchers_from_json(deletion.matchers), symptom) is not False
    )


def _retention_ms(symptom: Symptom, periods: Periods) -> int:
    """Return the shortest period that applies to any of a symptom's series."""
    possible_ns = []
    for rule in periods.rules:
        if (is_selected := _selects(rule.matchers, symptom)) is not False:
            possible_ns.append(rule.period_ns)
        if is_selected:
            break
    else:
        possible_ns.append(periods.otherwise_ns)
    return min([RETENTION_MS, *(period_ns // NS_PER_MS for period_ns in possible_ns if period_ns)])


def _selects(matchers: Sequence[Matcher], symptom: Symptom) -> bool | None:
    """Return whether matchers select all of a symptom's series or none, or None if they may select some."""
    of_handler = symptom.handler.labels if symptom.handler else {}
    labels = {**symptom.diagnosis.labels, **of_handler, LABEL_SERVICE_NAME: symptom.service}

    def matches(matcher: Matcher) -> bool | None:
        if matcher.name == METRIC_NAME_LABEL:
            return None if any(matcher.matches(kind.name) for kind in _QUOTED_TYPES) else False
        is_known = symptom.diagnosis.labels and not matcher.name.startswith("__")
        value = labels.get(matcher.name, "" if is_known else None)
        return None if value is None else matcher.matches(value)

    results = set(map(matches, matchers))
    return False if False in results else None if None in results else True
