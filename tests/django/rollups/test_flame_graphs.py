"""Flame graphs of long ranges come from roll-ups, match the profiles, and outlive the profiles."""

import sys
from collections.abc import Callable
from copy import copy
from typing import NamedTuple

import pytest
from django.apps import apps
from django.db.models import Model

from ingest.adapters.catalogue.deletion_records import new_deletion
from ingest.models import BlockRecord, RollupRecord
from ingest.profiles.labels.selector import parse_selector
from ingest.query_executor.messages import ReadOp
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.catalogue.rollups import START_NS, TENANT, Scene, profile
from tests.support.storage.pushes import read_names

DAY = 24 * 60  #: minutes
WEEK = 7 * DAY
#: Some hours of each of six days, with two profiles per hour. Each profile has a total of 15.
MINUTES = [day * DAY + hour * 60 + minute for day in range(6) for hour in (0, 1, 20) for minute in (10, 50)]


class Merged(NamedTuple):
    """The persistent state of compacted blocks."""

    objects: dict[str, bytes]
    rows: list[Model]
    new_ulid: Callable[[], str]


@pytest.fixture(scope="module")
def merged() -> list[Merged]:
    """Return a cache for the blocks that the first test compacts, because each test has its own database."""
    return []


@pytest.fixture
def week(scene: Scene, merged: list[Merged]) -> Scene:
    """Return the scene with six compacted days, whose profiles alternate between two versions."""
    scene.now_ns = START_NS + 9 * NS_PER_DAY
    if merged:
        [made] = merged
        scene.bucket.objects, scene.new_ulid = dict(made.objects), made.new_ulid
        for row in made.rows:
            copy(row).save()
        return scene
    for at in range(0, len(MINUTES), 6):
        scene.upload(profile(minute, version="1.5" if minute % 60 == 10 else "1.6") for minute in MINUTES[at : at + 6])
    assert set(scene.compact()) == {"done"}
    rows = [row for model in apps.get_app_config("ingest").get_models() for row in model.objects.all()]
    merged.append(Merged(dict(scene.bucket.objects), rows, scene.new_ulid))
    return scene


def merged_blocks(scene: Scene) -> int:
    """Return from how many blocks rows were read since the last call."""
    found = sum(blocks for op, blocks in scene.reads if op is ReadOp.MERGE)
    scene.reads.clear()
    return found


def delete(scene: Scene, selector: str, first_minute: int, last_minute: int) -> None:
    minute_ns = NS_PER_HOUR // 60
    times = (START_NS + minute * minute_ns for minute in (first_minute, last_minute + 1))
    row = new_deletion(TENANT, parse_selector(selector), *times)
    row.created_ms = scene.now_ns // 10**6
    row.save()


@pytest.mark.parametrize("selector", ["{}", '{service_name="shop", version="1.6"}', '{version!="1.6"}'])
def test_rollup_graphs_equal_profile_graphs_and_range_edges_are_read_from_blocks(week: Scene, selector: str) -> None:
    first, last = 55, 5 * DAY + 90  # the first and the last day are partial
    result = week.flame_graph(first, last, selector)
    assert "rollups" in result.sources.asked
    assert merged_blocks(week) == 2
    raw = week.querier().merge_by_name(week.selection(first, last, selector), None)
    assert merged_blocks(week) == 6
    assert (result.value.total, result.profiles) == (sum(read_names(raw.value).values()), raw.profiles)
    assert result.value.names == ["total", "main", "work"]
    assert result.sources.resolution_ms == 0


def test_a_process_reads_each_roll_up_once(week: Scene) -> None:
    querier, selection = week.querier(), week.selection(0, WEEK)
    first = querier.merge_stacktraces(selection, 0).value
    for key in week.objects(f"{TENANT}/rollups"):
        week.bucket.delete(key)
    again = querier.merge_stacktraces(selection, 0).value
    assert (again.total, again.names, merged_blocks(week)) == (first.total, first.names, 0)
    assert [level.tolist() for level in again.levels] == [level.tolist() for level in first.levels]


