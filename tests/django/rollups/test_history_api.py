"""The history of a function over REST and for coding agents."""

from django.test import Client

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.toolbox import Tools
from ingest.models import BlockRecord, RollupRecord
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY
from tests.support.catalogue.rollups import START_MS, TENANT, TYPE, Scene, profile
from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import MemoryQuerier, default_settings


def test_the_rest_route_returns_the_history_of_a_service(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.upload([profile(1500)])
    scene.now_ns += NS_PER_DAY
    scene.compact()
    parameters = {"function": "work", "profile_type": TYPE, "from": START_MS, "until": START_MS + 48 * MS_PER_HOUR}
    with override(history=scene.service()):
        before = Client().get("/api/v1/history", parameters)
        RollupRecord.objects.update(tenant="anonymous")
        BlockRecord.objects.update(tenant="anonymous")
        found = Client().get("/api/v1/history", {**parameters, "query": '{service_name="shop"}', "step": "1d"})
        other = Client().get("/api/v1/history", {**parameters, "query": '{service_name="other"}'})
    assert (before.status_code, before.json()["series"]) == (200, []), "these are another tenant's"
    assert found.status_code == 200, found.content
    point = {"self_value": 10, "total_value": 10, "whole": 15, "profiles": 1}
    days = [{"timestamp_ms": START_MS + day * 24 * MS_PER_HOUR, **point} for day in (0, 1)]
    assert found.json() == {
        "unit": "nanoseconds",
        "in_use": False,
        "step_ms": 24 * MS_PER_HOUR,
        "from_ms": START_MS,
        "until_ms": START_MS + 48 * MS_PER_HOUR,
        "missing": [],
        "repeated": [],
        "series": [{"labels": {}, "points": days}],
    }
    assert other.json()["series"] == []


def test_releases_of_a_month_are_read_from_rollups(scene: Scene) -> None:
    """The profiles themselves are gone, so the result can only come from roll-ups."""
    scene.upload([profile(minute, version=version) for minute, version in ((0, "1.4"), (900, "1.4"), (1200, "1.5"))])
    scene.now_ns += NS_PER_DAY
    scene.compact()
    RollupRecord.objects.update(tenant="anonymous")
    BlockRecord.objects.update(tenant="anonymous")
    month = {"profile_type": TYPE, "from": START_MS, "until": START_MS + 4 * 24 * MS_PER_HOUR}
    parts = {"history": scene.service(), "querier": MemorySources().querier(), "tenant_settings": default_settings()}
    with override(**parts):
        found = Client().get("/api/v1/releases", {**month, "query": '{service_name="shop"}'}).json()
    assert found["label"] == "version"
    assert found["releases"] == [
        {"service_name": "shop", "value": "1.5", "first_seen_ms": START_MS + 20 * MS_PER_HOUR, "before": "1.4"}
    ]


def test_a_range_of_weeks_is_served_from_rollups(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.upload([profile(1500)])
    scene.now_ns += NS_PER_DAY
    scene.compact()
    tools = Tools(Caller((TENANT,), True, "http://here", scene.now_ns), "1")
    parameters = {"service": "shop", "from": START_MS, "until": START_MS + 49 * 3_600_000}
    with override(history=scene.service(), querier=MemoryQuerier([], 0)):
        found = tools.call("function_history", {**parameters, "function": "work"})
        unknown = tools.call("function_history", {**parameters, "function": "wor"})
    assert found is not None
    lines = found["content"][0]["text"].splitlines()
    assert lines[1:5] == [
        "Its share including callees stays between 66.7% and 66.7%.",
        "Start of the step (UTC), self, total:",
        "2024-10-04 00:00  66.7%  66.7%",
        "2024-10-05 01:00  66.7%  66.7%",
    ]
    assert lines[-1].endswith("tenant=team-a")
    assert unknown is not None
    assert "Give its full name" in unknown["content"][0]["text"]
