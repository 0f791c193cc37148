"""Findings about unusual load."""

import numpy as np
import pytest

from ingest.insights.findings.load import HOURS_OF_WEEK, unusual
from ingest.insights.findings.thresholds import WEEKS


@pytest.mark.parametrize("factor", [1, 3])
def test_idle_hours_do_not_hide_a_nightly_job_that_grew(factor: int) -> None:
    hours = np.arange((WEEKS + 1) * HOURS_OF_WEEK)
    cores = np.where(hours % 24 == 20, 4.0, 0.0) * np.random.default_rng(1).lognormal(0, 0.05, len(hours))
    cores[-24:] *= factor
    assert (unusual(cores) is not None) == (factor > 1)
