"""Asks for what a comparison that knows chance needs: stacks, and what functions had by time and by instance."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec
import numpy as np

from ingest.profiles.comparison.observations import FunctionSums
from ingest.profiles.stacks.columns import I64
from ingest.reading.messages import FunctionSumsReply, ReadReply, ReadRequest, i64_column

#: Steps of a range. Some may be empty, when a release ran for a part of it only.
STEPS: Final = 48
#: Labels that tell one instance of a service from another, as agents and collectors name them.
INSTANCE_LABELS: Final = (
    "container_id", "host", "host_name", "hostname", "instance", "k8s_pod_name", "kubernetes_pod_name", "pid", "pod",
    "process_pid", "service_instance_id",
)  # fmt: skip


def observing(merge: ReadRequest) -> ReadRequest:
    """Return a request that merges by name so that it also asks for observations."""
    step_ns = -(-(merge.end_ns - merge.start_ns) // STEPS)
    return msgspec.structs.replace(
        merge, step_ns=step_ns, origin_ns=merge.start_ns, labels=list(INSTANCE_LABELS), functions=True
    )


def sums_of(replies: Iterable[ReadReply], weight: float) -> list[FunctionSums]:
    """Return the sums by function of all sources; of a gauge in values of the given ``weight``, which is then not 0."""
    return [
        FunctionSums(one.names, i64_column(one.cell), i64_column(one.function), _total(one, weight))
        for reply in replies
        for one in reply.functions
    ]


def _total(sums: FunctionSumsReply, weight: float) -> I64:
    total = i64_column(sums.total)
    return np.rint(total * (sums.weight / weight)).astype(np.int64) if weight else total
