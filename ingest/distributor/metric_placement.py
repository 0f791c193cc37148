"""Placement of metric series on the ring, by a hash of tenant and labels."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
import xxhash

from ingest.distributor.ports import NoReplicaSet, Placement, ReplicaSet
from ingest.metrics.histograms import Histograms
from ingest.profiles.stacks.columns import I64
from ingest.storage.metrics.samples import Samples
from ingest.storage.metrics.union import F64
from ring.core.tokens import token_for


def metric_token(tenant: str, identity: bytes) -> int:
    """Return the ring token of a series."""
    return token_for(tenant, f"{xxhash.xxh64_intdigest(identity):016x}")


def place[V: (F64, Histograms)](
    placement: Placement, tenant: str, samples: Samples[V], tokens: I64
) -> dict[ReplicaSet, Samples[V]] | NoReplicaSet:
    """Group samples by replica set. ``tokens`` has the ring token of each series."""
    sets, kinds = placement.divide(tenant, tokens)
    numbers: dict[ReplicaSet, int] = {}
    number_of_kind = []
    for target in sets:
        if isinstance(target, NoReplicaSet):
            return target
        # Replica sets are in ring order, which differs between keys.
        ordered = replace(target, instances=_sorted(target.instances), absent=_sorted(target.absent))
        number_of_kind.append(numbers.setdefault(ordered, len(numbers)))
    if len(numbers) == 1:
        return dict.fromkeys(numbers, samples)
    mine = np.array(number_of_kind, np.int64)[kinds]
    return {target: samples.of(np.flatnonzero(mine == number)) for target, number in numbers.items()}


def _sorted(names: Sequence[str]) -> tuple[str, ...]:
    return tuple(sorted(names))
