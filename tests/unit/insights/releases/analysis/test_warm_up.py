"""Dropping the warm-up must not distort the reported number of queries per call."""

import numpy as np
import pytest

from ingest.insights.calls.totals import CallTotals
from ingest.insights.releases.analysis.call_side import CallSide, merged
from ingest.insights.releases.analysis.call_summary import describe_handler
from ingest.insights.releases.analysis.per_call import ChangeProposer
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.durations import DurationHistogram


def side(queries: list[int]) -> CallSide:
    """Five calls per step, of which those in the first step take ten times as long."""
    calls = np.full((len(queries), 1), 5.0)
    cpu_ns = calls * 1e7
    cpu_ns[0] *= 10
    steps = CallTotals(
        calls, {Measure.CPU: cpu_ns, Measure.DURATION: cpu_ns, Measure.QUERIES: np.array(queries, float)[:, None]}
    )
    return CallSide(steps, merged(steps, 1), [DurationHistogram()], cpu_ns.sum())


@pytest.mark.parametrize("first", [[150, 110], [900, 130]], ids=["a call spans two steps", "a cache is filled"])
def test_queries_per_call_stay_exact(first: list[int]) -> None:
    proposal = ChangeProposer([Handler("route", "/books")], side([5] * 14), side(first + [130] * 12), {}).propose(0.01)
    (change,) = proposal.comparison.changes
    assert (change.left.mean(Measure.QUERIES), change.right.mean(Measure.QUERIES)) == (1, 26)
    assert describe_handler(change).endswith("The means leave out 10 warm-up requests.")
