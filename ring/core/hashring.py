"""An immutable snapshot of a ring, which maps keys to the instances that store their replicas.

A snapshot caches what it computes, and passes the caches that are still valid to the next snapshot. The token index and
the shard members stay valid until instances or tokens change. Ring walks stay valid until an instance's state changes.
A heartbeat invalidates only the health flags and the replica sets.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np

from ring.core.cache import SizeBoundedCache
from ring.core.desc import Change, Instance, RingDesc
from ring.core.replication import EMPTY_RING, ReplicaSet, RingRejection, RingRules, quorum_set
from ring.core.shuffle import is_shared, shard_indexes
from ring.core.states import OPERATIONS, Operation
from ring.core.topology import I64, U32, Topology, build_topology
from ring.core.walks import Bools, Walks

#: Size limit of a snapshot's cache of tenant shards. A cache miss costs 0.1 ms.
SHARDS_MAX_BYTES = 64 << 20
#: Constants for estimating a shard's memory: bytes per token, bytes per distinct walk (with its replica set), and fixed
#: overhead.
_SHARD_TOKEN_BYTES = 10
_SHARD_WALK_BYTES = 300
_SHARD_BASE_BYTES = 6_000

_ALWAYS = 1 << 63


@dataclass(slots=True)
class _ReplicaSetCache:
    """Cached replica sets, valid while no instance's health changes."""

    from_ms: int
    until_ms: int  #: inclusive
    healthy: list[bool]  #: [N]
    sets: dict[int, ReplicaSet | RingRejection] = field(default_factory=dict)  #: indexed by walk number

    def holds_at(self, now_ms: int) -> bool:
        """Return whether the cache is valid at ``now_ms``."""
        return self.from_ms <= now_ms <= self.until_ms


