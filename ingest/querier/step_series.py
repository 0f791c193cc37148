"""Merges the replies to a time-weighted timeline request into one NumPy series per label group.

Each series is computed from its own group alone. Unlike the lines of a timeline, the series therefore do not add up to
a total.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.coverage import Coverage
from ingest.profiles.stacks.columns import I64, Labels
from ingest.profiles.step_series import StepSeries
from ingest.query_executor.messages import IntegralReply, PointsReply, ReadReply, f64_column, i64_column
from phlareweb.common.time_units import NS_PER_MS


def sum_series(replies: Sequence[ReadReply], start_ms: int, step_ms: int) -> Iterator[StepSeries]:
    """Yield the sum per step for each label group. Each profile's value is spread over the profile's duration."""
    for labels, integrals in _by_group(integral for reply in replies for integral in reply.integrals).items():
        steps = np.unique(np.concatenate([i64_column(integral.step) for integral in integrals]))
        if len(steps):
            yield StepSeries(labels, start_ms + steps * step_ms, _integral(integrals, steps))


def gauge_series(replies: Sequence[ReadReply], start_ms: int, step_ms: int) -> Iterator[StepSeries]:
    """Yield each label group's gauge values, for the steps in which the group has a profile.

    A step with one profile gets exactly that profile's value. A step with several profiles gets the average over the
    time that the group's own profiles cover. A process that starts or ends within a step therefore does not appear to
    use less in that step.
    """
    integrals = _by_group(integral for reply in replies for integral in reply.integrals)
    for labels, points in _by_group(group for reply in replies for group in reply.points).items():
        steps, index = np.unique(np.concatenate([i64_column(group.step) for group in points]), return_inverse=True)
        values = np.bincount(index, np.concatenate([i64_column(group.total) for group in points])).astype(np.float64)
        has_several = np.bincount(index, np.concatenate([i64_column(group.count) for group in points])) > 1
        times_ms = start_ms + steps * step_ms
        if has_several.any():
            coverage = Coverage.union(Coverage.from_bytes(integral.coverage) for integral in integrals[labels])
            ends_ns = (times_ms + 1) * NS_PER_MS
            covered_ns = np.maximum(coverage.lengths_ns(ends_ns - step_ms * NS_PER_MS, ends_ns), 1)
            values = np.where(has_several, _integral(integrals[labels], steps) / covered_ns, values)
        if len(steps):
            yield StepSeries(labels, times_ms, values)


def _by_group[Reply: (IntegralReply, PointsReply)](replies: Iterable[Reply]) -> dict[Labels, list[Reply]]:
    groups: dict[Labels, list[Reply]] = defaultdict(list)
    for group in replies:
        groups[tuple(sorted((name, value) for name, value in group.labels if value))].append(group)
    return groups


def _integral(integrals: Iterable[IntegralReply], steps: I64) -> NDArray[np.float64]:
    """Return the sum of the integrals for each step in ``steps``, which must be in ascending order."""
    total = np.zeros(len(steps))
    for integral in integrals:
        own = i64_column(integral.step)
        at = np.minimum(np.searchsorted(steps, own), len(steps) - 1)
        is_wanted = steps[at] == own
        total[at[is_wanted]] += f64_column(integral.value)[is_wanted]
    return total
