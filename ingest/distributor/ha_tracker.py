"""Deduplication of Prometheus HA pairs: of the servers that scrape the same targets, one is elected per cluster.

Each server identifies itself by the labels ``cluster`` and ``__replica__`` on every series.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple, Protocol

from ingest.storage.metrics.samples import identity_of, labels_of

CLUSTER: Final = "cluster"
REPLICA: Final = "__replica__"
#: Another replica is elected after this long without samples.
FAILOVER_SECONDS: Final = 30.0


class Replica(NamedTuple):
    """One of the servers of a cluster."""

    cluster: str
    name: str


class HATracker(Protocol):
    """Tracks the elected replica of each cluster."""

    def elect(self, tenant: str, replicas: Sequence[Replica]) -> Collection[Replica]:
        """Return those of ``replicas`` that are elected, or all of them if the store is unavailable."""
        ...


def without_replica(identity: bytes) -> tuple[bytes, Replica | None]:
    """Return the identity of a series without its replica, and that replica."""
    labels = labels_of(identity)
    given = dict(labels)
    if CLUSTER not in given or REPLICA not in given:
        return identity, None
    shared = identity_of(tuple([pair for pair in labels if pair[0] != REPLICA]))
    return shared, Replica(given[CLUSTER], given[REPLICA])
