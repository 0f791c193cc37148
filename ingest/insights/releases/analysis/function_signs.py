"""Tests which functions changed significantly, both in their share of the total and relative to their callers.

A function's share of the total depends on the mix of requests. Its share of a caller's total is independent of that
mix, provided that the caller is inside a request handler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.permutation_test import Ratios
from ingest.insights.releases.analysis.shared_tree import SharedTree
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import FUNCTION_INTERVALS, LOAD_ERRORS
from ingest.profiles.stacks.columns import I64


class FunctionTotals(NamedTuple):
    """One side's function totals per time step and per instance. See :mod:`ingest.profiles.function_sums`."""

    steps: F64
    instances: F64


class FunctionSigns(NamedTuple):
    """The functions that changed significantly, each with a sign: 1 if the function grew and -1 if it shrank."""

    overall: dict[str, int]  #: in a ratio that load can change
    inside: dict[str, int]  #: relative to its callers inside handlers


def function_signs(
    tree: SharedTree,
    is_trunk: NDArray[np.bool_],
    sides: Sequence[FunctionTotals],
    columns: Mapping[str, int],
    smallest_change: float,
) -> FunctionSigns:
    """Test each function in ``columns`` for a significant change.

    ``smallest_change`` is a fraction of the total; smaller changes are ignored.
    """
    names = list(columns)
    left, right = (Observed(_shares(side.steps), _shares(side.instances)) for side in sides)
    of_total = significant_signs(left, right, smallest_change, intervals=FUNCTION_INTERVALS, least_errors=LOAD_ERRORS)

    callers = _Callers.of(tree, is_trunk, columns)
    left, right = (Observed(callers.ratios(side.steps), callers.ratios(side.instances)) for side in sides)
    rest = np.maximum(
        left.steps.denominators.sum(axis=0) / sides[0].steps[:, -1].sum(),
        right.steps.denominators.sum(axis=0) / sides[1].steps[:, -1].sum(),
    )
    least = smallest_change / np.maximum(rest, smallest_change**2)
    of_callers = significant_signs(left, right, least, least_errors=np.where(callers.is_inside, 0, LOAD_ERRORS))

    def named(signs: I64) -> dict[str, int]:
        return {names[at]: int(signs[at]) for at in np.flatnonzero(signs).tolist()}

    return FunctionSigns(
        named(of_callers * ~callers.is_inside) | named(of_total), named(of_callers * callers.is_inside)
    )


def _shares(totals: F64) -> Ratios:
    return Ratios(totals[:, :-1], np.broadcast_to(totals[:, -1:], totals[:, :-1].shape))


@dataclass(frozen=True, slots=True)
class _Callers:
    """Measures each function's cost relative to the rest of the work that its callers do.

    If a function has several callers, they are weighted. A caller's weight is the fraction of the caller's time that is
    spent in the function. The ratio then stays the same when load moves from one caller to another.
    """

    functions: I64  #: int64[E], the column of each call edge's function
    callers: I64  #: int64[E], the column of its context
    weights: F64  #: float64[E]
    is_inside: NDArray[np.bool_]  #: per column: the function is mostly called from inside handlers

    @classmethod
    def of(cls, tree: SharedTree, is_trunk: NDArray[np.bool_], columns: Mapping[str, int]) -> _Callers:
        count, cost, contexts = len(columns), tree.totals.sum(axis=0), tree.contexts()
        column = np.array([*(columns.get(name, -1) for name in tree.names), count])[tree.functions]
        nodes = np.flatnonzero(tree.is_outermost & (column >= 0) & (column[contexts] >= 0) & (cost > 0))
        functions, above, own = column[nodes], contexts[nodes], cost[nodes]
        part = own / np.append(tree.of_functions(cost), cost[0])[tree.functions[above]]
        whole = np.bincount(functions, own, count)
        usual_part = np.bincount(functions, own * part, count)[functions] / whole[functions]
        is_inside = np.bincount(functions, own * ~is_trunk[above], count) > whole / 2
        return cls(functions, column[above], part / usual_part, is_inside)

    def ratios(self, totals: F64) -> Ratios:
        own = totals[:, :-1]
        callers = np.array(
            [np.bincount(self.functions, row[self.callers] * self.weights, own.shape[1]) for row in totals]
        )
        return Ratios(own, np.maximum(callers - own, 0.0))
