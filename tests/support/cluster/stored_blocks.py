"""Writes blocks directly to a cluster's bucket, as if ingesters had uploaded them, to make queries slow."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
from ulid import ULID

from ingest.profiles.record.record import PushRecord
from ingest.query_executor.messages import BlockRef
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.fs import escape_component
from ingest.storage.head.head import Head
from tests.bench.bench_head_block import cpu_push
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster

PROFILE_TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
HOUR_NS = 3600 * 10**9
_SERVICES, _PROFILES, _NODES = 20, 30, 6000

#: Settings of a multi-tenant cluster that leaves these blocks unchanged.
OF_TENANTS = {**OF_ANY_TIME, "PHLARE_MULTITENANCY_ENABLED": "1", "PHLARE_COMPACTION_ENABLED": "0"}


def put_hours(cluster: Cluster, tenant: str, hours: int) -> list[BlockRef]:
    """Store a block for each of the last ``hours``, with CPU profiles of several services; the catalogue picks them up
    at the next ``catalogue rebuild``.
    """
    folder = cluster.data_dir / "bucket" / escape_component(tenant)
    folder.mkdir(parents=True, exist_ok=True)
    pushes = [cpu_push(0, nodes=_NODES, samples=400, seed=service) for service in range(_SERVICES)]
    now_ns = time.time_ns()
    return [_put(folder, tenant, pushes, now_ns - (hour + 1) * HOUR_NS) for hour in range(hours)]


def _put(folder: Path, tenant: str, pushes: Sequence[PushRecord], start_ns: int) -> BlockRef:
    random = np.random.default_rng(start_ns)
    head = Head(str(ULID()), tenant, "ingester-0", 0)
    for service, push in enumerate(pushes):
        labels = (("__name__", "process_cpu"), ("service_name", f"service-{service}"))
        groups = tuple(
            replace(
                push.groups[0],
                labels=labels,
                profile_id=random.bytes(16),
                time_ns=start_ns + number * HOUR_NS // _PROFILES,
                sample_node=np.sort(random.permutation(_NODES)[:400]).astype(np.uint32),
            )
            for number in range(_PROFILES)
        )
        head.append(replace(push, tenant=tenant, groups=groups))
    write_block(head.snapshot().content(), BlockIdentity(head.part_id, tenant, "ingester-0", 0), folder)
    size_bytes = sum(file.stat().st_size for file in (folder / head.part_id).iterdir())
    return BlockRef(head.part_id, tenant, folder.name, size_bytes)
