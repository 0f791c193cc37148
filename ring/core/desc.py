"""Ring instances as plain values, without a token index."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum

from ring.core.states import InstanceState, Operation

#: Name of the Redis that stores the ring.
MAIN_REDIS = "main"


@dataclass(frozen=True, slots=True)
class Instance:
    """One member of the ring. Times are Unix milliseconds by the Redis clock."""

    id: str  #: stable across restarts, so that the instance keeps its tokens
    addr: str  #: the name of its queue; opaque to the ring
    zone: str  #: availability zone, or empty
    state: InstanceState
    tokens: tuple[int, ...] = ()  #: ascending, unique; empty before joining
    heartbeat_ms: int = 0
    registered_ms: int = 0  #: when the entry was created, or the instance joined; 0 = unknown
    read_only: bool = False  #: excluded from write shards but still queried; independent of the state
    read_only_updated_ms: int = 0  #: last change of ``read_only``, or start or end of LEAVING; 0 = never
    versions: tuple[tuple[str, int], ...] = ()  #: (feature, version) pairs that its process supports, sorted
    queue_redis: str = (
        MAIN_REDIS  #: name of the Redis that holds the queue ``addr``; never a URL, which may contain a password
    )
    #: Shuffle shards write to a substitute, because the instance joins or leaves. It then updates ``registered_ms`` or
    #: ``read_only_updated_ms``, so that readers include the substitute.
    is_bypassed: bool = False
    flag_changed_ms: int | None = None  #: last change of ``read_only``, if LEAVING has moved ``read_only_updated_ms``

    @property
    def read_only_changed_ms(self) -> int:
        """When ``read_only`` itself last changed; 0 = never."""
        return self.read_only_updated_ms if self.flag_changed_ms is None else self.flag_changed_ms

    def reads_from(self, redis_name: str) -> bool:
        """Return whether the instance consumes a queue on the given Redis.

        Each instance consumes queues on both its own Redis and the main Redis.
        """
        return redis_name in (self.queue_redis, MAIN_REDIS)

    def is_fresh(self, now_ms: int, heartbeat_timeout_ms: int) -> bool:
        """Return whether the heartbeat is at most ``heartbeat_timeout_ms`` old."""
        return now_ms - self.heartbeat_ms <= heartbeat_timeout_ms

    def is_healthy(self, operation: Operation, now_ms: int, heartbeat_timeout_ms: int) -> bool:
        """Return whether the instance can serve ``operation``."""
        return self.state in operation.healthy and self.is_fresh(now_ms, heartbeat_timeout_ms)


class Change(Enum):
    """How two versions of a ring differ, which decides what must be recomputed."""

    EQUAL = "equal"
    EQUAL_BUT_STATES = "equal but states"  #: only states, heartbeats or versions differ, so every index stays valid
    DIFFERENT = "different"  #: members, tokens, zones, addresses, registration times or read-only flags differ


@dataclass(frozen=True, slots=True)
class RingDesc:
    """All instances of a ring, by id."""

    instances: Mapping[str, Instance] = field(default_factory=dict)

    @classmethod
    def of(cls, instances: Iterable[Instance]) -> RingDesc:
        """Return the ring of these instances. If an id repeats, the last instance wins."""
        return cls({instance.id: instance for instance in instances})

    def __iter__(self) -> Iterator[Instance]:
        return iter(self.instances.values())

    def __len__(self) -> int:
        return len(self.instances)

    def get(self, instance_id: str) -> Instance | None:
        return self.instances.get(instance_id)

    def zones(self) -> tuple[str, ...]:
        """Return the sorted zone names of all instances. The empty string is included if some instance has no zone."""
        return tuple(sorted({instance.zone for instance in self}))

    def taken_tokens(self, besides: str = "") -> set[int]:
        """Return the tokens of all instances except the instance ``besides``."""
        return {token for instance in self if instance.id != besides for token in instance.tokens}

    def compare(self, other: RingDesc) -> Change:
        """Return how ``other`` differs from this ring."""
        if self.instances.keys() != other.instances.keys():
            return Change.DIFFERENT
        equal = True
        for mine in self:
            theirs = other.instances[mine.id]
            if mine is theirs or mine == theirs:
                continue
            equal = False
            moved = replace(mine, state=theirs.state, heartbeat_ms=theirs.heartbeat_ms, versions=theirs.versions)
            if moved != theirs:
                return Change.DIFFERENT
        return Change.EQUAL if equal else Change.EQUAL_BUT_STATES
