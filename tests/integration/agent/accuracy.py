"""The score of a CPU profile, for the programs in ``programs/known_costs.py``."""

from __future__ import annotations

import json
import math
from collections.abc import Callable

from tests.integration.agent.receiver import ProfileReceiver
from tests.support.waiting import wait_for

#: Their tolerance is 0.28, and samples that follow the wall clock instead are off by 0.4 or more.
MIN_SAMPLES = 80
#: The error that more samples do not remove, as for threads that end between two ticks on a crowded core.
MAX_BIAS = 0.2
KINDS = ("bursts", "short_bursts", "threads", "short_threads", "event_loop", "native_threads", "fork_per_job")


def true_costs(output: str) -> dict[str, float]:
    """Return the CPU seconds by function that a program printed."""
    return dict(json.loads([line for line in output.splitlines() if line.startswith("{")][-1]))


def score(true: dict[str, float], shown_seconds: Callable[[str], float]) -> float:
    """Return the share of CPU time that is attributed to the right function. Over-reported time lowers the score."""
    shown = {function: shown_seconds(function) for function in true}
    right = sum(min(true[function], shown[function]) for function in true)
    return right / max(sum(true.values()), sum(shown.values()))


def share_tolerance(samples: int) -> float:
    """Return five standard deviations of a share of one half, which varies the most, among so many samples.

    Too few samples are an error, because any result would pass.
    """
    assert samples >= MIN_SAMPLES, f"only {samples} samples"
    return 5 * math.sqrt(0.5 * 0.5 / samples)


def assert_true_shares(receiver: ProfileReceiver, true: dict[str, float]) -> None:
    """Check the CPU time of a program that has worked for a given CPU time, and so for a given number of samples."""
    wait_for(lambda: receiver.cpu_seconds() >= 0.97 * sum(true.values()), "all CPU time arrives")
    tolerance = max(MAX_BIAS, share_tolerance(receiver.total("samples", __name__="process_cpu")))

    assert score(true, receiver.cpu_seconds) >= 1 - tolerance, {name: receiver.cpu_seconds(name) for name in true}
