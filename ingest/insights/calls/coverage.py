"""Finds the time steps in which a process's profiles and its call counts cover the same time.

A cost per call is correct only for such steps. If counting starts or stops within a step, the step's whole cost is
recorded, but only some of its calls are. A gap in the counts is therefore excluded together with the steps next to it.
All arrays have one entry per step.
"""

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from ingest.insights.calls.arrays import F64, Mask


class HandlerSteps(NamedTuple):
    """The totals of one handler in one process."""

    has_samples: Mask
    cpu_ns: F64  #: zeros if the profiles do not measure CPU time
    calls: F64
    duration_ns: F64  #: zeros if the sender reports none


def covered_by_profile(handlers: Iterable[HandlerSteps], has_samples: Mask, step_ns: int) -> Mask:
    """Return a mask of the steps that a process's ``calls`` profiles cover.

    ``has_samples`` marks the steps in which the process has any cost. A process sends no count for an interval in which
    no call ended, so a step without counts is not necessarily a gap. Such a step is a gap only if it has handler
    samples that cannot be explained by a call that was still running.
    """
    handlers = list(handlers)
    has_calls = np.any([steps.calls > 0 for steps in handlers] or [np.zeros_like(has_samples)], axis=0)
    if not (has_calls.any() and has_samples.any()):
        return np.zeros_like(has_samples)
    is_active = has_samples | has_calls
    gaps = np.zeros_like(has_samples)
    for handler in handlers:
        if (uncounted := handler.has_samples & ~has_calls).any():
            gaps |= uncounted & ~_in_flight(handler, is_active, step_ns)
    return ~_widened(gaps, is_active)


def covered_by_metric(has_samples: Mask, has_rate: Mask) -> Mask:
    """Return a mask of the steps in which a process has both profile samples and a rate from the counter metric.

    The first and last step of the process's life are excluded, because scraping and profiling do not start and stop at
    the same time.
    """
    return ~_widened(~(has_samples & has_rate), np.ones_like(has_samples))


def longest_run(mask: Mask) -> tuple[int, int]:
    """Return the first index and the exclusive end of the longest run of true values. The latest run wins a tie."""
    edges = np.flatnonzero(np.diff(np.concatenate(([False], mask, [False]))))
    runs = edges.reshape(-1, 2).tolist()
    return max(((first, end) for first, end in runs), key=lambda run: (run[1] - run[0], run[0]), default=(0, 0))


def _in_flight(handler: HandlerSteps, is_active: Mask, step_ns: int) -> Mask:
    """Return the steps whose samples could belong to calls that were still running.

    Such a call is assumed to last as long, on average, as the next calls that the handler completed.
    """
    steps, ends = np.arange(len(is_active)), np.flatnonzero(handler.calls > 0)
    if not len(ends):
        return np.zeros_like(is_active)
    end = ends[np.minimum(np.searchsorted(ends, steps), len(ends) - 1)]
    # The call ran from the end of the step's last profile until the start of the profile that reported it.
    last_before_end = np.maximum.accumulate(np.where(is_active, steps, 0))[np.maximum(end - 1, 0)]
    needed_ns = np.maximum((last_before_end - steps) * step_ns, np.clip(handler.cpu_ns, 1, step_ns))
    fits: Mask = (end > steps) & (handler.duration_ns[end] / handler.calls[end] >= needed_ns)
    return fits


def _widened(gaps: Mask, is_active: Mask) -> Mask:
    """Return the gaps, each extended to the nearest active step on either side."""
    inner = gaps[is_active]
    near = inner.copy()
    near[1:] |= inner[:-1]
    near[:-1] |= inner[1:]
    widened = gaps.copy()
    widened[is_active] = near
    return widened
