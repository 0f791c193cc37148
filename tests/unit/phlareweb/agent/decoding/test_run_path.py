"""A stack on a run's path gets the time that was sampled on it, whatever the other waits hide."""

from __future__ import annotations

from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.events import PathStep
from phlareweb.agent.decoding.run_path import RunPath

PERIOD_NS = 50_000_000


def sampled_run(waits: list[tuple[str, int, int]]) -> Counter[str]:
    """Return the time by function, given each wait's function, cycles and stride. A stride of 0 hides the wait."""
    steps, trails = [], dict.fromkeys((events.WALL, events.TASK), events.NO_SAMPLE)

    def add(kind: int, function: str, stride: int, cycle: int) -> None:
        stack = ((function, "job.py", 1),)
        sample = SimpleNamespace(
            kind=kind, stack=stack, value=stride * PERIOD_NS, weight=stride, reference=cycle, detail=0, thread=1
        )
        steps.append(PathStep(events.RUN_ID, len(steps) + 2, trails[kind], kind == events.WALL, sample))
        trails[kind] = steps[-1].number

    for cycle, (function, stride) in enumerate((name, stride) for name, cycles, stride in waits for _ in range(cycles)):
        add(events.WALL, "select", 1, cycle)
        if stride:
            add(events.TASK, function, stride, cycle)
    path = RunPath()
    path.add(steps, trails[events.TASK], ())
    return Counter({stack[0][0]: wall_ns for (stack, _), (wall_ns,) in path.samples().items()})


@pytest.mark.parametrize("seed", range(20))
def test_a_hidden_wait_goes_to_no_other_line(seed: int) -> None:
    rng = Random(seed)
    waits = [(f"wait_{number}", rng.randint(1, 30), rng.choice((0, 1, 1, 7))) for number in range(6)]

    assert sampled_run(waits) == {function: cycles * PERIOD_NS for function, cycles, stride in waits if stride}
