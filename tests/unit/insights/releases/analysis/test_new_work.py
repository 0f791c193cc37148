"""New work is tested with the weights of a handler's stacks, which take eight queries."""

import numpy as np
import pytest

from ingest.insights.releases.analysis.call_changes import HandlerChange
from ingest.insights.releases.analysis.code_lines import CodePath
from ingest.insights.releases.analysis.new_work import new_work
from ingest.insights.releases.analysis.significance import Observed, significant_signs
from ingest.insights.releases.analysis.thresholds import MIN_STACK_NS
from ingest.profiles.calls import WHOLE_SERVICE
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_sites import CallSite

OLD, NEW = (CodePath(site, "", site) for site in (CallSite("render", "views.py", 3), CallSite("audit", "views.py", 9)))
OLD_NS = 20e6


def judge(calls, added_ns, weights_ns):
    """Return whether a new function is found, and whether the weights were read."""
    reads = []
    before, after = {OLD: OLD_NS}, {OLD: OLD_NS, NEW: added_ns}
    left, right = (
        CallSummary.of_means(count, {Measure.CPU: sum(side.values())})
        for count, side in zip(calls, (before, after), strict=True)
    )
    suspect = HandlerChange(WHOLE_SERVICE, left, right, {Measure.CPU: 1.0}, {})
    cause = new_work(suspect, before, after, lambda handler: reads.append(handler) or weights_ns)
    return cause is not None, bool(reads)


@pytest.mark.parametrize(
    ("calls", "weight_ns", "is_found", "reads_weights"),
    [(5, MIN_STACK_NS, False, False), (200, MIN_STACK_NS, True, True), (200, 50 * MIN_STACK_NS, False, True)],
)
def test_weights_are_read_only_if_they_can_decide(calls, weight_ns, is_found, reads_weights):
    assert judge((calls, calls), 4e6, (weight_ns, weight_ns)) == (is_found, reads_weights)


def test_nothing_is_missed_that_the_true_weights_show():
    rng, outcomes = np.random.default_rng(1), set()
    for _ in range(300):
        calls, added_ns = rng.integers(5, 400, 2), OLD_NS * rng.uniform(0.1, 0.6)
        weights_ns = MIN_STACK_NS * rng.choice([1, 1.05, 1.5, 3, 10], 2)
        left, right = (
            Observed.of_hits(np.array([new_ns, OLD_NS]) * count / weight_ns, (new_ns + OLD_NS) * count / weight_ns)
            for new_ns, count, weight_ns in zip((0, added_ns), calls, weights_ns, strict=True)
        )
        is_significant = significant_signs(left, right, np.array([0, np.inf]))[0] > 0
        is_found, reads_weights = judge(calls.tolist(), added_ns, weights_ns)
        assert is_found == is_significant, (calls, added_ns, weights_ns)
        outcomes.add((is_found, reads_weights))
    assert outcomes == {(True, True), (False, True), (False, False)}
