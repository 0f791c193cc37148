"""The child tasks and pool jobs of a call continue the stack that started them."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from importlib import metadata

import pytest

from phlareweb.agent.stack_links import MAX_LINK_DEPTH
from tests.integration.agent.programs.linked_stacks import COMPUTING, WAITING, WITH_ANYIO
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.cluster.cluster import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def assert_linked(receiver: ProfileReceiver, sample_type: str, handlers: Iterable[Callable[..., object]]) -> None:
    """Check that most of each call's time is below its handler, which no stack has twice."""
    for name in [handler.__name__ for handler in handlers]:
        wait_for(lambda name=name: receiver.total("calls", task=name) == 1, 30, f"the call {name} arrives")
        samples = receiver.select(sample_type, "compute" if sample_type == "cpu" else "", task=name)
        linked = sum(sample.value for sample in samples if sample.functions.count(name) == 1)
        assert linked > 0.8 * sum(sample.value for sample in samples), (name, samples)


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_call_has_the_waits_and_the_work_of_its_tasks_and_jobs(receiver: ProfileReceiver, loop: str) -> None:
    receiver.profile([sys.executable, "linked_stacks.py", "everything", loop])

    assert_linked(receiver, "wall", WAITING + WITH_ANYIO)
    assert_linked(receiver, "cpu", COMPUTING)
    deepest = max(sample.functions.count("[child task]") for sample in receiver.select("cpu", task="successors"))
    assert deepest == MAX_LINK_DEPTH
    assert receiver.cpu_seconds("outlive") > 0
    assert [sample for sample in receiver.select("cpu", "outlive") if "forgets" in sample.functions] == []
    packages = {sample.functions[0] for sample in receiver.select("packages")}
    assert {f"Python {sys.version.split()[0]}", f"anyio {metadata.version('anyio')}"} <= packages
    assert not [package for package in packages if package.startswith("numpy")]
