"""Judges the requests of an application whose framework supplies no routes.

All its endpoints are one handler, whose mean cost follows the traffic. A change therefore counts only if one kind of
request would have to be ten times as frequent to explain it.
"""

from collections.abc import Container
from dataclasses import replace
from typing import Final

from ingest.insights.releases.analysis.attribution import StackSource
from ingest.insights.releases.analysis.call_changes import CallComparison, HandlerChange, UncomparedHandler
from ingest.insights.releases.analysis.code_lines import grown_line, path_values, without_imports
from ingest.insights.releases.analysis.growth import GrowthPath
from ingest.insights.releases.analysis.thresholds import MAX_TRAFFIC_SHIFT
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure, MeasureKind

_REASON: Final = "the cost changed, but without routes another mix of requests looks the same"
_PROBLEM: Final = "The requests have no routes."


def without_mix_changes(comparison: CallComparison, mixtures: Container[Handler], read: StackSource) -> CallComparison:
    """List the ``mixtures`` as not compared if traffic can explain their change. Failures always count."""
    kept: list[HandlerChange] = []
    skipped: list[UncomparedHandler] = []
    for change in comparison.changes or ():
        if change.handler not in mixtures or _is_beyond_traffic(change, read):
            kept.append(change)
        elif Measure.FAILURES in change.sizes:
            kept.append(replace(change, sizes={Measure.FAILURES: change.sizes[Measure.FAILURES]}, causes={}))
        else:
            skipped.append(UncomparedHandler(change.handler, _REASON))
    if not kept and not skipped:
        return comparison
    not_compared = (*skipped, *comparison.not_compared)
    return replace(comparison, changes=tuple(kept) or None, not_compared=not_compared, problem="" if kept else _PROBLEM)


def _is_beyond_traffic(change: HandlerChange, read: StackSource) -> bool:
    for measure, sign in change.signs.items():
        if measure is Measure.FAILURES:
            continue
        if MEASURE_TABLE[measure].kind is MeasureKind.DELAY:  # all kinds of request wait in the same queue
            return True
        cheap, dear = (change.left, change.right)[::sign]
        # A duration that 5 % of the calls reached is now reached by 50 %.
        if cheap.p95_ns and dear.median_ns and dear.median_ns > cheap.p95_ns:
            return True
        smaller, larger = read(change.handler, measure)[::sign]
        if grown_line(without_imports(path_values(smaller)), without_imports(path_values(larger)), MAX_TRAFFIC_SHIFT):
            return True
        functions = GrowthPath.between([smaller], [larger]).functions
        if any(function.after > MAX_TRAFFIC_SHIFT * function.before > 0 for function in functions):
            return True
    return False
