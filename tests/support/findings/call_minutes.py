"""Simulates a route's calls per minute over weeks, with the usual disturbances but no lasting change."""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from ingest.insights.findings.change_points import duration_rise, failure_rise
from ingest.insights.findings.thresholds import RISE_MINUTES

DAY_MINUTES = 1440


@dataclass(frozen=True)
class RouteMinutes:
    calls: np.ndarray
    duration_ns: np.ndarray
    failures: np.ndarray

    def has_rise(self, minute: int) -> bool:
        """Whether a check at the end of a minute finds a rise."""
        window = slice(minute + 1 - RISE_MINUTES, minute + 1)
        calls = self.calls[window]
        return bool(duration_rise(calls, self.duration_ns[window]) or failure_rise(calls, self.failures[window]))

    def slower(self, minute: int, factor: float) -> RouteMinutes:
        return replace(self, duration_ns=self.duration_ns * np.where(np.arange(len(self.calls)) >= minute, factor, 1))


def quiet_route(rng: np.random.Generator, minutes: int, per_minute: float) -> RouteMinutes:
    """Traffic follows the day, and durations follow the traffic and drift. Spikes last up to three minutes."""
    load = 1 + 0.7 * np.sin(2 * np.pi * (np.arange(minutes) / DAY_MINUTES + rng.random()))
    calls = rng.poisson(per_minute * load).astype(np.float64)
    drift = np.convolve(rng.normal(0, 0.02, minutes), 0.95 ** np.arange(100), "same")
    # The mean of n skewed durations whose standard deviation is up to one and a half times their mean.
    shape = np.maximum(calls, 1) / rng.uniform(0.3, 1.5) ** 2
    means = 10 ** rng.uniform(7.4, 9) * (1 + 0.15 * load) * np.exp(drift) * rng.gamma(shape, 1 / shape)
    rates = np.full(minutes, rng.choice([0, 0.001, 0.02]))
    for start in rng.integers(0, minutes, 4 * minutes // DAY_MINUTES):
        means[start : start + rng.integers(1, 4)] *= rng.uniform(2, 10)
    for start in rng.integers(0, minutes, minutes // DAY_MINUTES):
        rates[start : start + rng.integers(1, 4)] = rng.uniform(0.1, 1)
    return RouteMinutes(calls, calls * means, rng.binomial(calls.astype(np.int64), rates).astype(np.float64))
