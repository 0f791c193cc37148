"""The health of an ingester: by its heartbeat, its own report, and how soon it answers a read."""

from __future__ import annotations

from dataclasses import dataclass

from ingest.administration.facts import IngesterReport
from ingest.administration.health import Component, Health, worst
from ring.core.desc import MAIN_REDIS
from ring.core.states import UNHEALTHY
from ring.status import InstanceStatus

KIND = "ingester"
_CHANGING = ("PENDING", "JOINING", "LEAVING", "LEFT")


@dataclass(frozen=True, slots=True)
class IngesterObservation:
    """What is known of an ingester."""

    member: InstanceStatus
    word: IngesterReport
    why_not_ready: str  #: in its own words; empty when it is ready
    stale_seconds: float  #: for how long the ring could not be read; 0 while it can
    is_young: bool  #: whoever judges has just started, so ingesters may be starting too

    @property
    def is_queryable(self) -> bool:
        """Whether it should answer a read."""
        return self.member.readable and not self.stale_seconds and not self.word.is_starting


def judge_ingester(seen: IngesterObservation, answer: Component | None) -> Component:
    """Return the health of an ingester; ``answer`` is that of a read, None if it was not asked."""
    member, refusal = seen.member, seen.word.refusal
    details = (
        member.shown_state,
        "read-only" if member.read_only else "",
        member.zone,
        "" if member.queue_redis == MAIN_REDIS else f"queue on Redis {member.queue_redis}",
        f"heartbeat {member.heartbeat_age_seconds:.0f} s ago",
        seen.why_not_ready,
        f"stores no pushes: {refusal}" if refusal else "",
        f"reads: {answer.detail}" if answer and answer.detail else "",
        f"last known state: Redis has not responded for {seen.stale_seconds:.0f} s" if seen.stale_seconds else "",
    )
    health, latency_ms = _said(seen), None
    if answer is not None:
        health, latency_ms = worst([health, answer.health]), answer.latency_ms
    return Component(member.id, KIND, health, latency_ms, ", ".join(filter(None, details)))


def _said(seen: IngesterObservation) -> Health:
    """Return the health by heartbeat and report."""
    if seen.word.is_starting:
        return Health.CHANGING
    if seen.word.refusal or seen.word.queue_problem:
        return Health.DOWN
    if seen.stale_seconds or seen.member.shown_state == UNHEALTHY:
        return Health.CHANGING if seen.is_young else Health.DOWN
    return Health.CHANGING if seen.why_not_ready or seen.member.shown_state in _CHANGING else Health.OK
