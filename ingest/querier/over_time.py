"""Builds read requests for timelines and heatmaps."""

from typing import Final

from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryRejectedError, Selection
from ingest.query_executor.messages import ReadOp, ReadRequest
from phlareweb.common.time_units import NS_PER_MS

#: Largest timestamp in milliseconds that fits int64 when converted to nanoseconds.
MAX_MS: Final = (2**63 - 1) // NS_PER_MS - 1
#: Step limit for gauges, which have a value in every step even if there are few profiles.
_MAX_STEPS: Final = 100_000


def check_step(step_ms: int) -> None:
    """Raise QueryRejectedError if the step is shorter than one millisecond."""
    if step_ms < 1:
        raise QueryRejectedError(Rejection(Reason.BAD_REQUEST, "The step must be at least one millisecond."))


def over_time(
    sel: Selection, op: ReadOp, bounds: tuple[int, int], step_ms: int, group_by: tuple[str, ...]
) -> ReadRequest:
    """Build the read request for a timeline or heatmap. The request selects every row that contributes to a point.

    Raises QueryRejectedError if a gauge would have too many points.
    """
    start_ms, end_ms = bounds
    is_gauge = sel.is_gauge and op is ReadOp.POINTS
    if is_gauge and end_ms - start_ms > _MAX_STEPS * step_ms:
        message = f"The range has more than {_MAX_STEPS} steps. Choose a longer step."
        raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, message))
    return ReadRequest(
        op,
        "",
        matchers_to_json(sel.conditions),
        max((start_ms - step_ms + 1) * NS_PER_MS, -MAX_MS * NS_PER_MS),
        (end_ms + 1) * NS_PER_MS,
        step_ns=step_ms * NS_PER_MS,
        origin_ns=start_ms * NS_PER_MS,
        labels=list(group_by),
        choice=sel.choice,
    )
