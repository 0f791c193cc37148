"""Computes how much of a ring is writable and readable, by the same rules that writes and reads use."""

from collections.abc import Collection
from dataclasses import dataclass
from enum import StrEnum

import numpy as np

from ring.core.hashring import Snapshot
from ring.core.replication import ReplicaSet, RingRejection, min_success, nothing_is_lost
from ring.core.roster import NO_ROSTER, Roster
from ring.core.states import READ, WRITE
from ring.core.tokens import RING_SIZE


class Coverage(StrEnum):
    """How much of the ring is available for an operation."""

    ALL = "all"
    SOME = "some"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class WriteShares:
    """The fractions of the token space that are writable, from 0 to 1.

    Series are spread evenly over the token space, so these values also estimate the writable fractions of all series.
    """

    writable: float  #: a push reaches its quorum
    whole: float  #: a push reaches the full replication factor

    @property
    def extent(self) -> Coverage:
        """How much of the ring is writable."""
        return Coverage.ALL if self.writable == 1.0 else Coverage.SOME if self.writable else Coverage.NONE


def write_shares(shard: Snapshot, now_ms: int, rejecting: Collection[str] = ()) -> WriteShares:
    """Return the exact fraction of a shard that is writable, by checking the range of every token.

    ``rejecting`` contains the ids of instances that reject pushes even though the ring may still route pushes to them.
    """
    tokens = shard.topology.tokens
    if not len(tokens):
        return WriteShares(0.0, 0.0)
    widths = np.diff(tokens.astype(np.int64), prepend=int(tokens[-1]) - RING_SIZE)
    starts = np.concatenate((tokens[-1:], tokens[:-1]))  # a key equal to a token belongs to the next token
    if not rejecting and shard.healthy(WRITE, now_ms).all():  # all walks then find equally many instances
        starts, widths = starts[:1], np.array([RING_SIZE])
    sets, which = shard.divide(starts, WRITE, now_ms)
    storing = np.array([_storing(found, rejecting) for found in sets])
    needed = np.array([found.min_success if isinstance(found, ReplicaSet) else 1 for found in sets])
    keys = np.zeros(len(sets), np.int64)
    np.add.at(keys, which, widths)
    whole = storing >= max(1, shard.rules.replication_factor)
    return WriteShares(int(keys[storing >= needed].sum()) / RING_SIZE, int(keys[whole].sum()) / RING_SIZE)


def _storing(found: ReplicaSet | RingRejection, rejecting: Collection[str]) -> int:
    return 0 if isinstance(found, RingRejection) else sum(instance.id not in rejecting for instance in found.instances)


def may_lose_a_shard(snapshot: Snapshot, now_ms: int, rejecting: Collection[str] = ()) -> bool:
    """Return whether any tenant's shuffle shard may have too few working instances for a quorum.

    The members of a shard depend on the tenant's name, so this function assumes the worst case: that the failed
    instances are all in the same shard. With zone awareness, all failed instances in one zone count as a single
    failure.
    """
    rules, healthy = snapshot.rules, snapshot.healthy(WRITE, now_ms).tolist()
    storing: dict[str, list[bool]] = {}  # per zone, or per instance without zones: which members accept writes
    for member, well in zip(snapshot.instances, healthy, strict=True):
        zone = member.zone if rules.zone_awareness_enabled else ""
        is_skipped = member.read_only or member.is_bypassed
        if zone or not is_skipped:
            storing.setdefault(zone or member.id, [])
        if not is_skipped:
            storing[zone or member.id].append(well and member.id not in rejecting)
    copies = min(rules.replication_factor, len(storing))
    failing = sum(not members or not all(members) for members in storing.values())
    return failing > copies - min_success(rules.replication_factor)


def read_extent(snapshot: Snapshot, now_ms: int, silent: Collection[str] = (), roster: Roster = NO_ROSTER) -> Coverage:
    """Return how much of the acknowledged data the instances can serve.

    ``silent`` contains the ids of unresponsive instances, regardless of their state in the ring.
    """
    members = [member for member in snapshot.instances if member.state in READ.healthy]
    rules = snapshot.rules
    unavailable = [
        member.id
        for member in members
        if member.id in silent or not member.is_healthy(READ, now_ms, rules.heartbeat_timeout_ms)
    ]
    if len(unavailable) == len(members):
        return Coverage.NONE
    absent = roster.absent(snapshot.ring)
    unavailable += absent
    if not roster.required_members(rules.replication).keys().isdisjoint(unavailable):
        return Coverage.SOME
    zones = rules.failure_domains({member.id: member.zone for member in members} | absent)
    return Coverage.ALL if nothing_is_lost(unavailable, zones, rules.replication_factor) else Coverage.SOME
