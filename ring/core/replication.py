"""Quorum arithmetic: turns the instances found for a key into a replica set, and computes how many replicas
may fail.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from ring.core.desc import Instance
from ring.core.states import InstanceState


class Replication(NamedTuple):
    """The settings with which a distributor has placed a write."""

    factor: int
    is_zone_aware: bool

    def is_weaker_than(self, expected: Replication) -> bool:
        """Return whether a read quorum for ``expected`` can miss all replicas that acknowledged such a write."""
        may_share_zone = expected.is_zone_aware and not self.is_zone_aware
        failure_domains = 1 if may_share_zone else min_success(self.factor)
        return failure_domains <= expected.factor // 2

    @property
    def batch_suffix(self) -> str:
        """The end of a batch id, such as ``~3z``."""
        return f"~{self.factor}{'z' if self.is_zone_aware else ''}"

    @classmethod
    def of_batch(cls, batch_id: str) -> Replication | None:
        """Parse :attr:`batch_suffix`. Return None for a batch id without one."""
        suffix = batch_id.partition("~")[2]
        factor = suffix.removesuffix("z")
        return cls(int(factor), factor != suffix) if factor.isdecimal() else None


UNREPLICATED = Replication(1, False)


@dataclass(frozen=True, slots=True)
class RingRules:
    """Placement and health settings, on which all readers of a ring must agree."""

    replication_factor: int = 3
    zone_awareness_enabled: bool = False
    heartbeat_timeout_ms: int = 60_000

    @property
    def replication(self) -> Replication:
        return Replication(self.replication_factor, self.zone_awareness_enabled)

    def failure_domains(self, zones: Mapping[str, str]) -> dict[str, str]:
        """Return ``zones`` (by instance id) for :func:`nothing_is_lost`. An instance without a zone is its own."""
        return {name: zone or name for name, zone in zones.items()} if self.zone_awareness_enabled else {}


class RejectionKind(StrEnum):
    """Why there is no usable replica set."""

    EMPTY_RING = "empty ring"
    TOO_FEW_HEALTHY = "too few healthy instances"


@dataclass(frozen=True, slots=True)
class RingRejection:
    """Result of a lookup that found no usable replica set; ``message`` explains why."""

    kind: RejectionKind
    message: str
    unhealthy: tuple[str, ...] = ()  #: ids of the unhealthy replicas


@dataclass(frozen=True, slots=True)
class ReplicaSet:
    """Ingesters for one key, and how many of them may fail."""

    instances: tuple[Instance, ...]
    max_errors: int
    absent: tuple[Instance, ...] = ()  #: ACTIVE replicas without a recent heartbeat, which are expected to return

    @property
    def min_success(self) -> int:
        """Number of acks needed for a quorum."""
        return len(self.instances) - self.max_errors

    @property
    def ids(self) -> tuple[str, ...]:
        """Ids of the instances, in the order in which they were found on the ring."""
        return tuple(instance.id for instance in self.instances)


EMPTY_RING = RingRejection(RejectionKind.EMPTY_RING, "The ring is empty: no instance owns a token.")


def min_success(replication_factor: int) -> int:
    """Return the number of acks that a push needs, however many instances the ring has.

    Substitutes do not raise it. A query reads all instances of a tenant except ``replication_factor // 2``, not only
    the replicas of a key, so it finds a push on whichever instances have acknowledged it.
    """
    return replication_factor // 2 + 1


def quorum_set(
    walked: Sequence[Instance], healthy: Sequence[bool], replication_factor: int, zone_aware: bool
) -> ReplicaSet | RingRejection:
    """Return the replica set of the healthy instances in ``walked``, or a rejection if there are too few for a quorum.

    ``walked`` contains the instances that were found by walking the ring from the key. An instance that is not ACTIVE
    is left out of the replica set, because the walk has already added a substitute for it. An ACTIVE instance without a
    recent heartbeat gets no substitute, and still owns the key.
    """
    needed = min_success(replication_factor)
    if all(healthy) and len(walked) == len(healthy) >= needed:  # fast path; a third of the cost of a lookup
        return ReplicaSet(tuple(walked), len(walked) - needed)
    alive = tuple(instance for instance, is_healthy in zip(walked, healthy, strict=True) if is_healthy)
    if len(alive) >= needed:
        absent = tuple(
            instance
            for instance, is_healthy in zip(walked, healthy, strict=True)
            if not is_healthy and instance.state is InstanceState.ACTIVE
        )
        return ReplicaSet(alive, len(alive) - needed, absent)
    unhealthy = tuple(instance.id for instance, is_healthy in zip(walked, healthy, strict=True) if not is_healthy)
    where = " in different zones" if zone_aware else ""
    named = f"; unhealthy: {', '.join(unhealthy)}" if unhealthy else ""
    message = f"At least {needed} healthy instances{where} are needed, only {len(alive)} found{named}."
    return RingRejection(RejectionKind.TOO_FEW_HEALTHY, message, unhealthy)


def nothing_is_lost(missing: Collection[str], zones: Mapping[str, str], replication_factor: int) -> bool:
    """Return whether every acknowledged write is on at least one instance that is not ``missing``.

    With the replication factor ``rf``, a write is acknowledged by ``rf // 2 + 1`` replicas, so up to ``rf // 2``
    instances may be missing. If ``zones`` (instance id -> zone) is given, all missing instances of a zone count as one
    failure, because a zone has at most one replica of a key.
    """
    tolerated = replication_factor // 2
    if zones:
        missing_zones = {zones.get(instance, instance) for instance in missing}
        return len(missing_zones) <= min(tolerated, len(set(zones.values())) // 2)
    return len(set(missing)) <= tolerated
