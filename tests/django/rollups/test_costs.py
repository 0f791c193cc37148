"""Library and function costs are the same from profiles, blocks and roll-ups, over REST and on the page."""

import re
from dataclasses import replace
from html import unescape
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from django.test import Client

from ingest.models import BlockRecord, RollupRecord
from ingest.query_executor.messages import ReadOp
from ingest.storage.rollups.schema import COSTS
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY, NS_PER_HOUR
from tests.support.catalogue.rollups import START_MS, START_NS, TENANT, TYPE, Scene
from tests.support.profiles.python_stacks import python_stack
from tests.support.singletons import override
from tests.support.site.fakes import default_settings
from tests.support.site.page_text import html_of
from tests.support.storage.pushes import Group, Sample

#: Both ends of the range. The profiles start at its beginning.
HOURS = 96
RANGE = {"from": START_MS, "until": START_MS + HOURS * MS_PER_HOUR}
#: CPU time of one of the four profiles of a service that uses one core on average.
CORE_NS = HOURS * NS_PER_HOUR // 4


def ran(day: int) -> list[Group]:
    """Return a profile of each of two services: ``json`` has 3 cores itself, and 4 with ``re``."""
    stacks = {
        "shop": {"app.main app.reply json.dumps json.encode": 2, "app.main json.loads re.match": 1, "app.main": 1},
        "mail": {"app.main json.dumps": 1, "app.main pickle.loads": 2},
    }
    return [
        Group(
            tuple(Sample(python_stack(stack), (1, cores * CORE_NS)) for stack, cores in its.items()),
            10 * day + number,
            START_NS + day * NS_PER_DAY,
            (("__name__", "process_cpu"), ("service_name", service)),
        )
        for number, (service, its) in enumerate(stacks.items())
    ]


@pytest.fixture
def days(scene: Scene, settings: Any) -> Scene:
    """Three compacted days, and one day that exists only as the three ingesters' replicas."""
    settings.INGEST = replace(settings.INGEST, multitenancy_enabled=True)
    scene.now_ns += 3 * NS_PER_DAY
    for day in range(3):
        scene.upload(ran(day))
    scene.compact()
    scene.upload(ran(3))
    assert RollupRecord.objects.count() == 3
    return scene


def get(scene: Scene, **parameters: object) -> dict[str, Any]:
    with override(querier=scene.querier(), tenant_settings=default_settings()):
        return Client().get("/api/v1/costs", {**RANGE, **parameters}, headers={"X-Scope-OrgID": TENANT}).json()


def page(scene: Scene, **parameters: object) -> str:
    with override(querier=scene.querier(), tenant_settings=default_settings()):
        return html_of(Client().get("/libraries", {**RANGE, "tenant": TENANT, **parameters}).content)


def cores(rows: list[dict[str, Any]], name: str) -> list[tuple[str, float, float]]:
    return [(row[name], row["self_cores"], row["total_cores"]) for row in rows]


LIBRARIES = [("python:json", 3, 4), ("python:pickle", 2, 2), ("python:app", 1, 7), ("python:re", 1, 1)]


def test_rollups_serve_compacted_blocks_and_profiles_serve_the_last_hours(days: Scene) -> None:
    found = get(days)
    assert cores(found["libraries"], "library") == LIBRARIES
    assert (found["cores"], found["service_count"], found["profiles"]) == (7, 2, 8)
    assert [row["services"] for row in found["libraries"]] == [2, 1, 2, 1]
    assert [blocks for op, blocks in days.reads if op is ReadOp.MERGE] == [1]


@pytest.mark.parametrize(
    "parameters", [{}, {"by": "function"}, {"library": "python:json"}, {"service": "mail"}], ids=str
)
@pytest.mark.parametrize("content", [None, b"damaged"])
def test_blocks_give_the_same_result_where_a_rollup_has_no_costs(
    days: Scene, parameters: dict, content: bytes | None
) -> None:
    whole = get(days, **parameters)
    for key in [key for key in days.bucket.list("") if key.endswith(COSTS)]:
        days.bucket.delete(key)
        if content is not None:
            days.bucket.put(key, content)
    assert {**get(days, **parameters), "sources": None} == {**whole, "sources": None}


def test_the_rollups_of_a_week_are_read_once(days: Scene) -> None:
    with override(querier=days.querier(), tenant_settings=default_settings()):
        before = Client().get("/api/v1/costs", RANGE, headers={"X-Scope-OrgID": TENANT}).json()
        for key in [key for key in days.bucket.list("") if key.endswith(COSTS)]:
            days.bucket.delete(key)
        assert Client().get("/api/v1/costs", RANGE, headers={"X-Scope-OrgID": TENANT}).json() == before
    assert [blocks for op, blocks in days.reads if op is ReadOp.MERGE] == [1, 1]


