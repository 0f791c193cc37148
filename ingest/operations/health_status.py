"""Computes the health status that all pages and commands show.

The status says whether pushes and queries work. If they fail, it also says since when, why, and what to do.

The status is a pure function of the health facts. It uses the same availability rules as the ring's writers and readers
(:mod:`ring.core.availability`), so it predicts the outcome of a real push. If requests fail all the same, their
recent outcomes overrule that prediction.
"""

from bisect import bisect_left
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from ingest.operations.causes import HealthCause, causes_of, failures_cause, query_overload_cause
from ingest.operations.duties import Duty
from ingest.operations.facts import (
    CONGESTED,
    MUTE,
    NOT_STORING,
    UNRELIABLE,
    Condition,
    HealthFacts,
    Service,
    conditions,
)
from ingest.operations.outcomes import PUSHES, QUERIES
from ring.core.availability import Coverage, WriteShares, may_lose_a_shard, read_extent, write_shares
from ring.core.desc import Instance, RingDesc
from ring.core.states import InstanceState
from ring.core.tenant_shards import write_shard


class HealthState(StrEnum):
    """The overall state of an installation."""

    OK = "ok"
    STARTING = "starting"  #: all problems are expected to resolve themselves
    DEGRADED = "degraded"  #: there is a problem, but at least some pushes and queries work
    DOWN = "down"  #: all pushes fail, or all queries fail


_TITLES = {
    HealthState.OK: "Healthy",
    HealthState.STARTING: "Starting",
    HealthState.DEGRADED: "Degraded",
    HealthState.DOWN: "Down",
}
_QUERIES = {Coverage.ALL: "queries are answered", Coverage.SOME: "some queries fail", Coverage.NONE: "all queries fail"}


@dataclass(frozen=True, slots=True)
class HealthStatus:
    """Whether pushes and queries work, and the causes of any problems."""

    state: HealthState
    pushes: Coverage  #: whether all, some or no pushes are accepted
    queries: Coverage  #: whether all, some or no queries succeed
    summary: str
    causes: tuple[HealthCause, ...] = ()
    since_ms: int | None = None  #: Unix time at which this state began; None if healthy or unknown
    is_congested: bool = False  #: all pushes fail, but only because ingesters do not keep up

    @property
    def is_ready(self) -> bool:
        """Whether a load balancer may send pushes. This is also true if only some pushes fail, because a retry may
        succeed, and during an overload, which would otherwise take all web processes out at once.
        """
        return self.pushes is not Coverage.NONE or self.is_congested

    @property
    def news(self) -> str:
        """A key for deduplicating log entries. The key changes only when a problem appears or is resolved.

        The key is empty if the state is OK. Messages are not part of the key, because the numbers in them change on
        every check.
        """
        causes = [f"{cause.kind} {' '.join(cause.ingesters)}" for cause in self.causes]
        return "" if self.state is HealthState.OK else "; ".join([self.state, self.pushes, self.queries, *causes])

    @property
    def lines(self) -> tuple[str, ...]:
        """The status for display: a summary, then one line per cause with its advice."""
        state = "Starting. " if self.state is HealthState.STARTING else ""
        since = "" if self.since_ms is None else f" Since {_format_time(self.since_ms)}."
        return f"{state}{self.summary}{since}", *(f"{cause.text} {cause.advice}" for cause in self.causes)

    @property
    def title(self) -> str:
        """A short label for page headers."""
        if self.state is not HealthState.DOWN or self.pushes is self.queries:
            return _TITLES[self.state]
        return "Pushes fail" if self.pushes is Coverage.NONE else "Queries fail"

    @property
    def problems(self) -> list[str]:
        """The same text as `lines` if there are problems, and an empty list if there are none."""
        return list(self.lines) if self.causes else []

    def as_json(self) -> dict[str, Any]:
        """Return the status as JSON-serializable values."""
        fields = asdict(self)
        del fields["is_congested"]
        return {**fields, "title": self.title, "lines": list(self.lines)}


