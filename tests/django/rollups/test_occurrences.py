"""``GET /api/v1/occurrences`` lists the services and releases in which a function ran, from roll-ups that outlast the
profiles.
"""

from typing import Any

import pytest
from django.test import Client

from ingest.models import BlockRecord, ProfileDeletion, RollupRecord
from ingest.querier import occurrences
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY
from tests.support.catalogue.rollups import START_MS, START_NS, TYPE, Scene, profile
from tests.support.singletons import override


@pytest.fixture
def merged(scene: Scene) -> Scene:
    """Two releases over two days, in the tenant that the requests use."""
    scene.upload([profile(0), profile(61), profile(600, version="1.6")])
    scene.upload([profile(1500, version="1.6")])
    scene.now_ns += NS_PER_DAY
    scene.compact()
    RollupRecord.objects.update(tenant="anonymous")
    BlockRecord.objects.update(tenant="anonymous")
    return scene


def get(scene: Scene, **parameters: object) -> dict[str, Any]:
    with override(history=scene.service()):
        found = Client().get(
            "/api/v1/occurrences", {"from": START_MS, "until": START_MS + 48 * MS_PER_HOUR, **parameters}
        )
    return {"status": found.status_code, **found.json()}


def hours(found: dict[str, Any]) -> list[tuple[str, str, int, int, int]]:
    """Return function, release, first and last hour, and profiles of each line."""
    return [
        (
            one["function"], one["labels"]["version"], (one["from_ms"] - START_MS) // MS_PER_HOUR,
            (one["until_ms"] - START_MS) // MS_PER_HOUR, one["profiles"],
        )
        for one in found["occurrences"]
    ]  # fmt: skip


def test_each_release_has_its_first_and_last_hour(merged: Scene) -> None:
    found = get(merged, function="work")
    assert hours(found) == [("work", "1.5", 0, 2, 2), ("work", "1.6", 10, 26, 2)]
    assert found["occurrences"][0]["labels"] == {"service_name": "shop", "version": "1.5"}
    assert found["occurrences"][0]["profile_types"] == [TYPE, "process_cpu:samples:count:cpu:nanoseconds"]
    assert (found["missing"], found["from_ms"]) == ([], START_MS)


@pytest.mark.parametrize(
    ("parameters", "lines"),
    [
        ({"function": "wor"}, []),
        ({"function": "zzz"}, []),
        ({"function": "wor", "prefix": "true", "query": '{version="1.5"}'}, [("work", "1.5", 0, 2, 2)]),
        ({"function": "m", "prefix": "true", "until": START_MS}, [("main", "1.5", 0, 1, 1)]),
        ({"function": "work", "query": '{__service_name__="other"}'}, []),
        ({"function": "work", "profile_type": TYPE.replace(":cpu", ":wall")}, []),
    ],
)
def test_a_search_matches_a_whole_name_or_a_prefix(
    merged: Scene, parameters: dict[str, object], lines: list[tuple[str, str, int, int, int]]
) -> None:
    assert hours(get(merged, **parameters)) == lines


def test_deleted_profiles_are_not_found(merged: Scene) -> None:
    ProfileDeletion.objects.create(
        tenant="anonymous", selector='{version="1.5"}', start_ns=START_NS, end_ns=START_NS + 1, created_ms=2**50
    )
    found = get(merged, function="work")
    assert hours(found) == [("work", "1.5", 1, 2, 1), ("work", "1.6", 10, 26, 2)]
    assert found["missing"] == [{"from_ms": START_MS, "until_ms": START_MS + MS_PER_HOUR}]


def test_a_name_that_is_too_short_is_rejected(merged: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(occurrences, "MAX_OCCURRENCES", 1)
    found = get(merged, function="m", prefix="true")
    assert (found["status"], found["reason"]) == (400, "bad_request")
    assert "more of the function name" in found["message"]