def test_functions_with_the_same_name_in_two_libraries_stay_separate(days: Scene) -> None:
    found = get(days, by="function")["functions"]
    assert [(row["library"], row["function"]) for row in found[:2]] == [
        ("python:json", "encode"),
        ("python:pickle", "loads"),
    ]
    assert (found[1]["total_cores"], found[1]["services"]) == (2, None)


def test_a_service_lists_only_its_own_functions(days: Scene) -> None:
    assert cores(get(days, by="function", service="mail")["functions"], "function") == [
        ("loads", 2, 2),
        ("dumps", 1, 1),
    ]


def test_a_library_has_its_services_functions_and_callers(days: Scene) -> None:
    found = get(days, library="python:json")
    assert cores([found["chosen"]], "library") == LIBRARIES[:1]
    assert cores(found["services"], "service") == [("shop", 2, 3), ("mail", 1, 1)]
    assert [row["function"] for row in found["services"]] == ["encode", "dumps"]
    assert cores(found["functions"], "function") == [("encode", 2, 2), ("dumps", 1, 3), ("loads", 0, 1)]
    callers = [(row["function"], row["total_cores"], row["services"]) for row in found["callers"]]
    assert callers == [("main", 2, 2), ("reply", 2, 1)]


def test_a_function_has_its_services_and_callers(days: Scene) -> None:
    found = get(days, library="python:json", function="dumps", order="total", limit=1)
    assert cores([found["chosen"]], "function") == [("dumps", 1, 3)]
    assert cores(found["services"], "service") == [("shop", 0, 2)]
    assert (found["callers"][0]["function"], found["counts"]) == ("reply", {"services": 2, "callers": 2})


def test_averages_begin_with_the_first_profile(days: Scene) -> None:
    found = get(days, **{"from": START_MS - 20 * 24 * MS_PER_HOUR})
    assert (found["from_ms"], found["cores"]) == (START_MS, 7)


def test_costs_outlast_the_profiles_and_unusable_rollups_are_named(days: Scene) -> None:
    rolled_up = list(RollupRecord.objects.order_by("min_time_ns").values_list("ulid", flat=True))
    BlockRecord.objects.filter(ulid__in=rolled_up).delete()
    assert cores(get(days)["libraries"], "library") == LIBRARIES
    days.bucket.delete(f"{TENANT}/rollups/{rolled_up[1]}/{COSTS}")
    assert get(days)["sources"]["missing"] == [{"name": f"rollups/{rolled_up[1]}", "reason": "has no costs"}]
    assert "this page cannot use their roll-ups" in page(days)


def test_monthly_costs_are_shown_if_a_price_is_set(days: Scene, settings: Any) -> None:
    assert get(days)["libraries"][0]["self_per_month"] is None
    assert "per month" not in page(days)
    settings.INGEST = replace(settings.INGEST, core_hour_price=0.04, currency="EUR")
    assert get(days)["libraries"][0]["self_per_month"] == pytest.approx(3 * 730 * 0.04)
    assert "87.60 EUR" in page(days)


def test_the_page_summarizes_costs_and_links_to_the_source_in_the_same_tenant(days: Scene) -> None:
    text = page(days, library="python:json")
    assert "<code>json</code> takes 4.00 cores in 2 services; its own code takes 3.00." in text
    [address] = re.findall(r'<a href="([^"]+)">reply</a>', text)
    parameters = {name: value for name, (value,) in parse_qs(urlsplit(unescape(address)).query).items()}
    times = {name: str(value) for name, value in RANGE.items()}
    place = {"fn": "reply", "tenant": TENANT}
    assert parameters == {"query": '{service_name="shop"}', "type": TYPE, **times, **place}


@pytest.mark.parametrize(
    ("parameters", "said"),
    [
        ({"from": "yesteryear"}, "is not a time"),
        ({"function": "dumps"}, "requires the parameter `library`"),
        ({"library": "python:<b>"}, "<code>&lt;b&gt;</code> took no CPU time"),
        ({"tenant": "other"}, "No CPU time in this time range"),
    ],
)
def test_the_page_explains_why_it_has_no_figures(days: Scene, parameters: dict, said: str) -> None:
    assert said in page(days, **parameters)


def test_the_average_of_a_service_begins_with_its_own_first_profile(scene: Scene, settings: Any) -> None:
    settings.INGEST = replace(settings.INGEST, multitenancy_enabled=True)
    shop, mail = ran(0)
    scene.upload([shop, replace(mail, time_ns=START_NS + NS_PER_HOUR // 2)])
    scene.compact()
    found = get(scene, service="mail")
    assert (found["from_ms"], "rollups" in found["sources"]["asked"]) == (START_MS + MS_PER_HOUR // 2, True)


def test_costs_remain_when_retention_has_deleted_every_profile(days: Scene) -> None:
    days.compact()
    days.retain_blocks(7)
    days.retain(30)
    assert not BlockRecord.objects.filter(state="kept").exists()
    assert cores(get(days)["libraries"], "library") == LIBRARIES
