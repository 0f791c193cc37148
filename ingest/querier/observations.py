"""Fetches the observations for a significance test: function totals by time step and by instance."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec
import numpy as np

from ingest.profiles.comparison.observations import FunctionSums
from ingest.profiles.stacks.columns import I64
from ingest.reading.messages import FunctionSumsReply, ReadReply, ReadRequest, i64_column

#: Number of steps per range. Some may be empty if a release ran for only part of the range.
STEPS: Final = 48
#: Labels that agents and collectors use to identify an instance of a service.
INSTANCE_LABELS: Final = (
    "container_id", "host", "host_name", "hostname", "instance", "k8s_pod_name", "kubernetes_pod_name", "pid", "pod",
    "process_pid", "service_instance_id",
)  # fmt: skip


def observing(merge: ReadRequest) -> ReadRequest:
    """Extend a merge-by-name request so that it also returns observations."""
    step_ns = -(-(merge.end_ns - merge.start_ns) // STEPS)
    return msgspec.structs.replace(
        merge, step_ns=step_ns, origin_ns=merge.start_ns, labels=list(INSTANCE_LABELS), functions=True
    )


def sums_of(replies: Iterable[ReadReply], weight: float) -> list[FunctionSums]:
    """Return the per-function sums from all replies.

    For a gauge, ``weight`` is non-zero and the sums are rescaled to that weight.
    """
    return [
        FunctionSums(one.names, i64_column(one.cell), i64_column(one.function), _total(one, weight))
        for reply in replies
        for one in reply.functions
    ]


def _total(sums: FunctionSumsReply, weight: float) -> I64:
    total = i64_column(sums.total)
    return np.rint(total * (sums.weight / weight)).astype(np.int64) if weight else total
