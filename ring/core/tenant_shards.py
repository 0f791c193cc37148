"""Computes a tenant's write shard and read shard.

The read shard also includes the instances that received writes before the shard size, the ring's members or its zones
changed.
"""

from collections.abc import Iterable

from ring.core.desc import Instance
from ring.core.hashring import Snapshot


def effective_shard_size(size: int, replication_factor: int) -> int:
    """Return the effective shard size: at least the replication factor, so that the shard can hold every replica."""
    return max(size, replication_factor) if size > 0 else 0


def write_shard(snapshot: Snapshot, tenant: str, size: int) -> Snapshot:
    """Return the sub-ring that receives a tenant's writes. It never contains read-only instances."""
    return snapshot.shuffle_shard(tenant, effective_shard_size(size, snapshot.rules.replication_factor))


def read_shard(snapshot: Snapshot, tenant: str, size: int, since_ms: int) -> Snapshot:
    """Return the sub-ring with every instance that received the tenant's writes since ``since_ms``.

    ``size`` must be the largest shard size since that time; see :func:`ring.core.shard_sizes.covering_size`.
    """
    wanted = effective_shard_size(size, snapshot.rules.replication_factor)
    if wanted and snapshot.rules.zone_awareness_enabled:
        wanted = _for_fewest_zones(snapshot.instances, wanted, since_ms, len(snapshot.topology.zones))
    return snapshot.shuffle_shard(tenant, wanted, since_ms)


def _for_fewest_zones(instances: Iterable[Instance], size: int, since_ms: int, zones: int) -> int:
    """Return a shard size that compensates for zones that were added after ``since_ms``.

    The shard size is divided evenly among zones, so adding a zone reduces the number of instances per zone. With the
    returned size, each zone supplies as many instances as it did before zones were added. A zone counts as old if any
    of its instances has existed since ``since_ms``.
    """
    lasting = {instance.zone for instance in instances if instance.registered_ms < since_ms}
    return -(-size // max(1, len(lasting))) * zones
