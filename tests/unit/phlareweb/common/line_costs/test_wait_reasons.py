"""Waiting is divided by the states of the samples, and keeps its sum."""

from __future__ import annotations

import pytest

from ingest.insights.service_stats.line_table import line_rows
from phlareweb.common.line_costs.breakdown import split_duration
from phlareweb.common.line_costs.call_costs import CallCosts
from phlareweb.common.line_costs.costs import CostKind, StackCost, WaitReason
from phlareweb.common.line_costs.rows import COLLECTOR, time_parts
from phlareweb.common.line_costs.wait_reasons import with_wait_reasons
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite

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

    costs = split_duration(100, with_wait_reasons(wall, {LINE: fractions} if fractions else {}), cpu, [])

    waiting = {cost.reason: cost.value for cost in costs if cost.kind is CostKind.WAIT and cost.value}
    assert waiting == pytest.approx(expected)


def test_each_line_of_an_installed_tool_has_its_own_reason() -> None:
    nap, acquire, build = (CallSite(name, "/env/site-packages/tool.py", 1) for name in ("nap", "acquire", "build"))
    reasons = {nap: WaitReason.SLEEP, acquire: WaitReason.LOCK, build: WaitReason.CORE}
    wall = [StackCost(NO_SITE, leaf, CostKind.WAIT, 2) for leaf in reasons]
    cpu = [StackCost(NO_SITE, leaf, CostKind.CPU, 1) for leaf in (build, COLLECTOR)]
    states = {leaf: {reason: 1.0} for leaf, reason in reasons.items()}

    rows = line_rows(CallCosts(wall, cpu, [], [], [], states).breakdown(1, 6).costs, [], own_only=False)

    assert {row.now.site: [part[1:] for part in time_parts(row.now.costs)] for row in rows} == {
        nap: [("sleeping", 2)],
        acquire: [("waiting for a lock or pool", 2)],
        build: [("CPU", 1)],
        COLLECTOR: [("CPU", 1)],
    }
