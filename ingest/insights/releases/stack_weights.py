"""Estimates the CPU time that one sampled stack stands for, which determines the noise in a function's share.

The profiler thins the stacks of busy, steady handlers, so one side mixes light and heavy stacks. The heavy ones cause
nearly all the noise. The weight that counts is therefore Kish's, sum(w^2) / sum(w), and not the mean.

Single weights are not stored. They are taken to be equal within a *cell*, which gives a lower bound. Of two divisions
into cells, the one with the higher bound is used.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.calls.steps import PROFILE_MS, step_length_ms
from ingest.insights.releases.analysis.thresholds import INTERVALS
from ingest.profiles.calls import HANDLER_LABELS
from ingest.profiles.stacks.columns import I64, Labels
from ingest.querier.estimates import with_surplus
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.query_log import QueryLog
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import Selection


class StackWeights:
    """The weights of the stacks in a selection of CPU time."""

    def __init__(self, querier: Querier, log: QueryLog, sel: Selection) -> None:
        """Read the cells. Raises QueryRejectedError and UnavailableError."""
        assert sel.profile_type is not None
        samples = replace(sel, profile_type=replace(sel.profile_type, sample_type="samples", sample_unit="count"))
        # The rate depends on the age of an instance, and on that of a call, whose late part often runs other code.
        by_time = step_length_ms(sel, INTERVALS, PROFILE_MS), (*HANDLER_LABELS, *INSTANCE_LABELS), False
        by_function = sel.end_ms - sel.start_ms + 1, HANDLER_LABELS, True
        self._divisions = [
            _sums(log.value(querier.totals(times, *cells)), log.value(querier.totals(samples, *cells)))
            for times, cells in ((sel, by_time), (with_surplus(sel), by_function))
        ]

    def effective_ns(self, is_chosen: Callable[[Labels], bool]) -> float:
        """Return the weight in the handlers whose labels are chosen, or 0 if their stacks were not counted."""
        sums = (table @ np.fromiter(map(is_chosen, groups), np.bool_) for groups, table in self._divisions)
        return max((float(squares / total_ns) for squares, total_ns in sums if total_ns), default=0.0)


def _sums(cpu: Totals, counts: Totals) -> tuple[Sequence[Labels], F64]:
    """Return the groups, and their sum(w^2) and sum(w) as float64[2, groups]. Cells without a stack are left out."""
    shape = len(cpu.groups) + 1, len(cpu.leaves) + 1, max(table.step.max(initial=0) for table in (cpu, counts)) + 1
    group, leaf = _indices(counts.groups, cpu.groups)[counts.group], _indices(counts.leaves, cpu.leaves)[counts.leaf]
    _, in_cpu, in_counts = np.intersect1d(
        np.ravel_multi_index((cpu.group, cpu.leaf, cpu.step), shape),
        np.ravel_multi_index((group, leaf, counts.step), shape),
        return_indices=True,
    )
    stacks = counts.total[in_counts]
    cpu_ns = np.where(stacks > 0, cpu.total[in_cpu], 0.0)
    columns = cpu_ns**2 / np.maximum(stacks, 1), cpu_ns
    return cpu.groups, np.array([np.bincount(cpu.group[in_cpu], column, len(cpu.groups)) for column in columns])


def _indices(keys: Sequence[Hashable], known: Sequence[Hashable]) -> I64:
    """Return the index of each key in ``known``, or the length of ``known`` if it is missing."""
    index_of = {key: index for index, key in enumerate(known)}
    return np.array([index_of.get(key, len(known)) for key in keys], np.int64)
