"""A stall lasts while a write waits and none is finished."""

from types import SimpleNamespace

import pytest

from ingest.adapters.write_path.stall_monitor import StallMonitor


@pytest.mark.parametrize(
    ("polls", "seconds"),
    [
        pytest.param([(0, False, 7)] * 3, [0, 0, 0], id="idle"),
        pytest.param([(0, True, 7)] * 3, [0, 2, 4], id="a hanging commit"),
        pytest.param([(0, False, 7), (1, False, 7), (3, False, 7)], [0, 0, 2], id="a stalled consumer"),
        pytest.param([(9, True, 7), (9, True, 7), (9, True, 8)], [0, 2, 0], id="progress with a backlog"),
    ],
)
def test_the_duration_of_a_stall(polls, seconds):
    state = SimpleNamespace(now=0)
    monitor = StallMonitor(state, lambda: state.length, lambda: state.now)
    found = []
    for poll in polls:
        state.length, state.is_storing, state.finished_tasks = poll
        state.now += 2
        found.append(monitor.poll())
    assert found == seconds
