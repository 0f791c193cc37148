"""Reads what a troubled handler waits for, and how much of its service it occupies.

A slow database is recognized by a table, not by its address. A row lock and a dropped index on one server are two
incidents, and a local pooler gives different databases the same address.
"""

import dataclasses
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from ingest.insights.findings.causes import Cause, Wait
from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.findings.scope import environment_matcher
from ingest.insights.findings.thresholds import MIN_WAIT_SHARE
from ingest.insights.incidents.servers import read_hanging_server, read_outcome_cause
from ingest.insights.incidents.symptoms import Diagnosis, Symptom
from ingest.insights.incidents.thresholds import MIN_HOLD_FACTOR, MIN_OCCUPANCY, ONSET_MS
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.stacks import CountedStack
from ingest.insights.releases.analysis.code_lines import path_values
from ingest.insights.service_stats.dependencies import read_callees
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.weighted_stacks import WeightedStacks
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from phlareweb.common.line_costs.costs import DESTINATION_FILE, STATEMENT_FILE
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.call_types import (
    CALLS,
    FAILURES,
    OUTGOING_CALLS,
    OUTGOING_DURATION,
    QUERIES,
    QUERY_DURATION,
    WALL_TIME,
)
from phlareweb.common.profiles.process_state import RESIDENT
from phlareweb.common.time_units import MS_PER_MINUTE, NS_PER_MS

#: The files and functions in which SQLAlchemy, psycopg (and so Django), asyncpg and aiomysql wait for a connection.
_POOL_WAIT: Final = re.compile(
    r"(?:sqlalchemy/pool/impl|psycopg_pool/pool\w*|(?:asyncpg|aiomysql)/pool)\.py .*\b(?:_do_get|getconn|_acquire)$"
)
#: A diagnosis describes the last minutes of a symptom.
_WINDOW_MS: Final = 4 * MS_PER_MINUTE
#: Per tick. The other symptoms keep their last diagnosis until a later one.
_MAX_READS: Final = 10


def diagnose(
    reader: ProcessStateReader,
    tenant: str,
    symptoms: Sequence[Symptom],
    known: Mapping[str, Diagnosis],
    links: Mapping[str, str],
    now_ms: int,
) -> list[Symptom]:
    """Return the symptoms with what they wait for. ``known`` has the earlier diagnoses by key.

    A diagnosis is read again when its episode has lasted half as long again. If that fails, the earlier one stays.
    """
    diagnoses = {symptom.key: known.get(symptom.key, Diagnosis()) for symptom in symptoms}

    def is_due(symptom: Symptom) -> bool:
        read_ms = diagnoses[symptom.key].read_ms
        return now_ms - read_ms >= max(MS_PER_MINUTE, (read_ms - symptom.episode_ms) / 2)

    for symptom in sorted(filter(is_due, symptoms), key=lambda symptom: diagnoses[symptom.key].read_ms)[:_MAX_READS]:
        diagnoses[symptom.key] = replace(diagnoses[symptom.key], read_ms=now_ms, has_failed=True)
        with suppress(QueryRejectedError, UnavailableError):  # a message with fewer details is better than none
            diagnoses[symptom.key] = replace(
                _read(reader, tenant, symptom, now_ms), onward=_read_onward(reader, tenant, symptom, links)
            )
    explained = (with_diagnosis(symptom, diagnoses[symptom.key]) for symptom in symptoms)
    return [replace(symptom, callee=links.get(symptom.cause.destination, "")) for symptom in explained]


def with_diagnosis(symptom: Symptom, diagnosis: Diagnosis) -> Symptom:
    """Return a symptom with the cause that its diagnosis shows."""
    symptom, reason, server = _with_wait(symptom, diagnosis), diagnosis.outcome.reason, diagnosis.outcome.server
    if not reason:
        return symptom
    # A 4xx is no failed outgoing call, so the rise knows no destination.
    destination = (server and server.destination) or symptom.cause.destination
    return replace(symptom, cause=replace(symptom.cause, reason=reason, server=server, destination=destination))


def _with_wait(symptom: Symptom, diagnosis: Diagnosis) -> Symptom:
    symptom, evidence, cause = replace(symptom, diagnosis=diagnosis), symptom.evidence, symptom.cause
    if diagnosis.pool_share >= MIN_WAIT_SHARE:
        # The route that exhausts a pool waits for it too. Unlike the others, it is also slow once it has a connection.
        if not (
            evidence is not None
            and symptom.kind is SymptomKind.SLOW
            and diagnosis.occupancy >= MIN_OCCUPANCY
            and evidence.after * (1 - diagnosis.pool_share) >= MIN_HOLD_FACTOR * evidence.before
        ):
            return replace(symptom, cause=replace(cause, wait=Wait.POOL))
    elif evidence is not None or not cause.has_line_of(diagnosis.busiest):
        return symptom
    return replace(symptom, cause=replace(diagnosis.busiest, outlier=cause.outlier, release=cause.release))


