"""The hooks that run for every task, query and request stay cheap. Frames and objects are counted instead of time."""

from __future__ import annotations

import json
import sys

import pytest

from tests.integration.agent.receiver import receiving, run
from tests.support.agent.hook_contract import PROGRAM

pytestmark = pytest.mark.integration

#: The most frames and live tracked objects that the profiler may add. A task has one wrapper for each of asyncio's
#: functions that it passes, and the hook that links it.
LIMITS = {"wake_up": (0, 0), "task": (4, 0), "driver_query": (10, 4), "orm_query": (6, 3), "request": (26, 12)}


def costs_of(*arguments: str) -> dict[str, dict[str, list[float]]]:
    done = run([sys.executable, str(PROGRAM.with_name("hook_cost.py")), *arguments], DJANGO_ALLOW_ASYNC_UNSAFE="1")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.oldest
def test_an_operation_takes_no_more_frames_and_tracked_objects_than_it_must() -> None:
    with receiving() as receiver:
        plain, profiled = costs_of(), costs_of(receiver.url)

    for loop, costs in profiled.items():
        for operation, (frames, objects) in costs.items():
            max_frames, max_objects = LIMITS[operation]
            assert round(frames) <= max_frames, (loop, operation)
            assert round(objects - plain[loop][operation][1]) <= max_objects, (loop, operation)
        assert costs["request"][0] > 0, "the hooks have not run"


def test_tasks_of_one_line_keep_their_own_context_variables() -> None:
    with receiving() as receiver:
        done = run([sys.executable, str(PROGRAM.with_name("shared_variables.py")), receiver.url])

    assert (done.returncode, done.stdout) == (0, "0 tasks have seen other values\n"), done.stderr


def test_a_sample_of_many_tasks_represents_all_of_them() -> None:
    with receiving() as receiver:
        done = receiver.profile([sys.executable, str(PROGRAM.with_name("sleeping_tasks.py"))])

    # The stride is about 8, so applying it twice or not at all is far outside these bounds.
    assert 0.5 < receiver.total("wall", "wait") / 1e9 / float(done.stdout) < 2