def judge(facts: HealthFacts) -> HealthStatus:
    """Compute the health status from the facts."""
    verdict = _judge(facts)
    return verdict if verdict.state is HealthState.OK else replace(verdict, since_ms=_since(facts, verdict))


def judge_without(
    facts: HealthFacts, read_only: Collection[str] = (), stopped: Collection[str] = (), forgotten: Collection[str] = ()
) -> HealthStatus:
    """Predict the health status after a change to the ring.

    Assumes that the ingesters in `read_only` become read-only, that those in `stopped` upload their data and leave the
    ring, and that those in `forgotten` are removed without uploading it.
    """
    excused = faulty_subjects(facts)  # these failures last only if their cause does, which the prediction covers
    failing = {subject: failures for subject, failures in facts.outcomes.failing.items() if subject not in excused}
    facts = replace(facts, outcomes=replace(facts.outcomes, failing=failing))
    members = [member for member in facts.ring.instances if member.id not in {*stopped, *forgotten}]
    for name in forgotten:
        facts = replace(facts, roster=facts.roster.after_forgetting(name))
    for name in stopped:
        facts = replace(facts, roster=facts.roster.without(name))
    return _judge(
        _with_read_only(facts, members, {member.id for member in members if member.read_only}.union(read_only))
    )


def faulty_subjects(facts: HealthFacts) -> set[str]:
    """Return the subjects of outcomes whose failures a fault explains, and which its repair will therefore excuse.

    Congestion is no such fault: it comes and goes while requests keep failing.
    """
    found = {
        name: condition
        for name, condition in conditions(facts).items()
        if condition not in {*CONGESTED, Condition.SLOW}
    }
    faulty = {*found, *(name for name, report in facts.reports.items() if report.is_starting)}
    if _pushes(facts, found, _write_shares(facts, found)) is not Coverage.ALL:
        faulty.add(PUSHES)
    if _queries(facts, found) is not Coverage.ALL:
        faulty.add(QUERIES)
    return faulty


def stop_risks(facts: HealthFacts) -> dict[str, str]:
    """Return for each ring member why it must not be taken down now, or an empty string if that is safe.

    Safe means that pushes and queries continue and nothing is lost, even if the ingester's disk never returns.
    """
    names = facts.ring.topology.ids
    if Service.REDIS in facts.away:
        return dict.fromkeys(names, "The state of the other ingesters is unknown, because Redis does not respond.")
    member_conditions, rules = conditions(facts), facts.ring.rules
    mute, not_storing = _in(member_conditions, MUTE), _in(member_conditions, UNRELIABLE)

    def quorum_risk(name: str) -> str:
        fails_queries = read_extent(facts.ring, facts.now_ms, mute | {name}, facts.roster) is not Coverage.ALL
        fails_pushes = may_lose_a_shard(facts.ring, facts.now_ms, not_storing | {name})
        if fails_queries:
            failing = "Pushes and queries" if fails_pushes else "Queries"
            return f"{failing} would fail, because too few other replicas are available."
        if fails_pushes:
            return "Pushes would be rejected, because too few other replicas accept them."
        if facts.outcomes.failing and name not in not_storing:
            return "Requests are failing already, so the other replicas may not suffice."
        return ""

    required = facts.roster.required_members(rules.replication)
    risks: dict[str, str] = {}
    by_kind: dict[tuple[str, Condition | None], str] = {}  # avoids quadratic time in a large ring
    for member in facts.ring.instances:
        if member.id in required:
            risks[member.id] = f"Its recent data may have no other copy, because {required[member.id]}."
            continue
        kind = member.zone, member_conditions.get(member.id)
        if kind not in by_kind:
            by_kind[kind] = quorum_risk(member.id)
        risks[member.id] = by_kind[kind]
    return risks


