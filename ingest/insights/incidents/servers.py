"""Finds the reason for a handler's failures, and the server that is to blame for its trouble.

A server is blamed only for its own new errors, or if it has stopped responding to all its callers. Slow or failing
statements do not implicate it, so two of them stay two incidents. Neither do timeouts while it serves other callers.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from ingest.insights.findings.causes import Cause
from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.findings.scope import environment_matcher
from ingest.insights.findings.thresholds import MIN_WAIT_SHARE
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import ONSET_MS
from ingest.insights.process_state.reader import ProcessStateReader, TotalRow, of_service
from ingest.insights.process_state.stacks import CountedStack
from ingest.profiles.calls import HANDLER_LABELS, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.outcomes import (
    NO_RESPONSE,
    UNKNOWN_ERROR,
    Server,
    StatusClass,
    blames_server,
    class_of,
    is_ambiguous,
    parse_attempt,
    parse_call_outcome,
    serves_other_callers,
)
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CALL_OUTCOMES, DESTINATION_OUTCOMES
from phlareweb.common.time_units import MS_PER_MINUTE

_DATABASES: Final = ("postgresql", "mysql")
#: The files in which a call waits for each kind of server.
_CLIENT_FILES: Final = {
    _DATABASES: re.compile(r"\b(psycopg2?|asyncpg|(py|aio)?mysql|MySQLdb|django/db/backends|sqlalchemy/engine)/"),
    ("redis",): re.compile(r"\bredis/"),
}


def read_outcome_cause(reader: ProcessStateReader, sel: Selection, symptom: Symptom, waits_for_pool: bool) -> Cause:
    """Return the reason and the server, as far as they are known. ``sel`` has the last minutes of the handler."""
    calls, attempts = reader.rows(sel, (CALL_OUTCOMES, DESTINATION_OUTCOMES), (), MS_PER_MINUTE)
    is_failing = symptom.kind is SymptomKind.FAILING
    if is_failing:
        troubled_calls, reason = _failures(calls)
    else:
        troubled_calls, reason = sum(row.total for row in calls), ""
    if waits_for_pool:  # a pool connects in threads of its own
        sel = of_service(sel, symptom.service)
        [attempts] = reader.rows(sel, (DESTINATION_OUTCOMES,), (), MS_PER_MINUTE)
    # A pool or a circuit breaker fails most calls without an attempt.
    may_skip_attempts = (is_failing or waits_for_pool) and not reason
    latest = _by_server([row for row in attempts if row.time_ms > sel.start_ms])
    for server, statuses in _suspects(attempts, reason, waits_for_pool):
        errors = _errors(statuses)
        explains_calls = errors.total() >= MIN_WAIT_SHARE * troubled_calls
        has_stopped = may_skip_attempts and not any(map(_is_response, latest[server]))
        if (explains_calls or has_stopped) and _has_new_errors(reader, _before(sel, symptom), server, statuses):
            [(status, _)] = errors.most_common(1)
            if is_ambiguous(status) and _serves_others(reader, sel, symptom, server, _error_share(statuses)):
                return Cause(reason=reason or status)
            return Cause(reason=reason or status, server=server)
    return Cause(reason=reason)


def _failures(calls: Sequence[TotalRow]) -> tuple[int, str]:
    """Return the number of failed calls, and the reason that most of them have, or else an empty string."""
    reasons: Counter[str] = Counter()
    for row in calls:
        outcome = parse_call_outcome(row.leaf)
        if outcome.status_class is StatusClass.FAILED:
            reasons[outcome.reason] += row.total
    failed = reasons.total()
    return failed, next((reason for reason, count in reasons.items() if count > failed / 2), "")


def _suspects(attempts: Sequence[TotalRow], reason: str, waits_for_pool: bool) -> Iterator[tuple[Server, Counter[str]]]:
    """Yield the servers whose errors fit the handler's trouble, with their statuses. The most errors are first."""
    for server, statuses in sorted(_by_server(attempts).items(), key=lambda item: -_errors(item[1]).total()):
        errors = _errors(statuses)
        fits_reason = not reason or reason in errors or "cancelled" in errors
        fits_wait = not waits_for_pool or server.system in _DATABASES
        if errors and fits_reason and fits_wait:
            yield server, statuses