def _read(reader: ProcessStateReader, tenant: str, symptom: Symptom, now_ms: int) -> Diagnosis:
    handler, end_ms = symptom.handler, symptom.last_ms
    matchers = Matcher(LABEL_SERVICE_NAME, "=", symptom.service), *(handler.exact_matchers if handler else ())
    sel = Selection((tenant,), matchers, None, min(max(symptom.episode_ms, end_ms - _WINDOW_MS), end_ms), end_ms)
    # A call that hangs has not reported its statement or destination yet, but earlier calls of its line have.
    onset = dataclasses.replace(
        sel, start_ms=symptom.episode_ms - ONSET_MS, end_ms=min(end_ms, symptom.episode_ms + ONSET_MS)
    )
    labels = _read_labels(reader, dataclasses.replace(onset, profile_type=CALLS if symptom.evidence else RESIDENT))
    sel, onset = (
        dataclasses.replace(part, matchers=(*part.matchers, environment_matcher(symptom.is_muted)))
        for part in (sel, onset)
    )
    if handler is None or symptom.traits.is_shortfall or symptom.kind in (SymptomKind.QUEUED, SymptomKind.DYING):
        return Diagnosis(read_ms=now_ms, labels=labels)
    if symptom.kind is SymptomKind.FAILING:
        pool_share = _pool_share(reader.stacks(sel, FAILURES))
        outcome = read_outcome_cause(reader, sel, symptom, pool_share >= MIN_WAIT_SHARE)
        return Diagnosis(read_ms=now_ms, labels=labels, pool_share=pool_share, outcome=outcome)
    stacks, by_line = reader.stacks(sel, WALL_TIME), Counter[CallSite]()
    for stack in stacks:
        by_line[stack.stack.site] += 0 if _is_in_pool(stack) else stack.value
    site = max(by_line, key=by_line.__getitem__, default=None)
    calls, queries, outgoing = reader.rows(sel, (CALLS, QUERIES, OUTGOING_CALLS), (), _WINDOW_MS + 1)
    destination = _operation_at(site, reader.profile(onset, OUTGOING_DURATION))
    sent = sum(row.total for row in outgoing if row.leaf == (symptom.cause.destination or destination))
    outcome = read_outcome_cause(reader, sel, symptom, _pool_share(stacks) >= MIN_WAIT_SHARE)
    if outcome.server is None and symptom.kind in (SymptomKind.STUCK, SymptomKind.SATURATED):
        outcome = read_hanging_server(reader, sel, symptom, stacks)
    return Diagnosis(
        read_ms=now_ms,
        outcome=outcome,
        labels=labels,
        pool_share=_pool_share(stacks),
        occupancy=by_line.total() / NS_PER_MS / (sel.end_ms - sel.start_ms + 1),
        has_queries=bool(queries),
        fan_out=max(1, sent) / max(1, sum(row.total for row in calls)),
        busiest=Cause(
            site=site, destination=destination, statement=_operation_at(site, reader.profile(onset, QUERY_DURATION))
        ),
    )


def _read_onward(
    reader: ProcessStateReader, tenant: str, symptom: Symptom, links: Mapping[str, str]
) -> tuple[str, ...]:
    if not (callee := links.get(symptom.cause.destination)):
        return ()
    matchers = (Matcher(LABEL_SERVICE_NAME, "=", callee),)
    called = read_callees(reader, Selection((tenant,), matchers, None, symptom.last_ms - _WINDOW_MS, symptom.last_ms))
    return tuple(sorted({links.get(dependency.destination, "") for dependency in called} - {""}))


def _read_labels(reader: ProcessStateReader, sel: Selection) -> dict[str, str | None]:
    if sel.profile_type == RESIDENT:  # belongs to no handler
        sel = dataclasses.replace(sel, matchers=sel.matchers[:1])
    series = [dict(labels) for labels in reader.value(reader.querier.series(reader.bounded(sel), ()))]
    names = {name for labels in series for name in labels if not name.startswith("__")}
    values = {name: {labels.get(name, "") for labels in series} for name in sorted(names)}
    return {name: own.pop() if len(own) == 1 else None for name, own in values.items()}


def _is_in_pool(stack: CountedStack) -> bool:
    return any(
        "pool" in frame.file and _POOL_WAIT.search(f"{frame.file} {frame.function}") for frame in stack.stack.frames
    )


def _pool_share(stacks: Sequence[CountedStack]) -> float:
    return sum(stack.value for stack in stacks if _is_in_pool(stack)) / max(1, sum(stack.value for stack in stacks))


def _operation_at(site: CallSite | None, operations: StackProfile) -> str:
    """Return the statement or destination of a line, or an empty string if it has none or several."""
    paths = path_values(WeightedStacks.of(operations, 1.0))
    names = {
        path.leaf.function
        for path in paths
        if path.own == site and path.leaf.file in (STATEMENT_FILE, DESTINATION_FILE)
    }
    return names.pop() if len(names) == 1 else ""
