"""Scenarios for rises with the noise of real programs."""

from __future__ import annotations

import gzip
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import numpy as np

from ingest import demo
from phlareweb.common.calls.measures import Measure
from phlareweb.common.proto import profile_pb2
from tests.support.findings.scoreboard import Scenario, Trial, minutes_until
from tests.support.findings.simulated_calls import HOUR, MINUTE, ROUTE, SimulatedSeries

_RECORDINGS = Path(demo.__file__).parent / "recordings"


@cache
def _uploads(kind: str, route: str) -> np.ndarray:
    """Return the calls and their total duration in each of the demo's recorded uploads."""
    rows = []
    for path in sorted(_RECORDINGS.glob(f"{kind}_calls_*.pb.gz")):
        profile = profile_pb2.Profile.FromString(gzip.decompress(path.read_bytes()))
        for sample in profile.sample:
            if route in (profile.string_table[label.str] for label in sample.label):
                rows.append(list(sample.value))
    return np.array(rows, np.float64)


def _replay(usual: str, slow: str, route: str) -> Trial:
    """Uploads of one recording, in random order, are followed by those of another."""

    def trial(rng: np.random.Generator) -> float:
        start = HOUR + int(rng.integers(HOUR))
        uploads = np.concatenate((rng.choice(_uploads(usual, route), start), rng.choice(_uploads(slow, route), HOUR)))
        series = SimulatedSeries(ROUTE, Measure.DURATION, *uploads.T, int(rng.integers(MINUTE)))
        return minutes_until(series, start, start + HOUR)

    return trial


@cache
def petshop_series(path: Path) -> list[SimulatedSeries]:
    """Return the components of Amazon Science's PetShop data set (CC BY 4.0), in a period without faults.

    Each of its steps of five minutes becomes one minute, whose calls are spread over the uploads.
    """
    rows, series, rng = np.loadtxt(path, delimiter=",", skiprows=1), [], np.random.default_rng(0)
    for component in np.unique(rows[:, 0]):
        _, _, per_step, seconds = rows[rows[:, 0] == component].T
        calls = rng.multinomial((per_step * (seconds > 0)).astype(np.int64), [1 / MINUTE] * MINUTE)
        series.append(
            SimulatedSeries(ROUTE, Measure.DURATION, calls.ravel(), (calls * seconds[:, None]).ravel() * 1e9, 3)
        )
    return series


def _petshop_step(path: Path, factor: float, added_ns: float, min_per_minute: float) -> Trial:
    def trial(rng: np.random.Generator) -> float:
        busy = [series for series in petshop_series(path) if np.median(series.calls) * MINUTE >= min_per_minute]
        usual = busy[rng.integers(len(busy))]
        start, totals = int(rng.integers(2 * HOUR, len(usual.calls) - HOUR)), usual.totals.copy()
        totals[start:] = np.maximum(factor * totals, totals + added_ns * usual.calls)[start:]
        series = SimulatedSeries(ROUTE, Measure.DURATION, usual.calls, totals, int(rng.integers(MINUTE)))
        return minutes_until(series, start, start + HOUR)

    return trial


def recorded_scenarios(petshop: Path | None) -> Iterator[Scenario]:
    yield Scenario("recorded: slow destination", _replay("payments_usual", "payments_slow", "/payments"), 10)
    yield Scenario("recorded: a longer wait", _replay("fastapi_2.3.0", "fastapi_2.4.0", "/quote"), 10)
    if petshop:
        yield Scenario("PetShop: 10x and +1 s, from 10/min", _petshop_step(petshop, 10, 1e9, 10), 3)
        yield Scenario("PetShop: 2x and +25 ms, from 60/min", _petshop_step(petshop, 2, 25e6, 60), 10)


def count_petshop_findings(path: Path) -> int:
    """Return the number of rises in the unchanged data."""
    return sum(
        len({rise.since_ms for _, rise in series.watch(series.checks(MINUTE, len(series.calls))) if rise})
        for series in petshop_series(path)
    )
