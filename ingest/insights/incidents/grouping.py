"""Traces symptoms to their culprits.

Each symptom gets at most one cause, so the groups are trees, and a caller that suffers from two culprits does not join
them. Every link needs evidence. Similar start times are necessary, but never sufficient.

A symptom has at most one cause. Connected components would merge two outages that share a gateway, and start times
group nothing, because deploys and peaks coincide.
"""

import math
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from ingest.insights.findings.causes import Cause, Wait
from ingest.insights.findings.kinds import Harm, SymptomKind
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.incidents.thresholds import (
    MIN_EXPLAINED,
    MIN_OCCUPANCY,
    ONSET_MS,
    SERVICE_WIDE_CAUSES,
    SIMULTANEOUS_MS,
    TOGETHER_MS,
)
from ingest.insights.service_stats.destinations import is_address
from phlareweb.common.profiles.process_state import is_killed

#: A kind of resource, and what identifies one of that kind.
_Resource = tuple[object, ...]

_RANKS: Final = {kind: rank for rank, kind in enumerate(SymptomKind)}
_TABLE: Final = re.compile(r"""(?:\bFROM|\bINTO|^UPDATE)\s+([\w."`]+)""", re.IGNORECASE)
#: What all services of one host run out of together.
_HOST_REASONS: Final = ("ENOSPC", "EDQUOT", "EROFS", "ENFILE")
#: How well a symptom explains a caller's trouble if their figures cannot be compared: as if they differed threefold.
_UNMEASURED: Final = math.log(3)


class _Forest:
    """Symptoms and their causes, without cycles."""

    def __init__(self) -> None:
        self._causes: dict[str, Symptom] = {}

    def chain(self, symptom: Symptom) -> list[Symptom]:
        """Return the symptom, its cause, and so on up to the culprit."""
        chain = [symptom]
        while cause := self._causes.get(chain[-1].key):
            chain.append(cause)
        return chain

    def has_cause(self, symptom: Symptom) -> bool:
        return symptom.key in self._causes

    def attach(self, symptom: Symptom, candidates: Iterable[Symptom]) -> None:
        """Make the first candidate that is not its own effect the cause of a symptom, unless it has one."""
        if self.has_cause(symptom):
            return
        for cause in candidates:
            if self.chain(cause)[-1].key != symptom.key:
                self._causes[symptom.key] = cause
                return


def group_symptoms(symptoms: Iterable[Symptom]) -> list[list[Symptom]]:
    """Return one group per cause: the culprit, the rest of its service, and then the others by their distance."""
    ranked = sorted(symptoms, key=_rank)
    # Staging must neither explain nor silence the trouble of production.
    environments = ([symptom for symptom in ranked if symptom.is_muted == is_muted] for is_muted in (False, True))
    return [group for own in environments for group in _groups(own)]


def _groups(ranked: Sequence[Symptom]) -> list[list[Symptom]]:
    forest = _Forest()
    by_service: dict[str, list[Symptom]] = defaultdict(list)
    for symptom in ranked:
        by_service[symptom.service].append(symptom)
    for symptom in ranked:
        causes = _direct_causes(symptom, by_service)
        forest.attach(symptom, (cause for cause in causes if cause.since_ms <= symptom.episode_ms + ONSET_MS))
    for symptom in reversed(ranked):
        if symptom.cause.is_memory:  # however long it took to run out
            forest.attach(symptom, (other for other in by_service[symptom.service] if other.cause.is_memory))
        forest.attach(symptom, _of_same_handler(symptom, by_service[symptom.service], forest))
    unexplained = [symptom for symptom in ranked if not forest.has_cause(symptom)]
    by_resource: dict[_Resource, list[Symptom]] = defaultdict(list)
    for symptom in unexplained:
        for resource in _resources(symptom):
            forest.attach(symptom, (other for other in by_resource[resource] if _began_together(symptom, other)))
            by_resource[resource].append(symptom)
    for own in by_service.values():
        _join_service_wide(own, forest)
    _join_by_table(unexplained, forest)
    groups: dict[str, list[Symptom]] = defaultdict(list)
    for chain in sorted(
        map(forest.chain, ranked), key=lambda chain: (chain[0].service != chain[-1].service, len(chain))
    ):
        groups[chain[-1].key].append(chain[0])
    return list(groups.values())


