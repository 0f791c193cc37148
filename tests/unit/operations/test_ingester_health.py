"""An ingester's health is the worst of its heartbeat, its own report and its response to a read."""

from dataclasses import replace

import pytest

from ingest.operations.facts import IngesterReport
from ingest.operations.health import Component, Health
from ingest.operations.ingester_health import KIND, IngesterObservation, judge_ingester
from ring.status import InstanceStatus

MEMBER = InstanceStatus("i0", "i0", "", "ACTIVE", True, "ACTIVE", True, True, 2.0, None, 128, 1.0, False, None, ())
WELL = IngesterObservation(MEMBER, IngesterReport(), why_not_ready="", stale_seconds=0, is_young=False)
UNRESPONSIVE = replace(WELL, member=replace(MEMBER, shown_state="UNHEALTHY"))


def component(health: Health, detail: str = "") -> Component:
    return Component("i0", KIND, health, 700.0, detail)


@pytest.mark.parametrize(
    ("seen", "read", "health", "detail"),
    [
        pytest.param(WELL, None, Health.OK, "ACTIVE, heartbeat 2 s ago", id="well"),
        pytest.param(WELL, component(Health.SLOW), Health.SLOW, "2 s ago", id="slow to answer"),
        pytest.param(
            WELL, component(Health.DOWN, "no response"), Health.DOWN, "reads: no response", id="without answer"
        ),
        pytest.param(UNRESPONSIVE, None, Health.DOWN, "UNHEALTHY, heartbeat", id="silent"),
        pytest.param(replace(UNRESPONSIVE, is_young=True), None, Health.CHANGING, "UNHEALTHY", id="may be starting"),
        pytest.param(
            replace(UNRESPONSIVE, report=IngesterReport(is_starting=True)),
            None,
            Health.CHANGING,
            "",
            id="says it starts",
        ),
        pytest.param(replace(WELL, stale_seconds=12), None, Health.DOWN, "not responded for 12 s", id="no Redis"),
        pytest.param(replace(WELL, why_not_ready="It waits."), None, Health.CHANGING, "It waits.", id="not ready"),
        pytest.param(
            replace(WELL, report=IngesterReport(rejection="The disk is full.")),
            component(Health.OK),
            Health.DOWN,
            "stores no pushes: The disk is full.",
            id="takes no pushes",
        ),
    ],
)
def test_worst_known_signal_decides_ingester_health(
    seen: IngesterObservation, read: Component | None, health: Health, detail: str
) -> None:
    found = judge_ingester(seen, read)
    assert found.health is health
    assert detail in found.detail
    assert found.latency_ms == (read.latency_ms if read else None)
