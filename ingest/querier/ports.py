"""Ports of the querier: the available sources, how to query them, and the blocks in the bucket."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from ingest.querier.quorum_read import QuorumGroup, QuorumReadTracker
from ingest.querier.types import MissingSource
from ingest.reading.messages import BlockRef, ReadReply, ReadRequest
from ingest.storage.parts.deletions import Deletion
from ring.core.replication import nothing_is_lost

#: Says of silent sources whether nothing acknowledged is missing without them.
CanDoWithout = Callable[[Collection[str]], bool]

#: Returns what of a tenant is deleted in ``start_ns <= time < end_ns``. Raises Unavailable when it cannot be known.
DeletionsOf = Callable[[str, int, int], Sequence[Deletion]]

#: Name of the source that reads blocks of the bucket.
BUCKET = "bucket"


@dataclass(frozen=True, slots=True)
class ReadSet:
    """The ingesters of the ring: who can be asked, who cannot and why, and where they stand."""

    instances: tuple[str, ...]
    missing: tuple[MissingSource, ...]
    zones: Mapping[str, str]  #: instance id -> zone, for all of them; empty without zone awareness
    replication_factor: int

    def nothing_is_lost(self, missing: Collection[str]) -> bool:
        """Return whether every acknowledged write is held by someone who is not ``missing``."""
        return nothing_is_lost(missing, self.zones, self.replication_factor)

    @property
    def needed(self) -> int:
        """Number of groups (:meth:`groups`) that together hold every acknowledged write; at least 1."""
        if self.zones:
            zones = len(set(self.zones.values()))
            return zones - min(self.replication_factor // 2, zones // 2)
        return max(1, len(self.instances) + len(self.missing) - self.replication_factor // 2)

    @property
    def apart(self) -> int:
        """Number of groups that can read at once without reading the copies of one another."""
        return self.needed if self.replication_factor == 1 else 1

    def groups(self, lost: Collection[str], own_zone: str, rotation: int) -> list[QuorumGroup]:
        """Return the groups to ask, zones or single instances, in the order in which to ask them.

        The own zone comes first; whom the others begin with changes from one ``rotation`` to the next. ``lost`` cannot
        be asked any more.
        """
        away = {*lost, *(one.name for one in self.missing)}
        members: dict[str, list[str]] = {}
        for instance in sorted({*self.instances, *(one.name for one in self.missing)}):
            members.setdefault(self.zones.get(instance, instance), []).append(instance)
        groups = [
            QuorumGroup(name, tuple(one for one in names if one not in away), is_whole=away.isdisjoint(names))
            for name, names in sorted(members.items())
        ]
        turn = rotation % len(groups) if groups else 0
        return sorted(groups[turn:] + groups[:turn], key=lambda group: not (own_zone and group.name == own_zone))


class Membership(Protocol):
    """The view of the ring a query is asked with."""

    def read_set(self, tenant: str) -> ReadSet:
        """Return the ingesters with the tenant's data. Raises :class:`ingest.querier.types.UnavailableError`
        without a ring.
        """


class Sources(Protocol):
    """The way to the sources."""

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        """Ask several sources at once; returns a reply, or the reason why there is none, for each.

        Once the answer ``can_do_without`` all sources that are still silent, they get only a short grace. Must not
        raise for a source that is away.
        """


class QuorumSources(Protocol):
    """The way to as few sources as an answer needs."""

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, asking: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        """Send those of ``requests`` that ``asking`` chooses, when it chooses them. Returns for each of them a reply,
        or the reason why there is none. Must not raise for a source that is away.
        """


@dataclass(frozen=True, slots=True)
class MinimizedReads:
    """Settings for reads that ask as few ingesters as their answers need."""

    sources: QuorumSources
    hedge_seconds: float  #: delay after which one more zone, or ingester, is asked while the answer is not complete
    own_zone: str = ""  #: asked first


@dataclass(frozen=True, slots=True)
class BlockTotals:
    """Totals of some blocks in the bucket."""

    blocks: int = 0
    min_time_ns: int = 0  #: 0 without blocks
    max_time_ns: int = -1  #: inclusive; -1 without blocks
    series: int = 0  #: a series counts in each block it has rows in
    profiles: int = 0
    samples: int = 0
    size_bytes: int = 0


class Catalogue(Protocol):
    """The blocks that are complete in the bucket."""

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return the tenant's blocks that overlap ``start_ns <= time < end_ns``."""

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Collection[str]:
        """Return the ULIDs of the tenant's blocks that overlap the range and that compacted blocks have replaced.

        An ingester may still hold them.
        """

    def totals(self, tenant: str, start_ns: int, end_ns: int) -> BlockTotals:
        """Return the totals of the tenant's blocks that overlap ``start_ns <= time < end_ns``."""
