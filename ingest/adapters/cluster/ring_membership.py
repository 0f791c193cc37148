"""Implements the distributor's and the querier's placement interfaces on top of the hash ring."""

from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import numpy as np
import redis

from ingest.adapters.cluster.pending_uploads import PendingUploads
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.distributor.ports import NoReplicaSet, Placement, ReplicaSet
from ingest.profiles.stacks.columns import I64
from ingest.querier.ports import ReadRing, ReadSet
from ingest.querier.types import MissingSource, UnavailableError
from ring.client import RingClient
from ring.core.hashring import Snapshot
from ring.core.replication import ReplicaSet as RingReplicaSet
from ring.core.replication import RingRejection
from ring.core.roster import Roster
from ring.core.shard_report import ShardReport, shard_report
from ring.core.states import READ, WRITE, InstanceState
from ring.core.tenant_shards import read_shard, write_shard
from ring.core.tokens import token_for
from ring.errors import RingStoreError

#: Number of cached replica sets, about 200 bytes each. The cache is cleared when it is full.
MAX_PLACED = 16_384
#: Tolerated clock skew between an ingester and the ring store.
_CLOCKS_DIFFER_MS = 300_000


@dataclass(frozen=True, slots=True)
class PlacedKey:
    """A series' token on the ring, and the ingesters that own it."""

    token: int  #: 0 .. 2**32 - 1
    target: ReplicaSet | NoReplicaSet


_SETTINGS_UNKNOWN = NoReplicaSet("The settings have not been loaded yet: the database is unavailable.")


@dataclass(frozen=True, slots=True)
class _PlacementCache:
    """Caches the replica sets of series. Valid until the ring or the health of an ingester changes."""

    snapshot: Snapshot
    from_ms: int
    until_ms: int  #: inclusive
    sets: dict[tuple[str, int, str], ReplicaSet | NoReplicaSet] = field(default_factory=dict)

    def holds(self, snapshot: Snapshot, now_ms: int) -> bool:
        """Return whether the cache is still valid."""
        return self.snapshot is snapshot and self.from_ms <= now_ms <= self.until_ms


def catch_up(ring: RingClient) -> None:
    """Read the ring's latest changes, unless Redis is unavailable."""
    if ring.stale_since is None:
        with suppress(redis.RedisError, RingStoreError):
            ring.catch_up()


class RingPlacement(Placement):
    """Places series on the ring."""

    def __init__(
        self, ring: RingClient, shard_size: Callable[[str], int | None], refresh: Callable[[], None] = lambda: None
    ) -> None:
        """Create the placement. The callback ``shard_size`` returns a tenant's write shard size, or None if unknown.

        ``refresh`` updates the ring before a series is rejected. Another web process may have seen the missing
        ingesters join, and have told the client that the server is ready.
        """
        self._refresh = refresh
        self._ring = ring
        self._shard_size = shard_size
        self._placed: _PlacementCache | None = None

    def replica_sets(self, tenant: str, placements: Sequence[str]) -> list[ReplicaSet | NoReplicaSet]:
        """Return the replica set of each series in ``placements``, using the same snapshot of the ring for
        all of them.
        """
        sets = self._current_sets(tenant, placements)
        if NoReplicaSet not in map(type, sets):
            return sets
        self._refresh()
        return self._current_sets(tenant, placements)

    def _current_sets(self, tenant: str, placements: Sequence[str]) -> list[ReplicaSet | NoReplicaSet]:
        size = self._shard_size(tenant)
        if size is None:
            return [_SETTINGS_UNKNOWN] * len(placements)
        snapshot, now_ms = self._ring.snapshot, self._ring.now_ms()
        if len(placements) != 1:
            return _replica_sets(snapshot, now_ms, tenant, size, placements)
        # Most pushes contain a single, recurring series, so this case is cached.
        placed = self._placed
        if placed is None or not placed.holds(snapshot, now_ms) or len(placed.sets) >= MAX_PLACED:
            placed = self._placed = _PlacementCache(snapshot, now_ms, snapshot.steady_until(now_ms))
        key = tenant, size, placements[0]
        replica_set = placed.sets.get(key)
        if replica_set is None:
            (replica_set,) = _replica_sets(snapshot, now_ms, tenant, size, placements)
            placed.sets[key] = replica_set
        return [replica_set]

    def divide(self, tenant: str, tokens: I64) -> tuple[list[ReplicaSet | NoReplicaSet], I64]:
        """Return two values: the distinct replica sets of ``tokens``, and each token's index into that list of sets."""
        sets, which = self._current_division(tenant, tokens)
        if NoReplicaSet not in map(type, sets):
            return sets, which
        self._refresh()
        return self._current_division(tenant, tokens)

    def _current_division(self, tenant: str, tokens: I64) -> tuple[list[ReplicaSet | NoReplicaSet], I64]:
        size = self._shard_size(tenant)
        if size is None:
            return [_SETTINGS_UNKNOWN], np.zeros(len(tokens), np.int64)
        shard = write_shard(self._ring.snapshot, tenant, size)
        ring_sets, which = shard.divide(tokens.astype(np.uint32), WRITE, self._ring.now_ms())
        return [_as_port(ring_set) for ring_set in ring_sets], which

    def owner(self, tenant: str, placement: str) -> PlacedKey:
        """Return a series' ring token, and the ingesters that currently receive the pushes for that series."""
        return PlacedKey(token_for(tenant, placement), self.replica_sets(tenant, [placement])[0])

    def shard(self, tenant: str) -> ShardReport | NoReplicaSet:
        """Return the ingesters in a tenant's shard, and how they were chosen."""
        size = self._shard_size(tenant)
        return _SETTINGS_UNKNOWN if size is None else shard_report(self._ring.snapshot, tenant, size)