class Snapshot:
    """One version of a ring with its index. Thread-safe."""

    __slots__ = (
        "_has_read_only",
        "_heartbeats",
        "_in_states",
        "_set_caches",
        "_shards",
        "_walks",
        "instances",
        "ring",
        "rules",
        "topology",
    )

    def __init__(self, ring: RingDesc, rules: RingRules, topology: Topology | None = None) -> None:
        """Build the token index for ``ring``. If ``topology`` is given, it is used as the index instead."""
        self.ring = ring
        self.rules = rules
        self.topology = topology if topology is not None else build_topology(ring)
        #: [N], in the order of the topology
        self.instances: tuple[Instance, ...] = tuple([ring.instances[key] for key in self.topology.ids])
        self._heartbeats = np.array([instance.heartbeat_ms for instance in self.instances], np.int64)
        self._in_states: dict[str, Bools] = {}
        self._walks: dict[str, Walks] = {}  #: by operation
        self._set_caches: dict[str, _ReplicaSetCache] = {}  #: by operation
        self._has_read_only = any(instance.read_only for instance in self.instances)
        #: (tenant, size) -> sub-ring; its states and heartbeats may be those of an earlier snapshot
        self._shards = SizeBoundedCache[tuple[str, int], Snapshot](SHARDS_MAX_BYTES)

    def updated(self, ring: RingDesc) -> Snapshot:
        """Return a snapshot of ``ring``, which is the next version of this ring.

        Caches that are still valid are reused.
        """
        change = self.ring.compare(ring)
        if change is Change.EQUAL:
            return self
        if change is Change.DIFFERENT:
            return Snapshot(ring, self.rules)
        successor = self._followed_by(ring)
        if self.topology.has_conflicts and successor._walks is not self._walks:
            return Snapshot(ring, self.rules)
        return successor

    def _followed_by(self, ring: RingDesc) -> Snapshot:
        """Return a snapshot of ``ring``, which must have the same instances and tokens as the current snapshot."""
        successor = Snapshot(ring, self.rules, self.topology)
        successor._shards = self._shards.copy()
        if all(was.state is now.state for was, now in zip(self.instances, successor.instances, strict=True)):
            successor._walks = self._walks
            successor._in_states = self._in_states
        return successor

    def __len__(self) -> int:
        return len(self.instances)

    @property
    def is_empty(self) -> bool:
        """Return whether no instance owns a token, so that no key can be placed."""
        return not len(self.topology.tokens)

    # ---------------------------------------------------------------------------------------------------- shards

    def shuffle_shard(self, tenant: str, size: int, lookback_from_ms: int | None = None) -> Snapshot:
        """Return the sub-ring of a tenant; see :func:`ring.core.shuffle.shard_indexes`.

        If the shard is the whole ring, this snapshot is returned. Shards without lookback are cached until the topology
        changes, and the same arguments then return the same object.
        """
        if lookback_from_ms is not None:
            return self._part(shard_indexes(self.instances, self.topology, self.rules, tenant, size, lookback_from_ms))
        key = tenant, size
        if is_shared(self.topology, self.rules, size):
            if not self._has_read_only:
                return self
            key = "", 0
        shard = self._shards.get(key)
        if shard is None:
            shard = self._part(shard_indexes(self.instances, self.topology, self.rules, tenant, size))
        else:
            present = self.ring.instances
            if all(instance is present[instance.id] for instance in shard.instances):
                return shard
            shard = shard._followed_by(RingDesc({name: present[name] for name in shard.topology.ids}))
        # The size is updated after each heartbeat, because the shard's cache of walks grows with use.
        self._shards.put(key, shard, shard._held_bytes())
        return shard

    def _part(self, indexes: Sequence[int]) -> Snapshot:
        if len(indexes) == len(self):
            return self
        ring = RingDesc.of(self.instances[index] for index in indexes)
        return Snapshot(ring, self.rules, None if self.topology.has_conflicts else self.topology.part(indexes))

    def _held_bytes(self) -> int:
        walks = sum(len(walks.found) for walks in self._walks.values())
        return _SHARD_BASE_BYTES + _SHARD_TOKEN_BYTES * len(self.topology.tokens) + _SHARD_WALK_BYTES * walks

    # ---------------------------------------------------------------------------------------------------- health

    def healthy(self, operation: Operation, now_ms: int) -> Bools:
        """Return one boolean per instance, which is true if the instance can serve ``operation`` at ``now_ms``."""
        fresh = now_ms - self._heartbeats <= self.rules.heartbeat_timeout_ms
        return fresh & self._in_state(operation)

    def steady_until(self, now_ms: int) -> int:
        """Return the next time at which a heartbeat expires, assuming that no new heartbeats arrive.

        No instance's health changes between ``now_ms`` and that time.
        """
        last = self._heartbeats + self.rules.heartbeat_timeout_ms  # [N], when each heartbeat expires
        return int(last[last >= now_ms].min(initial=_ALWAYS - 1))

    def _in_state(self, operation: Operation) -> Bools:
        mask = self._in_states.get(operation.name)
        if mask is None:
            mask = np.array([instance.state in operation.healthy for instance in self.instances], np.bool_)
            if operation in OPERATIONS:
                self._in_states[operation.name] = mask
        return mask

    # ------------------------------------------------------------------------------------------------- placement

    def replica_sets(
        self, tokens: U32 | Sequence[int], operation: Operation, now_ms: int
    ) -> list[ReplicaSet | RingRejection]:
        """Return the replica set of each token. Tokens with the same replica set share one object."""
        if self.is_empty:
            return [EMPTY_RING] * len(tokens)
        walks = self._walks_for(operation)
        cache = self._set_cache_at(now_ms, operation)
        sets = cache.sets
        result: list[ReplicaSet | RingRejection] = []
        for number in walks.numbers_of_keys(tokens):
            found = sets.get(number)
            if found is None:
                found = sets[number] = self._replica_set(walks.found[number], cache.healthy)
            result.append(found)
        return result

    def divide(self, tokens: U32, operation: Operation, now_ms: int) -> tuple[list[ReplicaSet | RingRejection], I64]:
        """Return the distinct replica sets of ``tokens``, and for each token the index of its set.

        For many tokens this is faster than :meth:`replica_sets`.
        """
        if self.is_empty:
            return [EMPTY_RING], np.zeros(len(tokens), np.int64)
        walks = self._walks_for(operation)
        numbers = walks.numbers(self.topology.search_all(tokens))
        _, firsts, which = np.unique(numbers, return_index=True, return_inverse=True)
        return self.replica_sets(tokens[firsts], operation, now_ms), which

    def _replica_set(self, walk: tuple[int, ...], healthy: list[bool]) -> ReplicaSet | RingRejection:
        walked = [self.instances[index] for index in walk]
        well = [healthy[index] for index in walk]
        return quorum_set(walked, well, self.rules.replication_factor, self.rules.zone_awareness_enabled)

    def _walks_for(self, operation: Operation) -> Walks:
        walks = self._walks.get(operation.name)
        if walks is None:
            extends = np.array([instance.state in operation.extending for instance in self.instances], np.bool_)
            walks = Walks(self.topology, extends, self.rules.zone_awareness_enabled, self.rules.replication_factor)
            walks = self._walks.setdefault(operation.name, walks)
        return walks

    def _set_cache_at(self, now_ms: int, operation: Operation) -> _ReplicaSetCache:
        """Return the cached replica sets for ``now_ms``. The cache is reset when a heartbeat has expired."""
        cache = self._set_caches.get(operation.name)
        if cache is None or not cache.holds_at(now_ms):
            last = self._heartbeats + self.rules.heartbeat_timeout_ms  # [N], when each heartbeat expires
            cache = self._set_caches[operation.name] = _ReplicaSetCache(
                from_ms=int(last[last < now_ms].max(initial=-_ALWAYS)) + 1,
                until_ms=self.steady_until(now_ms),
                healthy=self.healthy(operation, now_ms).tolist(),
            )
        return cache
