"""Distinguishes a destination that got slower from code that calls it more often."""

from collections import defaultdict
from collections.abc import Sequence

from ingest.insights.releases.analysis.call_changes import Cause
from ingest.insights.releases.analysis.code_lines import PathValues
from ingest.insights.releases.analysis.thresholds import MAJORITY, MIN_CHANGE


def slower_destination(added_ns: float, calls: Sequence[PathValues], times: Sequence[PathValues]) -> Cause | None:
    """Return the destination whose calls slowed down most, with the line that calls it.

    ``calls`` and ``times`` are a handler's outgoing calls on both sides. Returns None unless most of ``added_ns``, the
    growth of its duration, is in longer calls to destinations that are called about as often as before.
    """
    calls_before, calls_after, ns_before, ns_after = map(_by_caller, (*calls, *times))
    growth = {
        key: ns_after[key] - ns_before[key] * max(1.0, count / calls_before[key])
        for key, count in calls_after.items()
        if 0 < count <= (1 + MIN_CHANGE) * calls_before[key]
    }
    if not 0 < MAJORITY * added_ns <= sum(growth.values()):
        return None
    key = max(growth, key=growth.__getitem__)
    path = max((path for path in times[1] if (path.own.function, path.leaf.function) == key), key=times[1].__getitem__)
    own_ns = sum(ns for (_, destination), ns in growth.items() if destination == path.leaf.function)
    return Cause(path.own, path.leaf.function, share=min(1.0, own_ns / added_ns))


def _by_caller(values: PathValues) -> dict[tuple[str, str], float]:
    """Sum by function and destination, because line numbers and folders differ between releases."""
    sums: dict[tuple[str, str], float] = defaultdict(float)
    for path, value in values.items():
        sums[path.own.function, path.leaf.function] += value
    return sums
