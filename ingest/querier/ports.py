"""The querier's interfaces for finding and querying sources, and for listing the blocks in the bucket."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from ingest.querier.quorum_read import QuorumGroup, QuorumReadTracker
from ingest.querier.types import MissingSource
from ingest.query_executor.messages import BlockRef, ReadReply, ReadRequest
from ingest.storage.parts.deletions import Deletion
from ring.core.replication import nothing_is_lost

#: A predicate that takes the sources that have not responded, and returns whether the remaining sources have every
#: acknowledged write.
CanDoWithout = Callable[[Collection[str]], bool]

#: Returns a tenant's deletions in ``start_ns <= time < end_ns``. Raises UnavailableError if they cannot be loaded.
DeletionsOf = Callable[[str, int, int], Sequence[Deletion]]

#: Name of the source that reads blocks of the bucket.
BUCKET = "bucket"


@dataclass(frozen=True, slots=True)
class ReadSet:
    """The ingesters that a query should read, split into available and unavailable ingesters.

    Also records each ingester's zone, and why each unavailable ingester cannot be read.
    """

    instances: tuple[str, ...]
    missing: tuple[MissingSource, ...]
    zones: Mapping[str, str]  #: instance id -> zone; empty without zone awareness
    replication_factor: int
    #: The ingesters that may have the only copy of a write, each with the cause. See :mod:`ring.core.roster`.
    required: Mapping[str, str] = field(default_factory=dict)
    incarnations: Mapping[str, str] = field(default_factory=dict)  #: instance id -> id of its process
    #: Checks the authoritative ring, and returns a new read set if the ring has changed. Raises UnavailableError.
    newer: Callable[[], ReadSet | None] = field(default=lambda: None, compare=False)

    def nothing_is_lost(self, missing: Collection[str]) -> bool:
        """Return whether every acknowledged write is on at least one ingester that is not in ``missing``."""
        if not self.required.keys().isdisjoint(missing):
            return False
        return nothing_is_lost(missing, self.zones, self.replication_factor)

    def has_restarted(self, instances: Collection[str], since: ReadSet) -> bool:
        """Return whether another process has taken the place of one of the instances."""
        return any(self.incarnations.get(name) != since.incarnations.get(name) for name in instances)

    @property
    def needed(self) -> int:
        """The number of :meth:`groups` that must respond, so that the result includes every acknowledged write.

        The number is at least 1.
        """
        if self.zones:
            zones = len(set(self.zones.values()))
            return zones - min(self.replication_factor // 2, zones // 2)
        return max(1, len(self.instances) + len(self.missing) - self.replication_factor // 2)

    @property
    def apart(self) -> int:
        """The number of ingester groups that can be read together without reading two replicas of the same data."""
        return self.needed if self.replication_factor == 1 else 1

    def groups(self, lost: Collection[str], own_zone: str, rotation: int) -> list[QuorumGroup]:
        """Return the groups (zones or single instances) in the order in which to query them.

        ``own_zone`` comes first, and ``rotation`` rotates the other groups. Instances in ``lost`` are left out.
        """
        unavailable = {*lost, *(source.name for source in self.missing)}
        members: dict[str, list[str]] = {}
        for instance in sorted({*self.instances, *(source.name for source in self.missing)}):
            members.setdefault(self.zones.get(instance, instance), []).append(instance)
        groups = [
            QuorumGroup(
                name,
                tuple(member for member in names if member not in unavailable),
                is_whole=unavailable.isdisjoint(names),
            )
            for name, names in sorted(members.items())
        ]
        turn = rotation % len(groups) if groups else 0
        return sorted(groups[turn:] + groups[:turn], key=lambda group: not (own_zone and group.name == own_zone))


class ReadRing(Protocol):
    """The querier's view of the ring."""

    def read_set(self, tenant: str) -> ReadSet:
        """Return the ingesters that have the tenant's data. Raises UnavailableError if there is no ring."""


class Sources(Protocol):
    """Sends read requests to ingesters and block workers."""

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        """Query several sources concurrently. Return a reply or a failure reason for each source.

        The callback ``can_do_without`` is called with the sources that have not responded yet. Once the callback
        returns True, those sources get only a short grace period to respond. This method must not raise if a source is
        unavailable. It may raise TooManySeriesError instead of waiting for the remaining replies.
        """


class QuorumSources(Protocol):
    """Sends read requests to the smallest set of sources that forms a quorum."""

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, tracker: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        """Send requests as directed by ``tracker``, which decides which sources to query and when.

        Returns a reply or a failure reason for each request that was sent. Must not raise if a source is unavailable.
        """


@dataclass(frozen=True, slots=True)
class MinimizedReads:
    """Settings for reads that query only a quorum of ingesters."""

    sources: QuorumSources
    hedge_seconds: float  #: delay before one more zone or ingester is queried while the quorum is incomplete
    own_zone: str = ""  #: queried first


@dataclass(frozen=True, slots=True)
class BlockTotals:
    """Totals over a set of blocks in the bucket."""

    blocks: int = 0
    min_time_ns: int = 0  #: 0 without blocks
    max_time_ns: int = -1  #: inclusive; -1 without blocks
    series: int = 0  #: a series is counted once per block
    profiles: int = 0
    samples: int = 0
    size_bytes: int = 0


class Catalogue(Protocol):
    """Lists the fully uploaded blocks in the bucket."""

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return the tenant's blocks that overlap ``start_ns <= time < end_ns``."""

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        """Return the tenant's blocks that overlap the range and have been replaced by compaction.

        An ingester may still have local copies of these blocks.
        """

    def totals(self, tenant: str, start_ns: int, end_ns: int) -> BlockTotals:
        """Return the totals of the tenant's blocks that overlap ``start_ns <= time < end_ns``."""


class PairRunner(Protocol):
    """Runs two independent reads, possibly at the same time."""

    def __call__[T, U](self, first: Callable[[], T], second: Callable[[], U]) -> tuple[T, U]:
        """Return both results. If both reads fail, the first one's exception is raised."""


def in_turn[T, U](first: Callable[[], T], second: Callable[[], U]) -> tuple[T, U]:
    """Implement :class:`PairRunner` on the calling thread."""
    return first(), second()