def _judge(facts: HealthFacts) -> HealthStatus:
    found = conditions(facts)
    shares = _write_shares(facts, found)
    causes = tuple(causes_of(facts, found, lacks_copies=shares.whole < 1.0))
    pushes, queries = _pushes(facts, found, shares), _queries(facts, found)
    of_pushes = _describe_pushes(pushes, shares)
    if pushes is Coverage.ALL and (failures := facts.outcomes.failing.get(PUSHES)):
        pushes, of_pushes = Coverage.SOME, "Some pushes fail"
        causes += (failures_cause("pushes", failures),)
    if queries is Coverage.ALL and (failures := facts.outcomes.failing.get(QUERIES)):
        queries = Coverage.SOME
        causes += (failures_cause("queries", failures),)
    # While a component fails, queries pile up as a consequence.
    if _queries(facts, found) is Coverage.ALL and (overload := query_overload_cause(facts)):
        causes += (overload,)
        if any(queue.has_rejections for queue in facts.query_queues):
            queries = Coverage.SOME
    if causes and all(cause.passes for cause in causes):
        state = HealthState.STARTING
    elif Coverage.NONE in (pushes, queries):
        state = HealthState.DOWN
    else:
        state = HealthState.DEGRADED if causes else HealthState.OK
    is_congested = pushes is Coverage.NONE and _would_accept_without_congestion(facts, found)
    return HealthStatus(state, pushes, queries, f"{of_pushes}, {_QUERIES[queries]}.", causes, is_congested=is_congested)


def _write_shares(facts: HealthFacts, found: Mapping[str, Condition]) -> WriteShares:
    shard = write_shard(facts.ring, facts.shards.tenant, facts.shards.size)
    return write_shares(shard, facts.now_ms, _in(found, NOT_STORING))


def _would_accept_without_congestion(facts: HealthFacts, found: Mapping[str, Condition]) -> bool:
    others = {name: condition for name, condition in found.items() if condition not in CONGESTED}
    return others != found and _pushes(facts, others, _write_shares(facts, others)) is not Coverage.NONE


def _pushes(facts: HealthFacts, found: Mapping[str, Condition], shares: WriteShares) -> Coverage:
    if facts.unprepared or facts.is_redis_full:
        return Coverage.NONE
    if shares.extent is Coverage.ALL and facts.shards.has_others:
        is_at_risk = may_lose_a_shard(facts.ring, facts.now_ms, _in(found, NOT_STORING))
        return Coverage.SOME if is_at_risk else Coverage.ALL
    return shares.extent


def _describe_pushes(pushes: Coverage, shares: WriteShares) -> str:
    match pushes:
        case Coverage.ALL:
            return f"Pushes are accepted{' with fewer replicas than configured' if shares.whole < 1.0 else ''}"
        case Coverage.SOME if shares.writable < 1.0:
            part = 1 - shares.writable
            return f"Pushes of {f'{part * 100:.3g}' if part >= 0.001 else 'under 0.1'} % of the series are rejected"
        case Coverage.SOME:
            return "Pushes of some tenants may be rejected"
        case Coverage.NONE:
            return "All pushes are rejected"


def _queries(facts: HealthFacts, found: Mapping[str, Condition]) -> Coverage:
    if facts.unprepared or not facts.away.keys().isdisjoint((Service.REDIS, Service.DATABASE)):
        return Coverage.NONE
    if facts.storage.is_recovering:
        return Coverage.NONE
    extent = read_extent(facts.ring, facts.now_ms, _in(found, MUTE), facts.roster)
    lacks_blocks = facts.storage.fails_queries or not facts.away.keys().isdisjoint((Service.BUCKET, Service.WORKER))
    lacks_blocks |= any(status.duty is Duty.BLOCK_READS and status.is_overdue for status in facts.duties)
    return Coverage.SOME if lacks_blocks and extent is Coverage.ALL else extent


def _in(found: Mapping[str, Condition], wanted: Collection[Condition]) -> frozenset[str]:
    return frozenset(name for name, condition in found.items() if condition in wanted)


# ------------------------------------------------------------------------------------------------------------- since


