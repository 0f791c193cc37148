"""Judges whether pushes can be stored and queries answered, since when, why, and what to do: one verdict for all pages
and commands.

A pure function of facts. What the condition of ingesters means for pushes and queries is decided by the rules that
writers and readers of the ring go by (:mod:`ring.core.availability`), so it never promises more than a push finds.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from ingest.administration.causes import HealthCause, causes_of
from ingest.administration.facts import MUTE, NOT_STORING, Condition, HealthFacts, Service, conditions
from ring.core.availability import Coverage, WriteShares, may_lose_a_shard, read_extent, write_shares
from ring.core.desc import Instance, RingDesc
from ring.core.tenant_shards import write_shard


class HealthState(StrEnum):
    """The verdict in a word."""

    OK = "ok"
    STARTING = "starting"  #: all that is missing is on its way
    DEGRADED = "degraded"  #: something is missing, and pushes and queries go on, or some of them
    DOWN = "down"  #: no push is accepted, or no query is answered


_TITLES = {
    HealthState.OK: "Healthy",
    HealthState.STARTING: "Starting",
    HealthState.DEGRADED: "Degraded",
    HealthState.DOWN: "Down",
}
_QUERIES = {Coverage.ALL: "queries are answered", Coverage.SOME: "some queries fail", Coverage.NONE: "all queries fail"}


@dataclass(frozen=True, slots=True)
class HealthStatus:
    """State of pushes and queries, with the causes of problems."""

    state: HealthState
    pushes: Coverage  #: how many are accepted
    queries: Coverage  #: how many are answered
    summary: str
    causes: tuple[HealthCause, ...] = ()
    since_ms: int | None = None  #: Unix time since when it is so; None when all is well, or nobody knows

    @property
    def is_ready(self) -> bool:
        """Return whether a balancer may send pushes: one that is refused may be accepted when it is repeated."""
        return self.pushes is not Coverage.NONE

    @property
    def news(self) -> str:
        """Key of the verdict for the log: it stays the same until another problem appears or one is solved; empty when
        all is well.

        Sizes in sentences are left out, for they change with every look.
        """
        causes = [f"{cause.kind} {' '.join(cause.ingesters)}" for cause in self.causes]
        return "" if self.state is HealthState.OK else "; ".join([self.state, self.pushes, self.queries, *causes])

    @property
    def lines(self) -> tuple[str, ...]:
        """The verdict for people: a summary, and a line for each cause with what to do."""
        state = "Starting. " if self.state is HealthState.STARTING else ""
        since = "" if self.since_ms is None else f" Since {_shown(self.since_ms)}."
        return f"{state}{self.summary}{since}", *(f"{cause.text} {cause.advice}" for cause in self.causes)

    @property
    def title(self) -> str:
        """The verdict in a word or two, for the header of pages."""
        if self.state is not HealthState.DOWN or self.pushes is self.queries:
            return _TITLES[self.state]
        return "Pushes fail" if self.pushes is Coverage.NONE else "Queries fail"

    @property
    def problems(self) -> list[str]:
        """The lines, or none when all is well."""
        return list(self.lines) if self.causes else []

    def as_json(self) -> dict[str, Any]:
        """Return all of it as plain values."""
        return {**asdict(self), "title": self.title, "lines": list(self.lines)}


def judge(facts: HealthFacts) -> HealthStatus:
    """Return the verdict."""
    verdict = _judge(facts)
    return verdict if verdict.state is HealthState.OK else replace(verdict, since_ms=_since(facts, verdict))


def judge_without(facts: HealthFacts, read_only: Collection[str] = (), stopped: Collection[str] = ()) -> HealthStatus:
    """Return the verdict that there would be with some ingesters read-only, and without others in the ring."""
    members = [one for one in facts.ring.instances if one.id not in stopped]
    return _judge(_with_read_only(facts, members, {one.id for one in members if one.read_only}.union(read_only)))


def _judge(facts: HealthFacts) -> HealthStatus:
    found = conditions(facts)
    shares = write_shares(
        write_shard(facts.ring, facts.shards.tenant, facts.shards.size), facts.now_ms, _in(found, NOT_STORING)
    )
    causes = tuple(causes_of(facts, found, lacks_copies=shares.whole < 1.0))
    pushes, queries = _pushes(facts, found, shares), _queries(facts, found)
    if causes and all(cause.passes for cause in causes):
        state = HealthState.STARTING
    elif Coverage.NONE in (pushes, queries):
        state = HealthState.DOWN
    else:
        state = HealthState.DEGRADED if causes else HealthState.OK
    return HealthStatus(state, pushes, queries, f"{_told(pushes, shares)}, {_QUERIES[queries]}.", causes)


def _pushes(facts: HealthFacts, found: Mapping[str, Condition], shares: WriteShares) -> Coverage:
    if facts.unprepared or facts.is_redis_full:
        return Coverage.NONE
    if shares.extent is Coverage.ALL and facts.shards.has_others:
        is_at_risk = may_lose_a_shard(facts.ring, facts.now_ms, _in(found, NOT_STORING))
        return Coverage.SOME if is_at_risk else Coverage.ALL
    return shares.extent


def _told(pushes: Coverage, shares: WriteShares) -> str:
    match pushes:
        case Coverage.ALL:
            return f"Pushes are accepted{' with fewer copies than configured' if shares.whole < 1.0 else ''}"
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
    extent = read_extent(facts.ring, facts.now_ms, _in(found, MUTE))
    lacks_blocks = facts.storage.fails_queries or not facts.away.keys().isdisjoint((Service.BUCKET, Service.WORKER))
    return Coverage.SOME if lacks_blocks and extent is Coverage.ALL else extent


def _in(found: Mapping[str, Condition], wanted: Collection[Condition]) -> frozenset[str]:
    return frozenset(name for name, condition in found.items() if condition in wanted)


# ------------------------------------------------------------------------------------------------------------- since


def _since(facts: HealthFacts, verdict: HealthStatus) -> int | None:
    """Return the first moment since which pushes and queries go as they do now, of those at which something broke.

    The facts of now say how things were at an earlier moment, but for what has been mended since. So the way to now
    only goes down, and the moment can be searched for. None: it was so before any of them.
    """

    def is_as_now(at_ms: int) -> bool:
        then = _judge(_as_of(facts, at_ms))
        return (then.state, then.pushes, then.queries) == (verdict.state, verdict.pushes, verdict.queries)

    moments = sorted(_moments(facts))
    if not moments or is_as_now(moments[0] - 1):
        return None
    return moments[bisect_left(moments, True, hi=len(moments) - 1, key=is_as_now)]


def _moments(facts: HealthFacts) -> set[int]:
    """Return when what is broken now broke, as far as that is known."""
    found = conditions(facts)
    broken = [one for one in facts.ring.instances if one.id in found]
    moments = {one.heartbeat_ms + facts.silence_ms + 1 for one in broken if found[one.id] in MUTE}
    moments |= {one.read_only_updated_ms for one in broken if one.read_only}
    moments |= {facts.words[name].refuses_since_ms or 0 for name in _in(found, (Condition.REFUSING,))}
    moments |= {since_ms or 0 for since_ms in facts.away.values()}
    moments |= {fault.since_ms or 0 for fault in facts.redis_faults.values()}
    return moments - {0}


def _as_of(facts: HealthFacts, at_ms: int) -> HealthFacts:
    """Return the facts without what broke after a moment."""

    def was_so(since_ms: int | None) -> bool:
        return since_ms is None or since_ms <= at_ms

    members = facts.ring.instances
    read_only = {one.id for one in members if one.read_only and one.read_only_updated_ms <= at_ms}
    words = {
        name: word if was_so(word.refuses_since_ms) else replace(word, refusal="") for name, word in facts.words.items()
    }
    # Whoever cannot read a Redis that is away could until then.
    words |= {
        one.id: replace(words[one.id], queue_problem="")
        for one in members
        if one.id in words and not facts.is_reached(one)
    }
    away = {service: since_ms for service, since_ms in facts.away.items() if was_so(since_ms)}
    faults = {name: fault for name, fault in facts.redis_faults.items() if was_so(fault.since_ms)}
    then = _with_read_only(facts, members, read_only)
    return replace(then, now_ms=min(facts.now_ms, at_ms), words=words, away=away, redis_faults=faults)


def _with_read_only(facts: HealthFacts, members: Collection[Instance], read_only: Collection[str]) -> HealthFacts:
    """Return the facts with these members, of which those in ``read_only`` are so and no others."""
    changed = [
        one if one.read_only == (one.id in read_only) else replace(one, read_only=not one.read_only) for one in members
    ]
    return replace(facts, ring=facts.ring.updated(RingDesc.of(changed)))


def _shown(at_ms: int) -> str:
    return datetime.fromtimestamp(at_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
