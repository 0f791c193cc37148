"""The child tasks and pool jobs of a call continue the stack that started them."""

from __future__ import annotations

import sys
from importlib import metadata

import pytest

from phlareweb.agent.stack_links import MAX_LINK_DEPTH
from tests.integration.agent.programs.linked_stacks import COMPUTING, WAITING, WITH_ANYIO
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.agent.stack_links import assert_linked
from tests.support.cases import for_release

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("loop", ["asyncio", *for_release("uvloop")])
@pytest.mark.oldest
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
