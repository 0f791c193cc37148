"""Load balancers, programs, pages and terminals all get the same health status with the same text."""

import json

import pytest
from django.test import Client

from ingest.operations.facts import IngesterReport, Service
from ingest.operations.health import HealthChecks
from ring.core.hashring import Snapshot
from ring.core.roster import NO_ROSTER, Roster
from tests.support.ring.rings import NOW_MS, snapshot, spaced
from tests.support.singletons import override
from tests.support.site.fixed_ring import FixedRingView
from tests.support.site.health import FixedHealth

FULL = IngesterReport(rejection="/srv has 400 MiB free, less than the 512 MiB that must stay free.")


@pytest.mark.parametrize(
    ("health", "ready", "state"),
    [
        pytest.param(FixedHealth(), 200, "ok", id="all is well"),
        pytest.param(
            FixedHealth(reports=dict.fromkeys(("i0", "i1", "i2"), FULL)), 503, "down", id="no room on any disk"
        ),
        pytest.param(FixedHealth(snapshot(spaced("SAA", "abc"), zones=True)), 200, "degraded", id="a zone is gone"),
        pytest.param(FixedHealth(away={Service.DATABASE: 1000}), 200, "down", id="pushes need no database"),
        pytest.param(FixedHealth(away={Service.REDIS: 1000}), 503, "down", id="without Redis nothing goes"),
        pytest.param(FixedHealth(snapshot([]), is_young=True), 503, "starting", id="nobody has joined yet"),
    ],
)
def test_the_health_status_is_the_same_everywhere(client: Client, health: FixedHealth, ready: int, state: str) -> None:
    verdict = health.verdict
    parts = {"health_checks": HealthChecks([], lambda: 0.0), "source_probe": lambda source: ""}
    with override(health_watch=health, ring_view=FixedRingView(health.facts.ring), **parts):
        response = client.get("/ready")
        reported, status, ring = (client.get(f"/api/v1/{name}").json() for name in ("health", "status", "ring"))
        terminal = client.get("/status", headers={"Accept": "text/plain"}).content.decode().splitlines()
    first, *lines = response.content.decode().splitlines()
    assert response.status_code == ready
    assert lines == verdict.problems if ready == 200 else [first, *lines] == verdict.problems
    assert (first == "ready") == (ready == 200)
    assert verdict.state == state
    assert reported == status["verdict"] == ring["verdict"] == json.loads(json.dumps(verdict.as_json()))
    assert terminal[1 : 1 + len(verdict.lines)] == list(verdict.lines)
    assert ring["problems"] == verdict.problems
    assert (status["health"] == "ok") == (state == "ok")


def test_the_writable_share_accounts_for_rejecting_ingesters(client: Client) -> None:
    health = FixedHealth(reports={"i0": FULL, "i1": FULL})
    with override(health_watch=health, ring_view=FixedRingView(health.facts.ring)):
        assert client.get("/api/v1/ring").json()["writable_share"] == 0.0


class FixedRing:
    """The ring of three ingesters in three zones, as a web process sees it."""

    snapshot = FixedHealth().facts.ring

    def membership(self) -> tuple[Snapshot, Roster]:
        return self.snapshot, NO_ROSTER

    def now_ms(self) -> int:
        return NOW_MS


@pytest.mark.parametrize("action", ["set-read-only", "shutdown", "forget"])
def test_the_reason_an_action_would_be_rejected_is_shown_beforehand(client: Client, action: str) -> None:
    path = f"/api/v1/ring/instances/i1/forecast?action={action}"
    with override(health_watch=FixedHealth(), ring=FixedRing()):
        assert client.get(path).json()["pushes"] == "all"
    with override(health_watch=FixedHealth(reports={"i0": FULL}), ring=FixedRing()):
        then = client.get(path).json()
    assert (then["state"], then["pushes"], then["queries"]) == ("down", "none", "all")
    assert client.get("/api/v1/ring/instances/i1/forecast?action=flush").status_code == 400
