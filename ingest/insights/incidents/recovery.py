"""Looks for proof of a recovery. A finding also disappears when its calls stop, or when it expires."""

from typing import Final

from ingest.insights.calls.kinds import CallKind, CallKinds
from ingest.insights.findings.call_series import measure_types
from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.findings.scope import environment_matcher
from ingest.insights.findings.shortfalls.counts import ALL_TYPES, read_counts
from ingest.insights.findings.shortfalls.shortfall import succeeds_again
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import CLOSING_MS
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.calls import LABEL_CALL_KIND
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from phlareweb.common.profiles.call_types import CALLS, FAILURES
from phlareweb.common.time_units import MS_PER_MINUTE

#: The call that ends an outage has the timestamp of its upload's start, when the service was still listed as down.
_UPLOAD_LAG_MS: Final = 75_000
#: A shortfall stays listed until enough successes have followed it.
_SHORTFALL_LAG_MS: Final = 5 * MS_PER_MINUTE


def has_recovered(reader: ProcessStateReader, kinds: CallKinds, tenant: str, now_ms: int, symptom: Symptom) -> bool:
    """Return whether the latest calls after a symptom succeeded. False if there are none, or they cannot be read."""
    matchers = [Matcher(LABEL_SERVICE_NAME, "=", symptom.service), environment_matcher(symptom.is_muted)]
    evidence, since_ms = symptom.evidence, min(symptom.last_ms, now_ms)
    if symptom.shortfall:
        sel = Selection((tenant,), tuple(matchers[1:]), None, since_ms - _SHORTFALL_LAG_MS, now_ms)
        try:
            return succeeds_again(read_counts(reader, kinds, sel, MS_PER_MINUTE, ALL_TYPES), symptom.shortfall)
        except QueryRejectedError, UnavailableError:
            return False
    if symptom.kind is SymptomKind.OVERDUE:
        since_ms = symptom.episode_ms
    if symptom.kind is SymptomKind.DOWN:
        matchers.append(Matcher(LABEL_CALL_KIND, "!=", CallKind.RUN.value))
        since_ms -= _UPLOAD_LAG_MS
    elif symptom.handler and not symptom.traits.is_of_processes:
        matchers += symptom.handler.exact_matchers
    types = CALLS, FAILURES, *(measure_types(evidence.measure) if evidence else ())
    for start_ms in dict.fromkeys((max(since_ms, now_ms - CLOSING_MS), since_ms)):
        sel = Selection((tenant,), tuple(matchers), None, start_ms, now_ms)
        try:
            _, tables = reader.totals(sel, types, (), now_ms - start_ms + 1, by_leaf=False)
        except QueryRejectedError, UnavailableError:
            return False
        calls, failures, *measured = (int(table.total.sum()) for table in tables)
        if calls:
            is_usual = evidence is None or 2 * measured[1] < (evidence.before + evidence.after) * measured[0]
            return is_usual and 2 * failures <= calls
    return False
