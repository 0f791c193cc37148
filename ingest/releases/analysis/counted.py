"""Combines the comparison of functions with the comparison of costs per call.

Where the two comparisons disagree, exact call counts take precedence over the load that was estimated from stacks.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from ingest.profiles.stacks.columns import I64
from ingest.releases.analysis.comparison import ChangeKind, Comparison, ComparisonVerdict, FunctionChange, verdict_of
from ingest.releases.analysis.per_call import HandlerChange
from ingest.releases.analysis.permutation_test import F64


class HandlerShares(NamedTuple):
    """Each request handler's share of the CPU time, on the left and on the right side of a comparison."""

    left: F64
    right: F64

    def possible(self, left_share: float) -> tuple[float, float]:
        """Return the lowest and highest share that an unchanged function can have on the right side.

        ``left_share`` is its share on the left side. The result is a range because the handlers' shares have changed by
        different factors, and it is unknown which handlers call the function.
        """
        order = np.argsort(np.arctan2(self.right, self.left))

        def filled(handlers: I64) -> float:
            left, right = ([0.0, *np.cumsum(side[handlers]), 1.0] for side in self)
            return float(np.interp(left_share, left, right))

        return filled(order), filled(order[::-1])


def with_handlers(
    found: Comparison, handlers: Sequence[HandlerChange], shares: HandlerShares | None, smallest_change: float
) -> Comparison:
    """Add the changes per call to a comparison.

    ``shares`` is None if calls are counted only for the whole service, not per handler.
    """
    if shares is None and found.verdict is ComparisonVerdict.LOAD:
        return replace(found, why_not_per_call="Calls are not counted per route, and the mix of routes has changed.")
    signs = {sign for one in handlers for sign in (one.cpu_sign, one.query_sign) if sign}

    def checked(one: FunctionChange) -> FunctionChange:
        if not one.is_certain or np.sign(one.code_points) in signs:
            return one
        if shares is not None and not one.is_inside:
            lowest, highest = shares.possible(one.left_share)
            if lowest - smallest_change < one.right_share < highest + smallest_change:
                return replace(one, is_cause=False, within=None, load_points=one.points)
        # If most of a handler gets slower, its stacks look like more load and a faster remainder, and vice versa.
        is_contradicted = signs and one.change in (ChangeKind.GREW, ChangeKind.SHRANK)
        return replace(one, is_cause=False, within=None) if is_contradicted else one

    findings = sorted(map(checked, found.findings), key=lambda one: not one.is_cause)
    signs |= {int(np.sign(one.code_points)) for one in findings if one.is_cause}
    verdict = verdict_of(1 in signs, -1 in signs) if signs or found.moved else ComparisonVerdict.EQUAL
    return replace(found, verdict=verdict, findings=tuple(findings), handlers=tuple(handlers))
