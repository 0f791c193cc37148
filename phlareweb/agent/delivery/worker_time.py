"""Measures how much of their time the workers of a process spend in calls."""

from __future__ import annotations

from collections import Counter

from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, Samples
from phlareweb.agent.schemas import WEB_POOL, WORKERS


def worker_profile(pool: str, workers: int, wall: ProcessProfile, residual: Samples) -> ProcessProfile:
    """Return the profile of ``WORKERS`` for the time of a wall profile.

    With its ``WALL_RESIDUAL``, the wall time of calls adds up to their measured durations, includes the calls that are
    still running, and counts nested calls once. A short call is reported when it ends, so one profile may have more
    busy time than capacity.
    """
    by_labels: Counter[LabelPairs] = Counter()
    for (_, pairs), values in (*wall.samples.items(), *residual.items()):
        by_labels[pairs] += values[0]
    pool_labels = (("worker_pool", pool),)
    samples: Samples = {}
    if workers:
        samples[((str(workers), "", 0),), pool_labels] = [0, workers * (wall.end_ns - wall.start_ns)]
    for pairs, wall_ns in by_labels.items():
        if handler := _handler_name(pool, dict(pairs)):
            # The frame names the route, so a deletion by route must find this sample too.
            route = tuple(pair for pair in pairs if pair[0] == "route")
            samples.setdefault((((handler, "", 0),), (*route, *pool_labels)), [0, 0])[0] += wall_ns
    return wall._replace(schema=WORKERS, samples=samples)


def _handler_name(pool: str, labels: dict[str, str]) -> str:
    """Return an empty string for time that occupies no worker, such as a job in a web server's background thread."""
    if pool == WEB_POOL:
        return f"{labels.get('method', '')} {labels['route']}" if "route" in labels else ""
    return labels.get("task", "") if "queue" in labels else ""
