"""Simulates the uploads of one route or task, with known disturbances, and checks them as the server does."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial

import numpy as np

from ingest.insights.findings.call_series import CACHED_HOURS
from ingest.insights.findings.rise_tracking import Rise, RiseTracker
from ingest.insights.findings.rises import recent_start_ms
from ingest.insights.findings.series import Period, StepTotals
from ingest.insights.findings.thresholds import RELAPSE_MS
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: Times are numbers of uploads, of which a profiler sends one per ten seconds.
UPLOAD_MS, MINUTE, HOUR, DAY = 10_000, 6, 360, 8640
#: From the end of an upload's ten seconds until a check's result is stored, without waiting for that check.
DELIVERY_MS = 5_000
ROUTE, TASK = Handler("route", "/orders", "GET"), Handler("task", "sync")


@dataclass
class SimulatedSeries:
    """One measure of one handler. Arrays have one entry per upload."""

    handler: Handler
    measure: Measure
    calls: np.ndarray
    totals: np.ndarray
    phase: int  #: the upload within each minute before which the server checks
    variation: float = 0.0  #: the coefficient of variation of single calls; 0 if there are no histograms
    first_calls: dict[int, int] = field(default_factory=dict)  #: the slow first calls of new processes, by upload

    def checks(self, start: int, end: int) -> range:
        """Return the times of the checks in a range."""
        return range(start + (self.phase - start) % MINUTE, end, MINUTE)

    def watch(self, checks: Iterable[int], end: int = 0) -> Iterator[tuple[int, Rise | None]]:
        """Yield each check's time and ongoing rise. While there is one, every minute until ``end`` is checked too."""
        by_minute, by_hour = ([summed(line, step) for line in (self.calls, self.totals)] for step in (MINUTE, HOUR))
        hours, rises, now = StepTotals.regular(0, MS_PER_HOUR, *by_hour), [], -1
        for check in checks:
            due = check
            while due > now:
                now = due
                now_ms = now * UPLOAD_MS + DELIVERY_MS
                start_ms, minute = max(0, recent_start_ms("shop", now_ms)), now // MINUTE
                calls, totals = (
                    np.append(sums[start_ms // MS_PER_MINUTE : minute], line[minute * MINUTE : now].sum())
                    for sums, line in zip(by_minute, (self.calls, self.totals), strict=True)
                )
                history = hours[: hours.starts.searchsorted(start_ms)][-CACHED_HOURS:]
                recent = StepTotals.regular(start_ms, MS_PER_MINUTE, calls, totals)
                readers = partial(self._uploads, now), partial(self._count_slow_calls, now)
                tracker = RiseTracker(self.handler, self.measure, history, recent, *readers, rises, now_ms)
                rises = tracker.rises
                ongoing = rises[-1] if rises and not rises[-1].is_over else None
                yield now, ongoing
                regular = self.checks(now + 1, now + 1 + MINUTE)[0]
                if regular < len(self.calls) and tracker.is_urgent:
                    due = now + (1 if (regular - now) % 3 == 0 else 2)  # ticks are one and a half uploads apart
                elif ongoing and regular < end:
                    due = regular

    def _uploads(self, now: int) -> StepTotals:
        start = max(0, now - RELAPSE_MS // UPLOAD_MS)
        return StepTotals.regular(start * UPLOAD_MS, UPLOAD_MS, self.calls[start:now], self.totals[start:now])

    def _count_slow_calls(self, now: int, period: Period, limit_ns: float) -> float | None:
        """Divide each upload's total among its calls, as gamma-distributed durations with that sum would be."""
        if not self.variation:
            return None
        uploads = np.arange(period[0] // UPLOAD_MS, min(now, period[1] // UPLOAD_MS))
        if any(upload in self.first_calls for upload in uploads.tolist()):
            uploads = np.setdiff1d(uploads, list(self.first_calls))
        upload_of = np.repeat(np.arange(len(uploads)), self.calls[uploads].astype(np.int64))
        parts = np.random.default_rng(period[0]).gamma(self.variation**-2, size=len(upload_of))
        durations = self.totals[uploads][upload_of] * parts / np.bincount(upload_of, parts)[upload_of]
        return float((2 ** (np.ceil(8 * np.log2(durations + 1)) / 8) >= limit_ns).sum())


def summed(line: np.ndarray, step: int) -> np.ndarray:
    """Sum uploads to longer steps."""
    return np.add.reduceat(line, np.arange(0, len(line), step)).astype(np.float64)


@dataclass
class SimulatedRoute:
    """The true state of a handler in each upload. Scenarios change it before they draw a series."""

    rng: np.random.Generator
    handler: Handler
    calls: np.ndarray
    usual_ns: np.ndarray
    variation: float
    slowdown: np.ndarray  #: the factor on ``usual_ns``
    failure_rate: np.ndarray
    first_calls: dict[int, int] = field(default_factory=dict)

    @classmethod
    def ordinary(cls, rng: np.random.Generator, length: int, per_minute: float, average_at: int = 0) -> SimulatedRoute:
        """Traffic follows the day, and durations follow the traffic and drift. Calls take 25 ms to 1 s."""
        minutes = np.arange(length // MINUTE + 1) - average_at // MINUTE
        load = 1 + rng.choice([-0.7, 0.7]) * np.sin(2 * np.pi * minutes * MINUTE / DAY)
        drift = np.convolve(rng.normal(0, 0.02, len(minutes) + 99), 0.95 ** np.arange(100), "valid")
        usual_ns = np.repeat(10 ** rng.uniform(7.4, 9) * (1 + 0.15 * load) * np.exp(drift), MINUTE)[:length]
        calls = rng.poisson(np.repeat(per_minute / MINUTE * load, MINUTE)[:length])
        failure_rate = np.full(length, rng.choice([0, 0.001, 0.02]))
        return cls(rng, ROUTE, calls, usual_ns, rng.uniform(0.3, 1.5), np.ones(length), failure_rate)

    @classmethod
    def job(cls, rng: np.random.Generator, length: int, interval: int) -> SimulatedRoute:
        """A periodic task of 0.5 s to 1 minute whose runs vary by 3 to 25 %."""
        calls = (np.arange(length) % interval == rng.integers(interval)).astype(np.int64)
        usual_ns = np.full(length, 10 ** rng.uniform(8.7, 10.8))
        return cls(rng, TASK, calls, usual_ns, rng.uniform(0.03, 0.25), np.ones(length), np.zeros(length))

    def add_bursts(self, end: int) -> None:
        """Add bursts of one to three minutes. Per day, four are 2 to 10 times slower, and in one 10 to 100 % fail."""
        for line, per_day, sizes in ((self.slowdown, 4, (2, 10)), (self.failure_rate, 1, (0.1, 1))):
            for start in self.rng.integers(0, end, self.rng.poisson(per_day * end / DAY)):
                line[start : start + MINUTE * self.rng.integers(1, 4)] = self.rng.uniform(*sizes)

    def deploy(self, start: int) -> None:
        """Pause for a restart. Then four workers each take two seconds more for their first call."""
        self.calls[start : start + 1] = 0
        later = self.calls[start : start + DAY]
        first_calls = np.diff(np.minimum(later.cumsum(), 4), prepend=0)
        self.first_calls |= {start + int(upload): int(first_calls[upload]) for upload in first_calls.nonzero()[0]}

    def series(self, measure: Measure) -> SimulatedSeries:
        """Draw the totals of a measure. Time in the queue is drawn like a duration, but has no histograms."""
        phase = int(self.rng.integers(MINUTE))
        if measure is Measure.FAILURES:
            failures = self.rng.binomial(self.calls, self.failure_rate)
            return SimulatedSeries(self.handler, measure, self.calls, failures, phase)
        totals = self.rng.gamma(self.calls / self.variation**2) * self.usual_ns * self.slowdown * self.variation**2
        for upload, count in self.first_calls.items():
            totals[upload] += 2e9 * count
        variation = self.variation if measure is Measure.DURATION else 0.0
        return SimulatedSeries(self.handler, measure, self.calls, totals, phase, variation, self.first_calls)
