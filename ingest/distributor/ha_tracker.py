"""Deduplication of Prometheus HA pairs.

The servers of an HA cluster scrape the same targets. One server per cluster is elected, and only its samples are
stored. Each server identifies itself by the labels ``cluster`` and ``__replica__`` on every series.
"""

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple, Protocol

from ingest.storage.metrics.samples import identity_of, labels_of

CLUSTER: Final = "cluster"
REPLICA: Final = "__replica__"
#: Another replica is elected after this long without samples.
FAILOVER_SECONDS: Final = 30.0


class Replica(NamedTuple):
    """One Prometheus server in a high-availability cluster."""

    cluster: str
    name: str


class HATracker(Protocol):
    """Tracks the elected replica of each cluster."""

    def elect(self, tenant: str, replicas: Sequence[Replica]) -> Collection[Replica]:
        """Return the elected replicas among ``replicas``. If the election store is unavailable, return all of
        ``replicas``.
        """
        ...


def without_replica(identity: bytes) -> tuple[bytes, Replica | None]:
    """Remove the replica label from a series.

    Returns the new series identity, and the replica that the label named.
    """
    labels = labels_of(identity)
    given = dict(labels)
    if CLUSTER not in given or REPLICA not in given:
        return identity, None
    shared = identity_of(tuple([pair for pair in labels if pair[0] != REPLICA]))
    return shared, Replica(given[CLUSTER], given[REPLICA])