def _has_new_errors(reader: ProcessStateReader, before: Selection, server: Server, statuses: Counter[str]) -> bool:
    [earlier] = reader.rows(before, (DESTINATION_OUTCOMES,), (), ONSET_MS)
    return _error_share(statuses) > 2 * _error_share(_by_server(earlier)[server])


def _serves_others(
    reader: ProcessStateReader, sel: Selection, symptom: Symptom, server: Server, error_share: float
) -> bool:
    """Return whether the server works for another route or task. The first minute may predate the trouble."""
    start_ms = min(max(sel.start_ms, symptom.episode_ms + MS_PER_MINUTE), sel.end_ms)
    period = replace(of_service(sel, symptom.service), start_ms=start_ms)
    if server.has_address:  # otherwise, other services mean other servers
        period = replace(period, matchers=(environment_matcher(symptom.is_muted),))
    [rows] = reader.rows(period, (DESTINATION_OUTCOMES,), (LABEL_SERVICE_NAME, *HANDLER_LABELS), ONSET_MS)
    by_caller: dict[Labels, list[TotalRow]] = defaultdict(list)
    for row in rows:
        if handler_of(dict(row.labels)):
            by_caller[row.labels].append(row)
    return serves_other_callers((_by_server(own)[server] for own in by_caller.values()), error_share)


def _error_share(statuses: Counter[str]) -> float:
    return _errors(statuses).total() / max(1, statuses.total())


def read_hanging_server(
    reader: ProcessStateReader, sel: Selection, symptom: Symptom, stacks: Sequence[CountedStack]
) -> Cause:
    """Return the server in whose client a handler is stuck, if it has stopped responding to several services."""
    half = sum(stack.value for stack in stacks) / 2
    for systems, files in _CLIENT_FILES.items():
        if (
            sum(stack.value for stack in stacks if any(files.search(frame.file) for frame in stack.stack.frames))
            <= half
        ):
            continue
        everyone = replace(_before(sel, symptom), matchers=(environment_matcher(symptom.is_muted),), end_ms=sel.end_ms)
        [rows] = reader.rows(everyone, (DESTINATION_OUTCOMES,), (LABEL_SERVICE_NAME,), MS_PER_MINUTE // 4)
        responses_ms: dict[Server, dict[str, int]] = defaultdict(dict)
        for row in sorted(rows, key=lambda row: row.time_ms):
            if (
                (attempt := parse_attempt(row.leaf))
                and attempt.server.system in systems
                and _is_response(attempt.status)
            ):
                responses_ms[attempt.server][label_value(row.labels, LABEL_SERVICE_NAME)] = row.time_ms
        silent = [
            server
            for server, last_ms in responses_ms.items()
            if symptom.service in last_ms and max(last_ms.values()) < symptom.episode_ms + MS_PER_MINUTE // 2
            if server.has_address and sum(at_ms > symptom.episode_ms - MS_PER_MINUTE for at_ms in last_ms.values()) > 1
        ]
        if len(silent) == 1:
            return Cause(reason=NO_RESPONSE, server=silent[0])
    return Cause()


def _before(sel: Selection, symptom: Symptom) -> Selection:
    return replace(sel, start_ms=symptom.episode_ms - ONSET_MS, end_ms=symptom.episode_ms - MS_PER_MINUTE)


def _by_server(rows: Sequence[TotalRow]) -> defaultdict[Server, Counter[str]]:
    statuses: defaultdict[Server, Counter[str]] = defaultdict(Counter)
    for row in rows:
        if attempt := parse_attempt(row.leaf):
            statuses[attempt.server][attempt.status] += row.total
    return statuses


def _errors(statuses: Counter[str]) -> Counter[str]:
    return Counter({name: count for name, count in statuses.items() if blames_server(name) and name != UNKNOWN_ERROR})


def _is_response(status: str) -> bool:
    return class_of(status) is not StatusClass.FAILED and not blames_server(status)