def _rank(symptom: Symptom) -> tuple[int, bool, float, float, str]:
    return _RANKS[symptom.kind], symptom.cause.site is None, -symptom.diagnosis.occupancy, -symptom.added, symptom.key


def _began_together(left: Symptom, right: Symptom) -> bool:
    is_lost = left.kind is right.kind is SymptomKind.IDLE
    is_exact = is_lost or (left.is_death and right.is_death and not left.is_unconfirmed)
    limit_ms = TOGETHER_MS if is_exact and left.service != right.service else ONSET_MS
    if left.service != right.service and all(own.is_single_death and not own.cause.is_memory for own in (left, right)):
        limit_ms = SIMULTANEOUS_MS
    return min(abs(left.since_ms - right.since_ms), abs(left.episode_ms - right.episode_ms)) <= limit_ms


def _direct_causes(symptom: Symptom, by_service: Mapping[str, Sequence[Symptom]]) -> Iterator[Symptom]:
    """Yield the symptoms that this one demonstrably waits for, the most likely first."""
    own = by_service[symptom.service]
    for outage in _of_kind(own, SymptomKind.DOWN):
        # Missing uploads explain missing work, but no trouble that was reported.
        if symptom.traits.is_shortfall or not outage.is_unconfirmed:
            yield outage
    if is_killed(symptom.cause.ending):
        yield from _of_kind(own, SymptomKind.DYING)
    yield from _occupants(symptom, own)
    if symptom.callee:
        yield from _downstream_causes(symptom, by_service)
    if symptom.cause.wait is Wait.LOOP:
        yield from _of_kind(own, SymptomKind.BLOCKED)
    if symptom.traits.is_shortfall:
        yield from (other for other in own if _prevents(other, symptom))
    if symptom.kind is SymptomKind.IDLE:
        yield from _upstream_causes(symptom, by_service)


def _of_kind(symptoms: Iterable[Symptom], *kinds: SymptomKind) -> list[Symptom]:
    return [symptom for symptom in symptoms if symptom.kind in kinds]


def _occupants(symptom: Symptom, own: Sequence[Symptom]) -> Iterator[Symptom]:
    """Yield the symptoms of the same service whose calls hold the connections or the workers that this one lacks."""
    occupants = [
        other
        for other in _of_kind(own, SymptomKind.SLOW, SymptomKind.STUCK)
        if other.is_of_task == symptom.is_of_task and other.diagnosis.occupancy >= MIN_OCCUPANCY
    ]
    if symptom.waits_for_pool:
        yield from (other for other in occupants if other.diagnosis.has_queries and not other.waits_for_pool)
    if symptom.kind is SymptomKind.SATURATED:
        yield from (other for other in occupants if other.handler == symptom.handler)
    if symptom.kind is SymptomKind.QUEUED:
        saturated = _of_kind(own, SymptomKind.SATURATED)
        yield from (other for other in (*saturated, *occupants) if _may_share_queue(symptom, other))


def _downstream_causes(symptom: Symptom, by_service: Mapping[str, Sequence[Symptom]]) -> Iterator[Symptom]:
    """Yield the fitting symptoms of the service that this one calls, and then of those that it calls in turn."""
    yield from _best_fits(symptom, by_service.get(symptom.callee, ()), math.inf)
    # The service in between may have no finding, because its figures are noisier. Then the sizes must agree.
    beyond = (other for service in symptom.diagnosis.onward for other in by_service.get(service, ()))
    yield from _best_fits(symptom, (other for other in beyond if _began_together(symptom, other)), _UNMEASURED)


def _upstream_causes(symptom: Symptom, by_service: Mapping[str, Sequence[Symptom]]) -> Iterator[Symptom]:
    """Yield the symptoms that keep other services from sending the work that this one lacks."""
    if symptom.shortfall is None:
        return
    for sender in symptom.shortfall.senders:
        for other in by_service.get(sender, ()):
            if _began_together(symptom, other) and _stops_work(other):
                yield other


