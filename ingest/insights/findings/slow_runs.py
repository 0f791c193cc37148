"""Finds the run from which a script has been taking longer."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from ingest.insights.findings.change_points import ChangePoint
from ingest.insights.findings.thresholds import MIN_BASELINE_RUNS, MIN_RISE_RUNS, MIN_RUN_RISE_FACTOR, MIN_RUN_RISE_NS


def run_rise(durations_ns: Sequence[int]) -> ChangePoint | None:
    """Return the first run from which all are far longer than every earlier one, if any. The oldest run is first."""
    durations = np.array(durations_ns, np.float64)
    longest_before, shortest_from = np.maximum.accumulate(durations), np.minimum.accumulate(durations[::-1])[::-1]
    for first in range(MIN_BASELINE_RUNS, len(durations) - MIN_RISE_RUNS + 1):
        longest = longest_before[first - 1]
        if shortest_from[first] >= max(MIN_RUN_RISE_FACTOR * longest, longest + MIN_RUN_RISE_NS):
            return ChangePoint(first, float(durations[:first].mean()), float(durations[first:].mean()))
    return None
