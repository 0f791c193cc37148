"""Explains how a tenant's write shard was chosen, for pages and commands."""

from dataclasses import dataclass

from ring.core.findings import are, count
from ring.core.hashring import Snapshot
from ring.core.shuffle import instances_a_zone
from ring.core.tenant_shards import effective_shard_size, write_shard


@dataclass(frozen=True, slots=True)
class ShardReport:
    """A tenant's current write shard."""

    tenant: str
    configured_size: int  #: as set for the tenant; 0 = the whole ring
    size: int  #: effective size: at least the replication factor; 0 = the whole ring
    members: tuple[str, ...]  #: ids, ascending
    read_only: tuple[str, ...]  #: ids of read-only instances, which are in no write shard
    reasons: tuple[str, ...]  #: messages that explain the choice


def shard_report(snapshot: Snapshot, tenant: str, configured_size: int) -> ShardReport:
    """Return a report on the write shard of ``tenant``.

    The shard is computed in the same way as in the distributors.
    """
    size = effective_shard_size(configured_size, snapshot.rules.replication_factor)
    members = tuple([instance.id for instance in write_shard(snapshot, tenant, configured_size).instances])
    read_only = tuple([instance.id for instance in snapshot.instances if instance.read_only])
    reasons = _reasons(snapshot, configured_size, size, len(members)) if len(snapshot) else ["The ring is empty."]
    if read_only:
        verb = "is read-only and takes" if len(read_only) == 1 else "are read-only and take"
        reasons.append(f"{', '.join(read_only)} {verb} no pushes.")
    return ShardReport(tenant, max(0, configured_size), size, members, read_only, tuple(reasons))


def _reasons(snapshot: Snapshot, configured_size: int, size: int, members: int) -> list[str]:
    if size <= 0:
        return ["The shard size is 0: the series are spread over the whole ring."]
    reasons = []
    if configured_size < size:
        reasons.append(
            f"The shard size {configured_size} is raised to {size}, because a shard needs one instance for each "
            "replica."
        )
    zones = len(snapshot.topology.zones)
    if snapshot.rules.zone_awareness_enabled:
        each = instances_a_zone(size, zones)
        reasons.append(f"A shard of {size} takes {count(each, 'instance')} from each of {count(zones, 'zone')}.")
    if members >= len(snapshot):
        reasons.append(f"There {are(len(snapshot), 'instance')}, so the shard is the whole ring.")
    else:
        reasons.append(
            f"{count(members, 'instance')} of {len(snapshot)} {'is' if members == 1 else 'are'} selected by "
            "hashing the tenant's id. Every process selects the same instances until the ring changes."
        )
    return reasons
