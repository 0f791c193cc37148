"""Derives an ingester's health from its heartbeat, its status report and the latency of a probe query."""

from dataclasses import dataclass

from ingest.operations.facts import IngesterReport
from ingest.operations.health import Component, Health, worst
from ring.core.desc import MAIN_REDIS
from ring.core.states import UNHEALTHY
from ring.status import InstanceStatus

KIND = "ingester"
_CHANGING = ("PENDING", "JOINING", "LEAVING", "LEFT")


@dataclass(frozen=True, slots=True)
class IngesterObservation:
    """The observed state of an ingester."""

    member: InstanceStatus
    report: IngesterReport
    why_not_ready: str  #: as reported by the ingester; empty if it is ready
    stale_seconds: float  #: how long the ring has been unreadable; 0 if it is readable
    is_young: bool  #: this process has just started, so ingesters may be starting too

    @property
    def is_queryable(self) -> bool:
        """Whether the ingester is expected to serve reads."""
        return self.member.readable and not self.stale_seconds and not self.report.is_starting


def judge_ingester(seen: IngesterObservation, probe: Component | None) -> Component:
    """Return an ingester's health. ``probe`` is the result of a probe query, or None if none was sent."""
    member, rejection = seen.member, seen.report.rejection
    details = (
        member.shown_state,
        "read-only" if member.read_only else "",
        member.zone,
        "" if member.queue_redis == MAIN_REDIS else f"queue on Redis {member.queue_redis}",
        f"heartbeat {member.heartbeat_age_seconds:.0f} s ago",
        seen.why_not_ready,
        f"stores no pushes: {rejection}" if rejection else "",
        "stores none of its waiting pushes" if seen.report.is_stalled else "",
        f"reads: {probe.detail}" if probe and probe.detail else "",
        f"last known state: Redis has not responded for {seen.stale_seconds:.0f} s" if seen.stale_seconds else "",
    )
    health, latency_ms = _reported_health(seen), None
    if probe is not None:
        health, latency_ms = worst([health, probe.health]), probe.latency_ms
    return Component(member.id, KIND, health, latency_ms, ", ".join(filter(None, details)))


def _reported_health(seen: IngesterObservation) -> Health:
    """Return the health based on the heartbeat and the status report alone."""
    if seen.report.is_starting:
        return Health.CHANGING
    if seen.report.rejection or seen.report.queue_problem or seen.report.is_stalled:
        return Health.DOWN
    if seen.stale_seconds or seen.member.shown_state == UNHEALTHY:
        return Health.CHANGING if seen.is_young else Health.DOWN
    return Health.CHANGING if seen.why_not_ready or seen.member.shown_state in _CHANGING else Health.OK
