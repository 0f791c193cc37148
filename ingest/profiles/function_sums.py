"""Builds matrices of function values per time interval and per instance, for the permutation test."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64

F64 = NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class FunctionSums:
    """Function values for a subset of the profiles on one side of a comparison, stored as columns of equal length.

    Values are summed by function and cell. A cell is either a time step (numbered from 0) or an instance (negative
    numbers). Every value therefore appears twice: once in its time step and once in its instance.
    """

    names: list[str]
    cell: I64
    function: I64  #: index into ``names``; ``len(names)`` denotes the profile total
    total: I64  #: including callees; recursion counts once


def by_step(sums: Sequence[FunctionSums], columns: Mapping[str, int]) -> F64:
    """Return a matrix with one row per non-empty time step, in time order.

    ``columns`` maps function names to column indexes. An additional last column has the total of all profiles in the
    step.
    """
    return _observed(sums, columns, of_instances=False)


def by_instance(sums: Sequence[FunctionSums], columns: Mapping[str, int]) -> F64:
    """Return one row per instance that has profiles, with the columns of :func:`by_step`."""
    return _observed(sums, columns, of_instances=True)


def _observed(sums: Sequence[FunctionSums], columns: Mapping[str, int], of_instances: bool) -> F64:
    chosen = [(part, (part.cell < 0) == of_instances) for part in sums]
    cells = np.unique(np.concatenate([np.zeros(0, np.int64), *(part.cell[mine] for part, mine in chosen)]))
    values = np.zeros((len(cells), len(columns) + 1))
    for part, mine in chosen:
        column = np.array([*(columns[name] for name in part.names), len(columns)], np.int64)
        np.add.at(values, (np.searchsorted(cells, part.cell[mine]), column[part.function[mine]]), part.total[mine])
    return values
