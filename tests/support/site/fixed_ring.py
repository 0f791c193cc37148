"""A ring view with fixed members, for the pages that show the ring."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field

from ring.core.desc import Instance, RingDesc
from ring.core.hashring import Snapshot
from ring.core.replication import RingRules
from ring.core.roster import NO_ROSTER, Roster
from ring.core.states import InstanceState
from ring.status import InstanceStatus, RingStatus, ring_status


def ring_of(*names: str) -> Snapshot:
    """Return the ring of ACTIVE members with two tokens each."""
    members = [
        Instance(name, name, "zone-a", InstanceState.ACTIVE, (100 + number, 5000 + number), heartbeat_ms=1_000_000)
        for number, name in enumerate(names)
    ]
    return Snapshot(RingDesc.of(members), RingRules())


@dataclass
class Card:
    member: InstanceStatus
    queue_depth: int | None = 3
    read_queue_depth: int | None = 0
    oldest_message_seconds: float | None = 0.4
    status: dict[str, object] = field(default_factory=lambda: {"head_bytes": 1024})


@dataclass
class FixedRingView:
    """A ring that never changes."""

    snapshot: Snapshot
    silent: frozenset[str] = frozenset()
    roster: Roster = NO_ROSTER

    def status(self, rejecting: Collection[str] = ()) -> RingStatus:
        return ring_status(self.snapshot, 1_000_000, rejecting=rejecting, roster=self.roster)

    def stale_seconds(self) -> float:
        return 0.0

    def tokens(self) -> dict[str, tuple[int, ...]]:
        return {one.id: one.tokens for one in self.snapshot.instances}

    def outcomes(self) -> dict:
        return {}

    def shut_down(self) -> list[str]:
        return []

    def instances(self) -> list[Card]:
        return [
            Card(one, None, None, None, {}) if one.id in self.silent else Card(one) for one in self.status().instances
        ]
