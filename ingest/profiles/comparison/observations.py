"""Values of functions in each stretch of time and in each instance, as matrices."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from ingest.profiles.comparison.permutation_test import SideObservations
from ingest.profiles.stacks.columns import I64


@dataclass(frozen=True, slots=True)
class FunctionSums:
    """Sums by cell and function, of some of the profiles of a side: columns of equal length.

    Every value is in two cells: that of its step of time, from 0, and that of its instance, below 0.
    """

    names: list[str]
    cell: I64
    function: I64  #: index into ``names``; their number stands for the profiles as a whole
    total: I64  #: with what the function calls; recursion counts once


def by_step(sums: Sequence[FunctionSums], columns: Mapping[str, int]) -> SideObservations:
    """Return an observation for each step that has profiles, by time; ``columns`` are numbers of functions."""
    return _observed(sums, columns, of_instances=False)


def by_instance(sums: Sequence[FunctionSums], columns: Mapping[str, int]) -> SideObservations:
    """Return an observation for each instance that has profiles."""
    return _observed(sums, columns, of_instances=True)


def in_stretches(steps: SideObservations, most: int) -> SideObservations:
    """Join neighbouring steps to at most ``most`` stretches, of as many steps each as can be."""
    if len(steps) <= most:
        return steps
    starts = np.linspace(0, len(steps), most, endpoint=False).astype(np.int64)
    return SideObservations(np.add.reduceat(steps.totals, starts), np.add.reduceat(steps.wholes, starts))


def _observed(sums: Sequence[FunctionSums], columns: Mapping[str, int], of_instances: bool) -> SideObservations:
    chosen = [(one, (one.cell < 0) == of_instances) for one in sums]
    cells = np.unique(np.concatenate([np.zeros(0, np.int64), *(one.cell[mine] for one, mine in chosen)]))
    # The last column is that of the profiles as a whole.
    values = np.zeros((len(cells), len(columns) + 1))
    for one, mine in chosen:
        column = np.array([*(columns[name] for name in one.names), len(columns)], np.int64)
        np.add.at(values, (np.searchsorted(cells, one.cell[mine]), column[one.function[mine]]), one.total[mine])
    return SideObservations(values[:, :-1], values[:, -1])
