"""CPU time of a thread that runs only between the kernel's ticks, where its CPU timer does not fire."""

import sys

import pytest

from tests.integration.agent.accuracy import score, true_costs
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.cluster.cluster import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_work_that_the_ticks_miss_is_on_its_function(receiver: ProfileReceiver) -> None:
    true = true_costs(receiver.profile([sys.executable, "known_costs.py", "between_ticks", "1.5"]).stdout)
    wait_for(lambda: receiver.cpu_seconds() >= 0.97 * sum(true.values()), 30, "all CPU time arrives")

    # With timers alone, the score is about 0.8.
    assert score(true, receiver.cpu_seconds) >= 0.87, {name: receiver.cpu_seconds(name) for name in true}
