"""A run's wait for worker processes is divided among the jobs that ran at the same time."""

from __future__ import annotations

from collections import Counter

import pytest

from phlareweb.agent.delivery.process_waits import ProcessWaits
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.timeline import slots_before

SECOND = 10**9
WAIT = (("wait", "/lib/threading.py", 1), ("result", "/lib/concurrent/futures/_base.py", 1), ("main", "job.py", 1))
BOOTSTRAP = (
    ("BaseProcess.run", "/lib/multiprocessing/process.py", 1),
    ("BaseProcess._bootstrap", "/lib/multiprocessing/process.py", 2),
)
WORKER = (("_process_worker", "/lib/concurrent/futures/process.py", 1), *BOOTSTRAP)


def add(waits: ProcessWaits, stack: Stack, start: int, end: int) -> None:
    for second in range(start, end):
        for slot, wall_ns in slots_before((second + 1) * SECOND, SECOND):
            waits.add(slot, stack, wall_ns, is_first_process=stack == WAIT)


@pytest.mark.parametrize("phase", [3, 100])
def test_a_job_gets_the_duration_that_it_caused_however_many_workers_ran_it(phase: int) -> None:
    waits = ProcessWaits()
    for start, name, workers in ((0, "download", 1), (phase, "compute", 4), (2 * phase, "", 0)):
        for second in range(start, start + phase):
            add(waits, WAIT, second, second + 1)
            add(waits, (("heartbeat", "job.py", 9), *BOOTSTRAP), second, second + 1)
            add(waits, (("Queue.get", "/lib/multiprocessing/queues.py", 1), *WORKER), second, second + 1)
            for _ in range(workers):
                add(waits, ((name, "job.py", 5), *WORKER), second, second + 1)

    divided = waits.divided(Counter({WAIT: 3 * phase * SECOND}))

    assert {stack[0][0]: ns for stack, ns in divided.items()} == dict.fromkeys(
        ("download", "compute", "wait"), phase * SECOND
    )
    assert all(stack[-len(WAIT) :] == WAIT for stack in divided)