def test_queries_that_roll_ups_cannot_serve_use_the_profiles(week: Scene) -> None:
    for selector, last in (('{pod="10"}', WEEK), ("{}", 2 * DAY)):
        result = week.flame_graph(0, last, selector)
        assert "rollups" not in result.sources.asked
        assert result.value.total == 15 * (1 if "pod" in selector else 12)


def test_late_replicas_are_deduplicated_and_late_profiles_are_counted(week: Scene) -> None:
    week.upload([profile(10), profile(11)])
    querier = week.querier()
    totals = [querier.merge_stacktraces(week.selection(0, WEEK), 0).value.total for _ in range(4)]
    assert totals == [15 * (len(MINUTES) + 1)] * 4
    assert merged_blocks(week) == 4, "each query reads only the late block; the compacted copy comes from its roll-up"


def test_deleted_profiles_are_in_no_flame_graph_before_and_after_they_are_removed(week: Scene) -> None:
    delete(week, '{pod="10"}', 0, DAY)
    left = 15 * (len(MINUTES) - 1)
    assert (week.flame_graph(0, WEEK).value.total, merged_blocks(week)) == (left, 1)
    week.now_ns += NS_PER_HOUR
    assert week.compact() == ["done"]
    assert (week.flame_graph(0, WEEK).value.total, merged_blocks(week)) == (left, 0)


def test_hourly_data_stays_when_the_profiles_expire(week: Scene) -> None:
    week.retain_blocks(days=30)
    week.retain(days=40)
    assert not BlockRecord.objects.exists()
    whole = week.flame_graph(0, WEEK)
    assert (whole.value.total, whole.profiles) == (15 * len(MINUTES), len(MINUTES))
    assert whole.sources.resolution_ms == 3_600_000
    assert week.flame_graph(20, 30).value.total == 30, "an hour counts whole"
    assert week.flame_graph(90, DAY).value.total == 15 * 4
    assert week.flame_graph(0, WEEK, '{pod="10"}').value.total == 0


def test_hours_of_expired_blocks_are_omitted_if_they_may_have_deleted_profiles(week: Scene) -> None:
    week.retain_blocks(days=30)
    delete(week, '{pod="none"}', 0, DAY)
    week.now_ns += NS_PER_HOUR
    assert week.compact() == ["done"]
    week.retain(days=40)
    assert week.flame_graph(0, WEEK).value.total == 15 * len(MINUTES), "a merge saw that none is deleted"
    delete(week, '{version="1.7"}', 0, WEEK)
    assert week.flame_graph(0, WEEK).value.total == 15 * len(MINUTES)
    delete(week, '{pod="10", version="1.5"}', 0, 30)
    assert week.flame_graph(0, WEEK).value.total == 15 * (len(MINUTES) - 1)


def test_a_lost_file_is_harmless_while_profiles_exist_and_is_reported_afterwards(week: Scene) -> None:
    lost = RollupRecord.objects.filter(state="kept")[0].ulid
    week.bucket.delete(f"{TENANT}/rollups/{lost}/{FLAMEGRAPHS_1H}")
    assert week.flame_graph(0, WEEK).value.total == 15 * len(MINUTES)
    week.retain_blocks(days=30)
    week.retain(days=40)
    result = week.flame_graph(0, WEEK)
    assert result.value.total == 15 * (len(MINUTES) - 6)
    assert [one.name for one in result.sources.missing] == [f"rollups/{lost}"]


def test_a_flame_graph_queries_the_catalogue_with_raw_sql(scene: Scene) -> None:
    """Django takes longer to build one query than an ingester takes to serve a small request."""
    called: set[str] = set()
    sys.setprofile(lambda frame, event, _: called.add(frame.f_code.co_qualname))
    try:
        scene.flame_graph(0, 60)
    finally:
        sys.setprofile(None)
    assert "OrmRollups.flamegraphs" in called
    assert "SQLCompiler.as_sql" not in called