def _stops_work(symptom: Symptom) -> bool:
    return symptom.is_severe or symptom.kind is SymptomKind.STUCK or symptom.traits.is_shortfall


def _prevents(candidate: Symptom, shortfall: Symptom) -> bool:
    """Return whether a symptom explains a shortfall of the same service."""
    if _RANKS[candidate.kind] >= _RANKS[shortfall.kind] or not _stops_work(candidate):
        return False
    if shortfall.kind is SymptomKind.OVERDUE and candidate.kind is SymptomKind.UNCONSUMED:  # a rare job shows it late
        return True
    if shortfall.kind in (SymptomKind.REJECTING, SymptomKind.DIVERTED):  # as when the store of sessions fails
        return candidate.cause.server is not None and abs(candidate.episode_ms - shortfall.episode_ms) <= TOGETHER_MS
    return shortfall.kind is not SymptomKind.UNAVAILABLE and _began_together(candidate, shortfall)


def _best_fits(caller: Symptom, candidates: Iterable[Symptom], limit: float) -> list[Symptom]:
    fitting = (callee for callee in candidates if _mismatch(caller, callee) < limit)
    return sorted(fitting, key=lambda callee: _mismatch(caller, callee))


def _may_share_queue(left: Symptom, right: Symptom) -> bool:
    queues = {queue for symptom in (left, right) if (queue := symptom.diagnosis.labels.get("queue"))}
    return left.is_of_task == right.is_of_task and len(queues) <= 1


def _mismatch(caller: Symptom, callee: Symptom) -> float:
    """Return how badly a callee's symptom fits that of its caller. Infinity rules it out."""
    if callee.kind is SymptomKind.DOWN:
        return -1.0
    if callee.traits.is_shortfall:  # only its status reaches the caller
        return 0.0 if callee.kind is SymptomKind.REJECTING and callee.cause.reason == caller.cause.reason else math.inf
    if callee.is_of_task or callee.kind is SymptomKind.LIMIT:
        return math.inf
    if caller.kind is SymptomKind.SLOW and callee.kind in (SymptomKind.SLOW, SymptomKind.QUEUED):
        explained = callee.added * caller.diagnosis.fan_out / max(caller.added, 1.0)
        return abs(math.log(explained)) if explained >= MIN_EXPLAINED else math.inf
    if caller.kind is callee.kind:
        return abs(caller.added - callee.added)  # fractions of failed calls, or 0
    if callee.kind is SymptomKind.SATURATED:
        return _UNMEASURED
    # Slow calls make the caller time out, and failures make it retry.
    return 2 * _UNMEASURED if _began_together(caller, callee) else math.inf


def _of_same_handler(symptom: Symptom, of_service: Sequence[Symptom], forest: _Forest) -> Iterator[Symptom]:
    """Yield the symptoms of the same calls that say more about the cause, such as the wait before a timeout."""
    for other in of_service:
        is_same = symptom.handler is not None and other.handler == symptom.handler
        is_better = _explains(other, symptom) or (
            # A wait in the queue precedes the call, so it explains nothing that happens in it.
            forest.has_cause(other) and other.kind is not SymptomKind.QUEUED
        )
        if is_same and is_better and (_began_together(symptom, other) or symptom.cause.has_line_of(other.cause)):
            yield other


def _explains(cause: Symptom, effect: Symptom) -> bool:
    """Compare two symptoms of one handler. A failure may take longer than a success, without being a timeout."""
    first, second = sorted((cause, effect), key=lambda symptom: _RANKS[symptom.kind])
    is_reversed = first.kind is SymptomKind.SLOW and not first.is_severe and second.harm is Harm.BROKEN
    return cause.kind is not effect.kind and cause is (second if is_reversed else first)


