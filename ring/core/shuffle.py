"""Shuffle sharding: each tenant gets a small, stable subset of the ring, which isolates tenants from each other.

Random numbers come from SplitMix64 seeded by tenant and zone, not from a library, because every process of every
version must compute the same shard.
"""

import hashlib
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from ring.core.desc import Instance
from ring.core.replication import RingRules
from ring.core.topology import I32, U32, Topology

_U64 = (1 << 64) - 1


def shard_seed(tenant: str, zone: str = "") -> int:
    """Return the random seed for a tenant's shard in one zone, as a signed 64-bit number.

    The seed is the first 8 bytes (big endian) of an MD5 hash. The hashed data is the tenant's name, followed by a zero
    byte and the zone's name if there is a zone.
    """
    text = tenant.encode() if not zone else tenant.encode() + b"\0" + zone.encode()
    digest = hashlib.md5(text, usedforsecurity=False).digest()
    return int.from_bytes(digest[:8], "big", signed=True)


def draws(seed: int) -> Iterator[int]:
    """Yield pseudo-random 32-bit numbers: the upper 32 bits of each SplitMix64 output."""
    state = seed & _U64
    while True:
        state = (state + 0x9E3779B97F4A7C15) & _U64
        mixed = state
        mixed = ((mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9) & _U64
        mixed = ((mixed ^ (mixed >> 27)) * 0x94D049BB133111EB) & _U64
        yield (mixed ^ (mixed >> 31)) >> 32


def instances_a_zone(size: int, zones: int) -> int:
    """Return how many instances each zone contributes to a shard: the shard size divided by the zone count,
    rounded up.
    """
    return -(-size // zones) if zones else size


def is_shared(topology: Topology, rules: RingRules, size: int) -> bool:
    """Return whether a shard of this size covers the whole ring, so that all tenants get the same shard. Ignores
    lookback.
    """
    if size <= 0:
        return True
    if not rules.zone_awareness_enabled:
        return size >= len(topology.ids)
    return instances_a_zone(size, len(topology.zones)) >= max(map(len, topology.zone_members), default=0)


def shard_indexes(
    instances: Sequence[Instance],
    topology: Topology,
    rules: RingRules,
    tenant: str,
    size: int,
    lookback_from_ms: int | None = None,
) -> list[int]:
    """Return the sorted indexes of the instances in a tenant's shard.

    ``instances`` must be in the order of ``topology``. A ``size`` of 0 or less selects the whole ring.

    If ``lookback_from_ms`` is not given, the result is the write shard, which excludes read-only instances, and
    has a substitute for each one that joins or leaves. If it is given, the result is the read shard, which also
    contains every instance that has owned the tenant's data since that time. A read shard may be larger than ``size``,
    and uneven across zones.
    """

    def is_usable(index: int) -> bool:
        instance = instances[index]
        if not instance.read_only:
            return True
        if lookback_from_ms is None:
            return False
        return instance.read_only_updated_ms == 0 or instance.read_only_updated_ms >= lookback_from_ms

    def extends(index: int) -> bool:
        instance = instances[index]
        if lookback_from_ms is None:
            return instance.is_bypassed
        return (
            instance.is_bypassed
            or instance.read_only
            or instance.registered_ms >= lookback_from_ms
            or instance.read_only_updated_ms >= lookback_from_ms
        )

    if size <= 0:
        return [index for index in range(len(instances)) if is_usable(index)]
    if not rules.zone_awareness_enabled:
        chosen = _choose(topology.tokens, topology.owner, range(len(instances)), tenant, "", size, is_usable, extends)
        return sorted(chosen)
    each = instances_a_zone(size, len(topology.zones))
    chosen = []
    for zone, (name, members) in enumerate(zip(topology.zones, topology.zone_members, strict=True)):
        tokens, owner = topology.of_zone(zone)
        chosen += _choose(tokens, owner, members, tenant, name, each, is_usable, extends)
    return sorted(chosen)


def _choose(
    tokens: U32,
    owner: I32,
    members: Sequence[int],
    tenant: str,
    zone: str,
    wanted: int,
    is_usable: Callable[[int], bool],
    extends: Callable[[int], bool],
) -> list[int]:
    """Choose instances from the ``members`` of one zone. ``wanted`` is the number of instances to choose.

    Without zone awareness, the whole ring is treated as one zone.
    """
    if wanted >= len(members):
        return [index for index in members if is_usable(index)]
    # Indexing a memoryview is much faster than indexing a NumPy array.
    positions, owners = tokens.data, owner.data
    chosen: list[int] = []
    for draw in islice(draws(shard_seed(tenant, zone)), wanted):
        start = bisect_right(positions, draw)
        if not _choose_next(owners, start, len(members), chosen, is_usable, extends):
            break  # the zone has no more usable instances
    return chosen


def _choose_next(
    owners: memoryview[int],
    start: int,
    members: int,
    chosen: list[int],
    is_usable: Callable[[int], bool],
    extends: Callable[[int], bool],
) -> bool:
    """Walk the ring from ``start``, and add the first usable instance to ``chosen``.

    If that instance may lack some of the tenant's older data, the following instances are added too, up to and
    including the first instance that has all the data. Returns whether an instance with all the data was found.
    """
    visited: set[int] = set()
    for step in range(len(owners)):
        index = owners[(start + step) % len(owners)]
        if index in visited:
            continue
        visited.add(index)
        if index not in chosen and is_usable(index):
            chosen.append(index)
            if not extends(index):
                return True
        if len(visited) == members:
            break
    return False
