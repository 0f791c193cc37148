"""Fits a timeline's default step to the interval at which profiles arrive.

Steps of 15 seconds contain alternately one and two profiles of 10 seconds, so constant load looks like a sawtooth.
Spreading each profile over its duration would hide that too, but a bar would then differ from its flame graph.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np

from ingest.profiles.stacks.columns import I64, Labels
from ingest.querier.service import Querier
from ingest.querier.types import Selection, TimeSeries
from ingest.query_executor.messages import PointsReply, i64_column

#: The only default step that is not a multiple of both usual upload intervals, and the steps that may replace it.
_SHORTEST_MS, _ALTERNATIVES_MS = 15_000, (20_000, 30_000)
#: Divides all of those steps.
_FINE_MS: Final = 5_000
_MIN_POINTS: Final = 6
#: A line is even if adjacent points differ by less than this fraction on average. The sawtooth has two thirds.
_EVEN: Final = 0.15


def fitted_step_ms(
    querier: Querier, sel: Selection, group_by: tuple[str, ...], step_ms: int, lines: Sequence[TimeSeries]
) -> int:
    """Return a step that has the same number of profiles throughout, or else ``step_ms``, which produced ``lines``."""
    if step_ms != _SHORTEST_MS or sel.is_gauge:
        return step_ms
    if _is_even(line.values for line in lines if len(line.values) >= _MIN_POINTS):
        return step_ms
    replies: dict[Labels, list[PointsReply]] = defaultdict(list)
    for reply in querier.profile_counts(sel, _FINE_MS, group_by).value:
        replies[tuple(reply.labels)].append(reply)
    for candidate_ms in (step_ms, *_ALTERNATIVES_MS):
        if _is_even(_counts(some, candidate_ms).tolist() for some in replies.values()):
            return candidate_ms
    return step_ms


def _counts(replies: Sequence[PointsReply], step_ms: int) -> I64:
    """Return the number of profiles in each step that has any."""
    fine = np.concatenate([i64_column(reply.step) for reply in replies])
    profiles = np.concatenate([i64_column(reply.count) for reply in replies])
    counts = np.bincount(-(-fine * _FINE_MS // step_ms), profiles)
    return counts[counts > 0].astype(np.int64)


def _is_even(lines: Iterable[Sequence[float]]) -> bool:
    """Return whether adjacent points are similar. A line's first and last points are ignored, being incomplete."""
    inner = [np.asarray(line[1:-1], np.float64) for line in lines]
    return bool(
        sum(np.abs(np.diff(counts)).sum() for counts in inner) <= _EVEN * sum(counts[1:].sum() for counts in inner)
    )
