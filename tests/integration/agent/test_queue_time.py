"""The time in the queue runs from when a task or request is due until its call begins."""

from __future__ import annotations

import json
import sys

import pytest

from tests.integration.agent.receiver import ProfileReceiver
from tests.support.cases import all_for_release_but
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: Dramatiq's timestamps are whole milliseconds.
ROUNDING_SECONDS = 0.002


@pytest.mark.parametrize("program", all_for_release_but(["celery", "dramatiq", "rq", "requests"], "celery", "requests"))
def test_waits_agree_with_the_programs_clock_and_exclude_a_countdown(receiver: ProfileReceiver, program: str) -> None:
    with QueueRedis() as broker:
        bounds = json.loads(receiver.profile([sys.executable, "queued.py", program, broker.url]).stdout)
    calls = 8 if program == "requests" else len(bounds)
    wait_for(lambda: receiver.total("calls") >= calls, "all calls arrive")

    assert receiver.total("queued") == len(bounds)
    ran = [
        f"{call.labels['task']} to {call.labels['queue']}" for call in receiver.select("calls") if "task" in call.labels
    ]
    assert sorted(sent.functions[0] for sent in receiver.select("sent") for _ in range(sent.value)) == sorted(ran)
    assert receiver.total("delayed") == (program == "celery")
    for name, (shortest, longest) in bounds.items():
        labels = {"route" if program == "requests" else "task": name}
        # The program's clock is read inside the call, so up to the call's duration later.
        duration = receiver.total("duration", __name__="calls", **labels) / 1e9
        wait = receiver.total("wait", **labels) / 1e9
        assert shortest - duration - ROUNDING_SECONDS <= wait <= longest + ROUNDING_SECONDS, name
