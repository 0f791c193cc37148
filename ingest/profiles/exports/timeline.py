"""Builds timelines in the format of Pyroscope's legacy UI: one number per step, with zeros for gaps."""

from collections.abc import Sequence
from typing import Any

#: The target number of points before the step is rounded, and the minimum step.
_POINTS = 1500
_MIN_STEP_SECONDS = 15

#: (maximum distance between points, step), in seconds. These are the intervals of Grafana that Pyroscope uses
#: (pkg/querier/timeline/calculator.go).
_LADDER = (
    (17.5, 15),
    (25, 20),
    (45, 30),
    (90, 60),
    (210, 120),
    (450, 300),
    (750, 600),
    (1050, 900),
    (1500, 1200),
    (2700, 1800),
    (5400, 3600),
    (9000, 7200),
    (16_200, 10_800),
    (32_400, 21_600),
    (86_400, 43_200),
    (604_800, 86_400),
    (1_814_400, 604_800),
    (3_628_800, 2_592_000),
)
_LARGEST_STEP_SECONDS = 31_536_000


def step_seconds(start_ms: int, end_ms: int) -> int:
    """Return the step of a timeline over a range, in seconds; never below 15."""
    distance = (end_ms - start_ms) / _POINTS / 1000
    if distance < _MIN_STEP_SECONDS:
        return _MIN_STEP_SECONDS
    return next((step for longest, step in _LADDER if distance <= longest), _LARGEST_STEP_SECONDS)


def snapped(time_ms: int, step: int) -> int:
    """Round ``time_ms`` down to a multiple of ``step`` seconds."""
    return time_ms // (1000 * step) * 1000 * step


def timeline(
    timestamps_ms: Sequence[int], values: Sequence[float], start_ms: int, end_ms: int, step: int
) -> dict[str, Any]:
    """Return the document for one timeline. Both ends are rounded down to ``step`` seconds, and the end is exclusive.

    Points outside the range are dropped, and points within one step are summed.
    """
    start_ms, end_ms = snapped(start_ms, step), snapped(end_ms, step)
    samples = [0] * max(0, (end_ms - start_ms) // (1000 * step))
    for time_ms, value in zip(timestamps_ms, values, strict=True):
        if start_ms <= time_ms < end_ms:
            samples[(time_ms - start_ms) // (1000 * step)] += int(value)
    return {"startTime": start_ms // 1000, "samples": samples, "durationDelta": step, "watermarks": None}
