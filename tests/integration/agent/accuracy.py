"""The score of a CPU profile, for the programs in ``programs/known_costs.py``."""

from __future__ import annotations

import json
from collections.abc import Callable

KINDS = ("bursts", "short_bursts", "threads", "short_threads", "event_loop", "native_threads", "fork_per_job")


def true_costs(output: str) -> dict[str, float]:
    """Return the CPU seconds by function that a program printed."""
    return dict(json.loads([line for line in output.splitlines() if line.startswith("{")][-1]))


def score(true: dict[str, float], shown_seconds: Callable[[str], float]) -> float:
    """Return the share of CPU time that is attributed to the right function. Over-reported time lowers the score."""
    shown = {function: shown_seconds(function) for function in true}
    right = sum(min(true[function], shown[function]) for function in true)
    return right / max(sum(true.values()), sum(shown.values()))
