"""A route with a handful of calls needs a larger change in CPU time than a frequent one."""

import numpy as np
import pytest

from ingest.insights.calls.totals import CallTotals
from ingest.insights.releases.analysis.call_side import CallSide, merged
from ingest.insights.releases.analysis.cpu_time import common_cpu_signs, own_cpu_signs
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.durations import DurationHistogram

STEPS = 12


def side(rare_calls: int, rare_ms: float, seed: int) -> CallSide:
    """Four routes of 30 ms that are called 20 times per step, and a last one that is called at most once per step."""
    calls = np.full((STEPS, 5), 20.0)
    calls[:, -1] = 0
    calls[np.linspace(0, STEPS - 1, rare_calls).astype(int), -1] = 1
    cpu_ns = calls * [30, 30, 30, 30, rare_ms] * 1e6 * np.random.default_rng(seed).uniform(0.97, 1.03, calls.shape)
    steps = CallTotals(calls, {Measure.CPU: cpu_ns, Measure.DURATION: cpu_ns})
    return CallSide(steps, merged(steps, 1), [DurationHistogram()] * 5, cpu_ns.sum())


@pytest.mark.parametrize(("baseline_calls", "factor", "sign"), [(5, 1.25, 0), (5, 1.4, 1), (10, 1.25, 1)])
def test_smallest_change_depends_on_the_number_of_calls(baseline_calls, factor, sign):
    sides = side(baseline_calls, 640, 1), side(12, 640 * factor, 2)
    own = own_cpu_signs(*sides)
    common = common_cpu_signs(*sides, own)
    assert own.tolist() == [0, 0, 0, 0, sign]
    assert not common.any()