def _replica_sets(
    snapshot: Snapshot, now_ms: int, tenant: str, size: int, placements: Sequence[str]
) -> list[ReplicaSet | NoReplicaSet]:
    tokens = [token_for(tenant, placement) for placement in placements]
    ring_sets = write_shard(snapshot, tenant, size).replica_sets(tokens, WRITE, now_ms)
    # Keys with the same replica set share one object, and the converted sets must be shared in the same way.
    made = {id(ring_set): ring_set for ring_set in ring_sets}
    # Sets that differ only in order must share one object too. If they did not, the profile's symbols would be sent and
    # stored once for each order.
    distinct: dict[Hashable, ReplicaSet | NoReplicaSet] = {}
    ports = {key: _as_port(ring_set) for key, ring_set in made.items()}
    sets = {key: distinct.setdefault(_replica_set_key(replica_set), replica_set) for key, replica_set in ports.items()}
    return [sets[id(ring_set)] for ring_set in ring_sets]


def _replica_set_key(replica_set: ReplicaSet | NoReplicaSet) -> Hashable:
    """Return a key that identifies a replica set regardless of the order of its ingesters."""
    if isinstance(replica_set, ReplicaSet):
        return frozenset(replica_set.instances), replica_set.max_errors, frozenset(replica_set.absent)
    return replica_set


def _as_port(ring_set: RingReplicaSet | RingRejection) -> ReplicaSet | NoReplicaSet:
    if isinstance(ring_set, RingReplicaSet):
        return ReplicaSet(ring_set.ids, ring_set.max_errors, tuple([member.id for member in ring_set.absent]))
    return NoReplicaSet(ring_set.message)


class RingReaders(ReadRing):
    """Finds the ingesters for a query."""

    def __init__(
        self, ring: RingClient, sizes: TenantSettings, unuploaded: PendingUploads, lookback_seconds: float
    ) -> None:
        """Create the lookup. ``lookback_seconds`` must cover the delay between a write and the upload of its data."""
        self._ring = ring
        self._sizes = sizes
        self._unuploaded = unuploaded
        self._lookback_ms = round(lookback_seconds * 1000)

    def read_set(self, tenant: str) -> ReadSet:
        """Return the instances that may have the tenant's data, split into readable instances and missing instances.

        Joining instances are not read, and are missing if they have data. Raises UnavailableError if the ring is empty.
        """
        (snapshot, roster), now_ms = self._ring.membership(), self._ring.now_ms()
        rules = snapshot.rules
        instances = self._shard(snapshot, now_ms, tenant).instances
        if len(instances) < len(snapshot) and (displaced := roster.displaced_members(rules.replication)):
            names = displaced.union(instance.id for instance in instances)
            instances = tuple(instance for instance in snapshot.instances if instance.id in names)
        members = [instance for instance in instances if instance.state in READ.healthy]
        if not members:
            raise UnavailableError("The ring has no ingester to query.")
        absent = roster.absent(snapshot.ring)
        missing = [MissingSource(name, "has not rejoined the ring") for name in absent]
        readable: list[str] = []
        for member in members:
            if member.is_healthy(READ, now_ms, rules.heartbeat_timeout_ms):
                readable.append(member.id)
            else:
                age = (now_ms - member.heartbeat_ms) // 1000
                missing.append(MissingSource(member.id, f"no heartbeat for {age} s"))
        return ReadSet(
            instances=tuple(readable),
            missing=tuple(missing),
            zones=rules.failure_domains({member.id: member.zone for member in members} | absent),
            replication_factor=rules.replication_factor,
            required=roster.required_members(rules.replication),
            incarnations={name: member.incarnation for name, member in {**roster.departed, **roster.members}.items()},
            newer=partial(self._newer, tenant, snapshot, roster),
        )

    def has_stopped(self, name: str) -> bool:
        """Return whether an ingester has shut down, and its data is elsewhere. Raises redis.RedisError."""
        snapshot = self._ring.snapshot
        entry = snapshot.ring.get(name)
        if entry is None:
            return True
        is_replaceable = entry.state is InstanceState.LEAVING and snapshot.rules.replication_factor > 1
        return is_replaceable and not self._ring.store.has_lease(name)

    def _newer(self, tenant: str, snapshot: Snapshot, roster: Roster) -> ReadSet | None:
        try:
            self._ring.catch_up()
        except redis.RedisError as error:
            raise UnavailableError(f"Redis cannot be reached: {error}") from error
        except RingStoreError as error:
            raise UnavailableError(f"The ring cannot be read: {error}.") from error
        return None if self._ring.membership() == (snapshot, roster) else self.read_set(tenant)

    def _shard(self, snapshot: Snapshot, now_ms: int, tenant: str) -> Snapshot:
        """Return the sub-ring to query for a tenant: the ingesters that may still have to upload some of its data."""
        oldest_ms = self._unuploaded.oldest_ms(snapshot.ring.instances.keys())
        waiting_ms = 0 if oldest_ms is None else now_ms - oldest_ms + _CLOCKS_DIFFER_MS
        lookback_ms = max(self._lookback_ms, waiting_ms)
        size = self._sizes.read_size(tenant, lookback_ms)
        return read_shard(snapshot, tenant, size, now_ms - lookback_ms)
