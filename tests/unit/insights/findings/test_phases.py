"""Phases follow real changes of the level, and not noise."""

import numpy as np
import pytest

from ingest.insights.findings.phases import split_phases
from ingest.insights.findings.series import StepTotals


@pytest.mark.parametrize("rates", [[0.1], [0.5], [0.2, 1.0], [0.15, 0.9, 0.15]])
def test_each_phase_has_its_own_failure_rate(rates: list[float]) -> None:
    for random in map(np.random.default_rng, range(50)):
        calls = random.poisson(8, 60 * len(rates))
        phases = split_phases(StepTotals.regular(0, 10_000, calls, random.binomial(calls, np.repeat(rates, 60))))
        assert [phase.mean for phase in phases] == pytest.approx(rates, abs=0.08)
