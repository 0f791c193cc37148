"""The roster: which ingesters have accepted writes, and which of them a read quorum cannot do without.

**Invariant.** Every acknowledged write that still exists is in the bucket, or on a write quorum of the roster's
members, or on a member that :meth:`Roster.required_members` returns.

A read that reaches a read quorum and all required members, and then lists the bucket, is therefore complete. The
invariant is about arrival, not about timestamps, so it also covers out-of-order data.

Whatever would break the second case is recorded first:

* If an ingester may have lost data, is forgotten, or moves on the ring, the other members get a :class:`Repair`.
* Before an ingester stores a write, it records the :class:`Replication` with which the write was sent.

Only the member itself removes these records, once it has uploaded the data that it had. The database and each
ingester's disk have a copy of the roster, which ingesters merge back if Redis loses it, or its latest changes.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from ring.core.desc import RingDesc
from ring.core.replication import Replication
from ring.core.states import READ

#: Number of retained tombstones. Without its tombstone, a member may be restored and must then be forgotten again.
MAX_DEPARTED = 256
#: A copy from before this many restarts of a member can likewise restore it.
MAX_PREDECESSORS = 16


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
    #: Earlier incarnations, oldest first. They order two records without a clock.
    predecessors: tuple[str, ...] = ()

    @property
    def lineage(self) -> tuple[str, ...]:
        return *self.predecessors, self.incarnation

    def descends_from(self, other: RosterMember) -> bool:
        """Return whether this record is of the same process as ``other``, or of one that is known to be later."""
        # A process that was forgotten while it ran occurs twice.
        return self.lineage.count(other.incarnation) >= other.lineage.count(other.incarnation)


@dataclass(frozen=True, slots=True)
class Roster:
    """One version of the roster. Methods return a changed copy, and the store increments ``version``."""

    id: str = ""  #: changes whenever Redis has lost updates; empty if there is no roster
    version: int = 0  #: a merge raises it above that of the copy, so a lower one shows that updates were lost
    members: Mapping[str, RosterMember] = field(default_factory=dict)
    #: Tombstones, so that an old copy does not restore these members. One that returns may store pushes that were
    #: queued before it left, so its tombstone retains its position and receives repairs.
    departed: Mapping[str, RosterMember] = field(default_factory=dict)
    #: The id and version of the copy that was merged after Redis last went back in time.
    restored_from: tuple[str, int] | None = None

    # --------------------------------------------------------------------------------------------------- reading

    def required_members(self, expected: Replication) -> dict[str, str]:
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

    def loss_by_forgetting(self, name: str, expected: Replication) -> str:
        """Return a warning if forgetting ``name`` may drop the last copy of a write, or else an empty string."""
        member = self.members.get(name)
        cause = self.required_members(expected).get(name)
        if cause is None and member is not None and any(written.factor == 1 for written in member.replications):
            cause = "its pushes were stored without replicas"
        if cause is None:
            return ""
        return (
            f"{name} may have the last copy of acknowledged data, because {cause}. If it is forgotten, queries "
            "succeed without that data. Start it on its disk instead, if you can."
        )

    def displaced_members(self, expected: Replication) -> set[str]:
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
            if member.replications and ((entry := ring.get(name)) is None or entry.state not in READ.healthy)
        }

    def lacks_updates_of(self, copy: Roster) -> bool:
        """Return whether ``copy``, which was read first, proves that this roster has gone back in time."""
        return self.version < copy.version or (self.id == copy.id and not all(map(self.record, copy.members)))

    def supersedes(self, earlier: Roster) -> bool:
        """Return whether this roster was restored from a later state of ``earlier``, which then has nothing to add."""
        if self.restored_from is None:
            return False
        copy_id, copy_version = self.restored_from
        return earlier.id == copy_id and earlier.version < copy_version and not earlier._changed_since(self)

    def record(self, name: str) -> RosterMember | None:
        """Return a member or its tombstone."""
        return self.members.get(name) or self.departed.get(name)

    # -------------------------------------------------------------------------------------------------- changing

    def with_member(self, name: str, member: RosterMember) -> Roster:
        departed, former = dict(self.departed), self.record(name)
        departed.pop(name, None)
        if former is not None and (name in self.departed or former.incarnation != member.incarnation):
            member = replace(member, predecessors=former.lineage[-MAX_PREDECESSORS:])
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

    def merged(self, copy: Roster, is_outdated: bool = False) -> Roster:
        """Restore the content of a roster that Redis has lost. The invariant holds for any order of merges.

        ``is_outdated`` says that Redis has gone back in time, so that disks were checked against old commit counts.
        """
        roster, own_changes = self.union(copy), self._changed_since(copy)
        if self.id == copy.id and self.version < copy.version and not own_changes:
            # This is an earlier state of the copy. Its repairs may be finished, and a dead member could not repeat one.
            members = {
                name: replace(member, repair=copy.members[name].repair) for name, member in roster.members.items()
            }
            roster = replace(roster, members=members)
        # A restart or a departure has requested repairs only for the members and writes that its roster knew of.
        has_gained = copy._changed_since(self) or any(
            member.replications != self.members[name].replications for name, member in roster.members.items()
        )
        if own_changes and (has_gained or is_outdated):
            return roster._with_repairs(f"{own_changes[0]} may have lost data")
        for name in roster.members:
            records = filter(None, (self.record(name), copy.record(name)))
            if (
                len({(member.zone, member.tokens_checksum) for member in records if member.tokens_checksum is not None})
                > 1
            ):
                return roster._with_repairs(f"{name} changed its zone or tokens")
        return roster

    def union(self, copy: Roster) -> Roster:
        """Return the later record of each name, with the duties of both. In doubt, a member wins over a tombstone."""
        version = max(self.version, copy.version)
        members: dict[str, RosterMember] = {}
        departed: dict[str, RosterMember] = {}
        for name, own in {**copy.departed, **copy.members, **self.departed, **self.members}.items():
            saved = copy.record(name) or own
            is_restored = name in copy.members and name not in self.members
            is_copy_later = not self._knows(name, copy) and (is_restored or copy._knows(name, self))
            later, record = (copy, saved) if is_copy_later else (self, own)
            if record.tokens_checksum is None and saved.tokens_checksum is not None:
                record = replace(record, zone=saved.zone, tokens_checksum=saved.tokens_checksum)
            repair = own.repair
            if saved.repair is not None and saved.repair != own.repair:
                repair = Repair(saved.repair.cause, version)  # a new request, because either may be the later one
            if name in later.members:
                members[name] = replace(record, replications=own.replications | saved.replications, repair=repair)
            else:
                departed[name] = replace(record, repair=repair)
        return replace(self, version=version, members=members, departed=dict([*departed.items()][-MAX_DEPARTED:]))

    def _knows(self, name: str, other: Roster) -> bool:
        """Return whether this roster has every start and departure of ``name`` that ``other`` has."""
        own, theirs = self.record(name), other.record(name)
        if own is None or theirs is None:
            return theirs is None
        has_left_since = name in self.members and name in other.departed and theirs.descends_from(own)
        return own.descends_from(theirs) and not has_left_since

    def _changed_since(self, other: Roster) -> list[str]:
        return [name for name in (*self.members, *self.departed) if not other._knows(name, self)]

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
