"""Checks that the profiler links a call's stacks to its handler."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from tests.integration.agent.receiver import ProfileReceiver
from tests.support.waiting import wait_for


def assert_linked(receiver: ProfileReceiver, sample_type: str, handlers: Iterable[Callable[..., object]]) -> None:
    """Check that most of each call's time is below its handler, which no stack has twice."""
    for name in [handler.__name__ for handler in handlers]:
        wait_for(lambda name=name: receiver.total("calls", task=name) == 1, f"the call {name} arrives")
        samples = receiver.select(sample_type, "compute" if sample_type == "cpu" else "", task=name)
        linked = sum(sample.value for sample in samples if sample.functions.count(name) == 1)
        assert linked > 0.8 * sum(sample.value for sample in samples), (name, samples)