def _resources(symptom: Symptom) -> Iterator[_Resource]:
    """Yield what a symptom may have in common with others of the same cause, the best evidence first."""
    service, cause = symptom.service, symptom.cause
    if symptom.is_unconfirmed:
        yield ("the network to this server",)
    yield from _error_origins(symptom)
    yield from _work_sources(symptom)
    yield from _bottlenecks(symptom)
    if symptom.kind is SymptomKind.FAILING and cause.exception and not cause.destination:
        yield "exception", service, cause.exception
    if symptom.is_death:
        yield from _death_sites(cause)
    if symptom.kind in (SymptomKind.QUEUED, SymptomKind.UNCONSUMED):
        yield "queue", service, cause.queue or symptom.diagnosis.labels.get("queue") or ""
    if cause.outlier:
        yield "host", cause.outlier
    if cause.release:
        yield "release", service, cause.release


def _host(symptom: Symptom) -> str:
    """Return the only host of a symptom. Its service stands in if there are several."""
    return symptom.diagnosis.labels.get("host") or symptom.service


def _error_origins(symptom: Symptom) -> Iterator[_Resource]:
    """Yield the server, the host or the service from which a symptom's errors come."""
    cause = symptom.cause
    if cause.server and cause.server.has_address:
        yield "server", cause.server
    elif cause.server:  # each host has its own Unix sockets
        yield "server", cause.server, _host(symptom)
    elif cause.reason in _HOST_REASONS:
        yield "reason", _host(symptom), cause.reason
    elif cause.reason:
        yield "reason", symptom.service, cause.reason


def _work_sources(symptom: Symptom) -> Iterator[_Resource]:
    """Yield what should have delivered or run the work that is missing."""
    if symptom.kind in (SymptomKind.IDLE, SymptomKind.OVERDUE):
        # The proxy or the scheduler sends no profiles. Work is rarely lost, so coincidence is evidence.
        yield "source of work", symptom.kind
    if symptom.kind is SymptomKind.UNCONSUMED and symptom.shortfall:
        yield "workers", symptom.service
        for task in symptom.shortfall.work.tasks:
            yield "task", task


def _bottlenecks(symptom: Symptom) -> Iterator[_Resource]:
    """Yield the most specific thing that a symptom's calls are known to wait for or fail in."""
    service, cause = symptom.service, symptom.cause
    if symptom.waits_for_pool:
        yield "pool", service
    elif cause.wait is Wait.CORE:
        yield "cores", _host(symptom)
    elif is_address(cause.destination):
        yield "destination", symptom.callee or cause.destination
    elif cause.destination:
        yield "client", service, cause.destination.partition(" ")[0]
    elif cause.statement:
        yield "table", service, _table(cause.statement) or cause.statement
    elif cause.site:
        yield "line", service, cause.site, cause.operation


def _death_sites(cause: Cause) -> Iterator[_Resource]:
    if cause.host:  # what kills processes from outside makes none of them raise
        has_raised = bool(cause.exception) and not cause.is_memory
        yield "deaths on a host", cause.host, has_raised
    if cause.site and cause.site.line:  # each service may have its own copy of the file
        yield "deaths at a line", cause.site.function, cause.site.position, cause.exception


def _join_service_wide(of_service: Sequence[Symptom], forest: _Forest) -> None:
    culprits = [symptom for symptom in of_service if symptom.evidence and not forest.has_cause(symptom)]
    for first in culprits:
        together = [other for other in culprits if not forest.has_cause(other) and _began_together(first, other)]
        if len(together) >= SERVICE_WIDE_CAUSES:
            for other in together:
                forest.attach(other, together[:1])


def _join_by_table(symptoms: Sequence[Symptom], forest: _Forest) -> None:
    """Join the groups that wait for the same table, which shows that their services share a database.

    It joins whole groups, so that one table in common suffices when the whole database is slow.
    """
    by_table: dict[str, list[Symptom]] = defaultdict(list)
    for symptom in symptoms:
        if not symptom.waits_for_pool and (table := _table(symptom.cause.statement)):
            forest.attach(
                forest.chain(symptom)[-1], (other for other in by_table[table] if _began_together(symptom, other))
            )
            by_table[table].append(symptom)


def _table(statement: str) -> str:
    """Return the first table of a statement without its quotes, or an empty string."""
    match = _TABLE.search(statement)
    return re.sub('["`]', "", match[1]).lower() if match else ""
