"""Simulated healthy services, with daily and weekly load cycles, random noise, deployments and restarts.

The noise levels are assumptions: a service's load varies by 3 to 10 % per hour, with adjacent hours correlated, and by
1 to 4 % from week to week.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from ingest.insights.findings.hours import Hours
from ingest.insights.findings.leaks import find_leaks
from ingest.insights.findings.load import HOURS_OF_WEEK, unusual
from ingest.insights.findings.thresholds import GROWTH_HOURS, WEEKS
from ingest.profiles.stacks.columns import I64, Labels
from ingest.profiles.step_series import StepSeries
from phlareweb.common.time_units import MS_PER_HOUR

#: The number of hours that the load detector receives.
LOAD_HOURS = (WEEKS + 1) * HOURS_OF_WEEK
DAY = 24


@dataclass(frozen=True)
class Service:
    """Hourly CPU cores of a service, and hourly memory and cores of each pod. NaN while a pod is not running."""

    cores: Hours
    memory: NDArray[np.float64]  #: a row for each pod
    pod_cores: NDArray[np.float64]

    def says_load(self, hour: int) -> bool:
        """Whether the page reports unusually high load at the end of an hour."""
        return unusual(self.cores[hour - LOAD_HOURS : hour]) is not None

    def says_memory(self, hour: int) -> bool:
        """Whether the page reports a leak at the end of an hour."""
        hours = np.arange(hour - GROWTH_HOURS, hour)
        pods = [
            StepSeries((("pod", str(pod)),), hours[is_running] * MS_PER_HOUR, held[is_running])
            for pod, held in enumerate(self.memory[:, hours])
            if (is_running := ~np.isnan(held)).any()
        ]
        return any(find_leaks(pods, self._load, (hour - 1) * MS_PER_HOUR))

    def _load(self, labels: Labels, times_ms: I64) -> Hours:
        return self.pod_cores[int(labels[0][1]), times_ms // MS_PER_HOUR]


def quiet_service(rng: np.random.Generator, weeks: int) -> Service:
    """Return a service that is deployed about once a week, each time with new pods."""
    hours = weeks * HOURS_OF_WEEK
    time = np.arange(hours)
    peak, night, weekend = rng.uniform(10, 18), rng.uniform(0.1, 0.9), rng.uniform(0.3, 1.0)
    day = night + (1 - night) * (0.5 + 0.5 * np.cos(2 * np.pi * (time % DAY - peak) / DAY))
    week = np.where(time // DAY % 7 < 5, 1.0, weekend)
    by_week = np.repeat(rng.normal(0, rng.uniform(0.01, 0.04), weeks), HOURS_OF_WEEK)
    load = day * week * np.exp(_drift(rng, hours, rng.uniform(0.03, 0.1), 0.7) + by_week)
    deploys = np.flatnonzero(rng.random(hours) < 1 / HOURS_OF_WEEK)
    pods = [
        _pod(rng, load, max(start, 0), end, is_new=start >= 0)
        for start, end in pairwise([-1, *deploys, hours])
        for _ in range(rng.integers(1, 4))
    ]
    memory, cores = (np.array(rows) for rows in zip(*pods, strict=True))
    return Service(10 ** rng.uniform(-0.3, 1.3) * load, memory, cores)


def _drift(rng: np.random.Generator, hours: int, spread: float, alike: float) -> Hours:
    """Return zero-mean noise in which adjacent hours have the correlation ``alike``."""
    last = rng.normal(0, spread)
    steps = rng.normal(0, spread * np.sqrt(1 - alike**2), hours)
    return np.array([last := alike * last + step for step in steps])


def _pod(rng: np.random.Generator, load: Hours, start: int, end: int, is_new: bool) -> tuple[Hours, Hours]:
    """Return a pod's hourly memory and cores. Its memory grows as its caches fill, then follows the load."""
    held, cores = np.full(len(load), np.nan), np.full(len(load), np.nan)
    age = np.arange(end - start) + (0 if is_new else HOURS_OF_WEEK)
    cores[start:end] = load[start:end] * np.exp(_drift(rng, end - start, 0.05, 0.7))
    filled = 1 - 0.6 * np.exp(-age / rng.uniform(0.3, 1.0))
    follows = 1 + rng.uniform(0, 0.8) * cores[start:end]
    held[start:end] = 10 ** rng.uniform(8, 9.5) * filled * follows * np.exp(_drift(rng, end - start, 0.02, 0.3))
    return held, cores


def times_said(says: list[bool]) -> int:
    """Count the distinct findings in hourly flags. A finding that continues or recurs within 12 hours counts once."""
    said = np.flatnonzero(says)
    return int((np.diff(said, prepend=-DAY) > DAY // 2).sum())
