"""A host is named only for its own growth, however unequal the hosts are."""

import numpy as np
import pytest

from ingest.insights.findings.hosts import grown_host
from phlareweb.common.calls.measures import Measure
from tests.support.findings.scoreboard import names_right_host


@pytest.mark.parametrize("slowed", [1, 3, 4])
def test_a_host_is_named_if_and_only_if_it_alone_slowed_down(slowed):
    assert all(names_right_host(np.random.default_rng(seed), slowed) for seed in range(30))


def side(*hosts):
    """Each host is its mean in each minute, with 60 calls. 0 stands for no calls."""
    means = np.array(hosts, np.float64)
    return np.array((60.0 * (means > 0), 60 * means))


@pytest.mark.parametrize(
    ("before", "after", "host"),
    [
        pytest.param([[50], [50], [50], [900]], [[400], [400], [400], [900]], None, id="one was always slow"),
        pytest.param([[50], [900]], [[250], [4500]], None, id="equal factors"),
        pytest.param([[50], [900]], [[550], [1400]], None, id="equal amounts"),
        pytest.param([[50], [900]], [[400], [900]], 0, id="the faster one grew"),
        pytest.param([[50], [0]], [[50, 0, 0], [400, 400, 400]], None, id="the only pod was replaced"),
        pytest.param([[50], [0], [0]], [[0], [50], [400]], 2, id="one of two new pods"),
    ],
)
def test_which_host_grew(before, after, host):
    assert grown_host(side(*before), side(*after), Measure.DURATION) == host
