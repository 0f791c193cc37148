"""Finds the functions that changed within the work outside calls.

Call counts say nothing about that work, so they cannot overrule the comparison of its functions. It is judged as in a
service without calls, and a health probe therefore hides no change.
"""

from collections.abc import Mapping
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.insights.releases.analysis.comparison import Comparison, FunctionChange
from ingest.insights.releases.analysis.thresholds import MAJORITY, MIN_COMMON_CHANGE, MIN_REMAINING_IN_HANDLERS


class OutsideCpu(NamedTuple):
    """The work outside calls. Arrays are float64[2], for the left and the right side."""

    share: F64  #: of the service's CPU time
    function_shares: Mapping[str, F64]  #: likewise, of each function's samples outside calls
    cpu_factor: float  #: by which the whole service's CPU time per second changed
    #: The factor by which the rate of calls changed. None if they are only health checks or take next to no CPU time.
    traffic_factor: float | None


def with_outside_changes(comparison: Comparison, outside: OutsideCpu) -> Comparison:
    """Set ``is_outside_calls`` for the significant changes that the calls cannot account for."""
    renamed = set(chain.from_iterable(comparison.moved))

    def is_own_change(finding: FunctionChange) -> bool:
        if not (finding.is_certain and _has_changed_outside(finding, outside)):
            return False
        if outside.traffic_factor is None:
            return True
        # Much of this work is then the server's own, such as parsing requests, and is excused as a handler's would be.
        has_moved = finding.is_relocated or finding.function in renamed
        return not (has_moved or _follows_traffic(finding, outside.cpu_factor, outside.traffic_factor))

    findings = (replace(finding, is_outside_calls=is_own_change(finding)) for finding in comparison.findings)
    return replace(comparison, findings=tuple(findings))


def _has_changed_outside(finding: FunctionChange, outside: OutsideCpu) -> bool:
    """Return whether a function mostly runs outside calls, and more or fewer calls did not just shift its share."""
    shares = outside.function_shares.get(finding.function)
    if shares is None or shares.sum() <= MAJORITY * (finding.left_share + finding.right_share):
        return False
    before, after = np.divide(shares, outside.share, out=np.zeros(2), where=outside.share > 0)
    points = 100 * (after - before) * outside.share.max()
    return bool(np.sign(finding.points) * points >= MIN_REMAINING_IN_HANDLERS * abs(finding.points))


def _follows_traffic(finding: FunctionChange, cpu_factor: float, traffic_factor: float) -> bool:
    """Return whether a function's CPU time per second stayed the same, changed with the calls, or is in between."""
    least, most = sorted((1.0, traffic_factor))
    tolerance = 1 + MIN_COMMON_CHANGE
    before, after = finding.left_share, finding.right_share * cpu_factor
    return before * least / tolerance <= after <= before * most * tolerance
