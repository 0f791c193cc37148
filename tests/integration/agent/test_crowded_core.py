"""CPU time on a crowded core, where the kernel's ticks miss a thread or always hit the same part of its work."""

import sys

import pytest

from tests.integration.agent.accuracy import score, true_costs
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.default_pace, pytest.mark.release]


@pytest.mark.parametrize(("kind", "seconds"), [("between_ticks", "1.5"), ("in_step_with_ticks", "2.5")])
def test_work_between_or_in_step_with_kernel_ticks_is_attributed_to_its_function(
    receiver: ProfileReceiver, kind: str, seconds: str
) -> None:
    true = true_costs(receiver.profile([sys.executable, "known_costs.py", kind, seconds]).stdout)
    wait_for(lambda: receiver.cpu_seconds() >= 0.97 * sum(true.values()), "all CPU time arrives")

    # With timers alone, the score is about 0.8.
    assert score(true, receiver.cpu_seconds) >= 0.87, {name: receiver.cpu_seconds(name) for name in true}