def _since(facts: HealthFacts, verdict: HealthStatus) -> int | None:
    """Return the time at which the current status began, or None if no known failure explains the status.

    The time is found by a binary search over past states. The state at a past time is reconstructed from those current
    failures that had begun by then. Failures that have since been repaired are ignored. The reconstructed health
    therefore only gets worse over time, as the binary search requires.
    """

    def is_as_now(at_ms: int) -> bool:
        then = _judge(_as_of(facts, at_ms))
        return (then.state, then.pushes, then.queries) == (verdict.state, verdict.pushes, verdict.queries)

    times_ms = sorted(_failure_times(facts))
    if not times_ms or is_as_now(times_ms[0] - 1):
        return None
    since_ms = times_ms[bisect_left(times_ms, True, hi=len(times_ms) - 1, key=is_as_now)]
    # The ring does not record when a member left it, which may have been later.
    may_have_shrunk = len(conditions(facts)) < len(facts.ring.instances) < facts.ring.rules.replication_factor
    is_of_service = since_ms in (*facts.away.values(), *(fault.since_ms for fault in facts.redis_faults.values()))
    return None if may_have_shrunk and not is_of_service else since_ms


def _failure_times(facts: HealthFacts) -> set[int]:
    """Return the known start times of the current failures."""
    found = conditions(facts)
    broken = [member for member in facts.ring.instances if member.id in found]
    times_ms = {member.heartbeat_ms + facts.silence_ms + 1 for member in broken if found[member.id] in MUTE}
    times_ms |= {member.read_only_updated_ms for member in broken if member.read_only or _is_leaving(member)}
    times_ms |= {facts.reports[name].rejecting_since_ms or 0 for name in _in(found, (Condition.REJECTING,))}
    times_ms |= {since_ms or 0 for since_ms in facts.away.values()}
    times_ms |= {fault.since_ms or 0 for fault in facts.redis_faults.values()}
    return times_ms - {0}


def _is_leaving(member: Instance) -> bool:
    """Return whether a member is leaving since its ``read_only_updated_ms``."""
    return member.state is InstanceState.LEAVING and not member.read_only


def _as_of(facts: HealthFacts, at_ms: int) -> HealthFacts:
    """Return the facts without the failures that began after `at_ms`."""

    def was_so(since_ms: int | None) -> bool:
        return since_ms is None or since_ms <= at_ms

    members = [
        replace(member, state=InstanceState.ACTIVE)
        if _is_leaving(member) and not was_so(member.read_only_updated_ms)
        else member
        for member in facts.ring.instances
    ]
    read_only = {member.id for member in members if member.read_only and member.read_only_updated_ms <= at_ms}
    reports = {
        name: report if was_so(report.rejecting_since_ms) else replace(report, rejection="")
        for name, report in facts.reports.items()
    }
    # If a Redis is down, its ingesters' queue errors are only a consequence.
    reports |= {
        member.id: replace(reports[member.id], queue_problem="")
        for member in members
        if member.id in reports and not facts.is_reached(member)
    }
    outages = {service: since_ms for service, since_ms in facts.away.items() if was_so(since_ms)}
    faults = {name: fault for name, fault in facts.redis_faults.items() if was_so(fault.since_ms)}
    then = _with_read_only(facts, members, read_only)
    return replace(then, now_ms=min(facts.now_ms, at_ms), reports=reports, away=outages, redis_faults=faults)


def _with_read_only(facts: HealthFacts, members: Collection[Instance], read_only: Collection[str]) -> HealthFacts:
    """Return the health facts for a hypothetical ring that consists of ``members``.

    In that ring, exactly the members listed in ``read_only`` are read-only.
    """
    changed = [
        member if member.read_only == (member.id in read_only) else replace(member, read_only=not member.read_only)
        for member in members
    ]
    return replace(facts, ring=facts.ring.updated(RingDesc.of(changed)))


def _format_time(at_ms: int) -> str:
    return datetime.fromtimestamp(at_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
