"""Waiting is divided by the states of the samples, and keeps its sum."""

from __future__ import annotations

import pytest

from ingest.insights.line_costs.breakdown import split_duration
from ingest.insights.line_costs.costs import CostKind, StackCost, WaitReason
from ingest.insights.line_costs.wait_reasons import with_wait_reasons
from ingest.profiles.stacks.call_sites import CallSite

LINE = CallSite("view", "views.py", 3)


@pytest.mark.parametrize(
    ("fractions", "expected"),
    [
        ({WaitReason.CORE: 1.0}, {WaitReason.CORE: 80}),
        ({WaitReason.CORE: 0.2, WaitReason.UNKNOWN: 0.8}, {WaitReason.UNKNOWN: 80}),
        ({WaitReason.CORE: 0.5, WaitReason.GIL: 0.5}, {WaitReason.CORE: 30, WaitReason.GIL: 50}),
        ({WaitReason.LOCK: 1.0}, {WaitReason.LOCK: 80}),
        ({}, {WaitReason.UNKNOWN: 80}),
    ],
)
def test_only_runnable_time_beyond_the_cpu_time_is_a_wait_for_a_core(
    fractions: dict[WaitReason, float], expected: dict[WaitReason, float]
) -> None:
    wall, cpu = [StackCost(LINE, LINE, CostKind.WAIT, 100)], [StackCost(LINE, LINE, CostKind.CPU, 20)]

    costs = with_wait_reasons(split_duration(100, wall, cpu, []), wall, {LINE: fractions})

    assert {cost.reason: cost.value for cost in costs if cost.kind is CostKind.WAIT} == pytest.approx(expected)
