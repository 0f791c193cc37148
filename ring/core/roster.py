"""The roster: which ingesters have accepted writes, and which of them a read quorum cannot do without.

**Invariant.** Every acknowledged write that still exists is in the bucket, or on a write quorum of the roster's
members, or on a member that :meth:`Roster.required` returns.

A read that reaches a read quorum and all required members, and then lists the bucket, is therefore complete. The
invariant is about arrival, not about timestamps, so it also covers out-of-order data.

Whatever would break the second case is recorded first:

* If an ingester may have lost data, is forgotten, or moves on the ring, the other members get a :class:`Repair`.
* Before an ingester stores a write, it records the :class:`Replication` with which the write was sent.

Only the member itself removes these records, once it has uploaded the data that it had. Each ingester has a copy of the
roster on its disk, and merges it back if Redis loses the original.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from ring.core.desc import RingDesc
from ring.core.replication import Replication
from ring.core.states import InstanceState

#: Number of retained tombstones. Without its tombstone, a member may be restored and must then be forgotten again.
MAX_DEPARTED = 256


@dataclass(frozen=True, slots=True)
class Repair:
    """A request that a member upload its data, because the other replicas cannot be relied on."""

    cause: str  #: a clause for messages, such as ``ingester-1 was forgotten``
    version: int  #: of the roster; distinguishes repeated requests


@dataclass(frozen=True, slots=True)
class RosterMember:
    """An ingester, from its first start until it leaves with everything uploaded or is forgotten."""

    incarnation: str  #: id of the last process that ran under the name
    directory: str = ""  #: identifies the data directory of that process; differs for a copy, and after a reboot
    zone: str = ""
    tokens_checksum: int | None = None  #: None until it has joined the ring
    replications: frozenset[Replication] = frozenset()  #: of its writes that may not be uploaded; empty = no such data
    repair: Repair | None = None


@dataclass(frozen=True, slots=True)
class Roster:
    """One version of the roster. Methods return a changed copy, and the store increments ``version``."""

    id: str = ""  #: changes whenever Redis has lost updates; empty if there is no roster
    version: int = 0
    members: Mapping[str, RosterMember] = field(default_factory=dict)
    #: Tombstones, so that an old copy does not restore these members. One that returns may store pushes that were
    #: queued before it left, so its tombstone retains its position and receives repairs.
    departed: Mapping[str, RosterMember] = field(default_factory=dict)

    # --------------------------------------------------------------------------------------------------- reading

    def required(self, expected: Replication) -> dict[str, str]:
        """Return the members that may have the only copy of a write, each with the cause.

        ``expected`` is the replication from which the reader derives its quorum.
        """
        causes = {}
        for name, member in self.members.items():
            if member.replications and member.repair is not None and expected.factor > 1:
                causes[name] = member.repair.cause
            elif any(replication.is_weaker_than(expected) for replication in member.replications):
                causes[name] = "earlier pushes may have used fewer replicas or zones"
        return causes

    def displaced(self, expected: Replication) -> set[str]:
        """Return the members that may have data of tenants whose shuffle shard no longer includes them."""
        return {
            name
            for name, member in self.members.items()
            if member.replications and (member.repair is not None or member.replications != {expected})
        }

    def absent(self, ring: RingDesc) -> dict[str, str]:
        """Return the zone of each member that may have data, but has no readable entry in ``ring``."""
        return {
            name: member.zone
            for name, member in self.members.items()
            if member.replications and ((entry := ring.get(name)) is None or entry.state is InstanceState.JOINING)
        }

    # -------------------------------------------------------------------------------------------------- changing

    def with_member(self, name: str, member: RosterMember) -> Roster:
        departed = dict(self.departed)
        if (former := departed.pop(name, None)) is not None:
            member = replace(member, zone=former.zone, tokens_checksum=former.tokens_checksum, repair=former.repair)
        return replace(self, members={**self.members, name: member}, departed=departed)

    def without(self, name: str) -> Roster:
        """Remove a member that has uploaded everything."""
        if name in self.departed:
            return self
        members = dict(self.members)
        member = members.pop(name, RosterMember(incarnation=""))
        tombstones = [*self.departed.items(), (name, replace(member, replications=frozenset()))]
        return replace(self, members=members, departed=dict(tombstones[-MAX_DEPARTED:]))

    def after_loss(self, name: str, event: str = "may have lost data") -> Roster:
        """Request a repair from every member that may have replicas of the data of ``name``."""
        lost = self.members.get(name)
        return self._with_repairs(f"{name} {event}", lambda peer: peer is not lost and _may_share_writes(lost, peer))

    def after_forgetting(self, name: str) -> Roster:
        """Give up the data of ``name``. Does nothing if it has left with everything uploaded."""
        if not self.id or name in self.departed:
            return self
        return self.after_loss(name, "was forgotten").without(name)

    def with_position(self, name: str, zone: str, tokens_checksum: int | None) -> Roster:
        """Record a member's place on the ring. A move can put two replicas in one zone, and changes shuffle shards."""
        member = self.members[name]
        if (member.zone, member.tokens_checksum) == (zone, tokens_checksum):
            return self
        moved = self.with_member(name, replace(member, zone=zone, tokens_checksum=tokens_checksum))
        if member.tokens_checksum is None and member.zone in ("", zone):
            return moved
        return moved._with_repairs(f"{name} changed its zone or tokens")

    def merged(self, copy: Roster) -> Roster:
        """Restore the content of a roster that Redis has lost. The invariant holds for any order of merges."""
        roster = self
        for name, saved in copy.members.items():
            if name not in self.departed:
                member = self.members.get(name, saved)
                replications, repair = member.replications | saved.replications, member.repair or saved.repair
                roster = roster.with_member(name, replace(member, replications=replications, repair=repair))
        for name, saved in copy.members.items():
            current = roster.members.get(name)
            # These changes were made without knowledge of the members that have just been restored.
            if current is None or current.incarnation != saved.incarnation:
                roster = roster._with_repairs(f"{name} may have lost data")
        return roster

    def _with_repairs(self, cause: str, is_affected: Callable[[RosterMember], bool] = lambda _: True) -> Roster:
        repair = Repair(cause, self.version)

        def requested(members: Mapping[str, RosterMember]) -> dict[str, RosterMember]:
            return {name: replace(peer, repair=repair) if is_affected(peer) else peer for name, peer in members.items()}

        return replace(self, members=requested(self.members), departed=requested(self.departed))


NO_ROSTER = Roster()


def _may_share_writes(lost: RosterMember | None, peer: RosterMember) -> bool:
    if lost is None:
        return True
    is_same_zone = bool(lost.zone) and lost.zone == peer.zone
    return any(
        replication.factor > 1 and not (replication.is_zone_aware and is_same_zone)
        for replication in lost.replications | peer.replications
    )
