"""Fetches the observations for a significance test: function totals by time step and by instance."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import msgspec
import numpy as np

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.stacks.columns import I64
from ingest.query_executor.messages import FunctionSumsReply, PointsReply, ReadReply, ReadRequest, i64_column
from phlareweb.common.time_units import MS_PER_MINUTE, NS_PER_MS

#: Number of steps per side.
STEPS: Final = 48
#: Steps are not refined below this length, because profiles that are close in time say little more than one does.
_MIN_REFINED_MS: Final = MS_PER_MINUTE
#: Labels that agents and collectors use to identify an instance of a service.
INSTANCE_LABELS: Final = (
    "container_id", "host", "host_name", "hostname", "instance", "k8s_pod_name", "kubernetes_pod_name", "pid", "pod",
    "process_pid", "service_instance_id",
)  # fmt: skip
PROCESS_LABELS: Final = (*INSTANCE_LABELS, "process")


class Activity(NamedTuple):
    """Describes how much of a selection's time range is covered by profiles."""

    step_ms: int  #: the step for observations
    process_ms: int  #: the time for which each process has profiles, summed over the processes


def first_step_ms(start_ms: int, end_ms: int) -> int:
    """Return the step length that divides a time range into ``STEPS`` steps. Both ends of the range are inclusive."""
    return -(-(end_ms + 1 - start_ms) // STEPS)


def refined_step_ms(step_ms: int, filled: int) -> int:
    """Return a shorter step length if too few steps have data. ``filled`` is the number of steps with data.

    This happens, for example, with a recent release or a job that runs once an hour.
    """
    return min(step_ms, max(_MIN_REFINED_MS, step_ms * filled // STEPS)) if filled else step_ms


def activity_of(points: Sequence[PointsReply], step_ms: int) -> Activity:
    """Return the :class:`Activity` of a selection.

    ``points`` is a timeline of the selection's profiles, grouped by ``PROCESS_LABELS``, with steps of ``step_ms``.
    """
    steps: dict[tuple[tuple[str, str], ...], set[int]] = defaultdict(set)
    for group in points:
        steps[tuple(group.labels)].update(i64_column(group.step).tolist())
    filled = len(set[int]().union(*steps.values()))
    return Activity(refined_step_ms(step_ms, filled), step_ms * sum(map(len, steps.values())))


def observing(merge: ReadRequest, step_ms: int) -> ReadRequest:
    """Extend a request for a merged profile, so that it also returns the observations for the significance test."""
    return msgspec.structs.replace(
        merge, step_ns=step_ms * NS_PER_MS, origin_ns=merge.start_ns, labels=list(INSTANCE_LABELS), functions=True
    )


def sums_of(replies: Iterable[ReadReply], weight: float) -> list[FunctionSums]:
    """Return the per-function sums from all replies.

    For a gauge, ``weight`` is non-zero and each sum is multiplied by its own weight divided by ``weight``.
    """
    return [
        FunctionSums(sums.names, i64_column(sums.cell), i64_column(sums.function), _total(sums, weight))
        for reply in replies
        for sums in reply.functions
    ]


def _total(sums: FunctionSumsReply, weight: float) -> I64:
    total = i64_column(sums.total)
    return np.rint(total * (sums.weight / weight)).astype(np.int64) if weight else total
