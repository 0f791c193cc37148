"""Makes sure that a comparison mentions every large increase, whichever step has decided that it does not count."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ingest.insights.calls.kinds import CallKind
from ingest.insights.releases.analysis.call_changes import CallComparison, DiscountedChange
from ingest.insights.releases.analysis.call_side import CallSide
from ingest.insights.releases.analysis.thresholds import CLEAR_FACTOR, MIN_CALLS, MIN_DELAY_NS, MIN_DURATION_NS
from ingest.profiles.calls import WHOLE_SERVICE, Handler
from phlareweb.common.calls.measures import Measure

#: The times that are judged, and the least increase that is large. A handler is mentioned with the first that has one.
_OF_CALLS: Final = {Measure.DURATION: MIN_DURATION_NS, Measure.CPU: MIN_DURATION_NS, Measure.QUEUE_TIME: MIN_DELAY_NS}
_LEAST_NS: Final = {
    CallKind.ORDINARY: _OF_CALLS,
    CallKind.RUN: _OF_CALLS,
    CallKind.HEALTH_CHECK: {Measure.CPU: MIN_DURATION_NS},
    CallKind.STREAM: {Measure.FIRST_BYTE_TIME: MIN_DELAY_NS},
}


def with_discounted(
    comparison: CallComparison,
    handlers: Sequence[Handler],
    sides: Sequence[CallSide],
    kinds: Mapping[Handler, CallKind],
) -> CallComparison:
    """Complete ``discounted`` with the large increases that are not reported, and sort it by their factors."""
    worse = {change.handler for change in comparison.changes or () if change.is_worse}
    if WHOLE_SERVICE in worse:
        return replace(comparison, discounted=())
    reasons = dict(comparison.not_compared)
    increases = {
        increase.handler: increase._replace(reason=reasons.get(increase.handler, increase.reason))
        for increase in _large_increases(handlers, sides, kinds)
    }
    increases |= {increase.handler: increase for increase in comparison.discounted}
    unreported = [increase for increase in increases.values() if increase.handler not in worse]
    return replace(
        comparison, discounted=tuple(sorted(unreported, key=lambda increase: increase.left_ns / increase.right_ns))
    )


def _large_increases(
    handlers: Sequence[Handler], sides: Sequence[CallSide], kinds: Mapping[Handler, CallKind]
) -> Iterator[DiscountedChange]:
    left, right = (side.without_warm_up() for side in sides)
    means = {measure: np.stack((left.mean(measure), right.mean(measure)), axis=1) for measure in Measure}
    for at in np.flatnonzero(np.minimum(left.calls, right.calls) >= MIN_CALLS).tolist():
        for measure, least_ns in _LEAST_NS[kinds.get(handlers[at], CallKind.ORDINARY)].items():
            before, after = means[measure][at].tolist()
            if before > 0 and after >= max(CLEAR_FACTOR * before, before + least_ns):
                yield DiscountedChange(handlers[at], measure, before, after)
                break
