"""Memory in use is the same from profiles and from roll-ups, also after the profiles are deleted."""

from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from ingest.maintenance.compaction.rebuild import MAX_REBUILDS
from ingest.models import BlockRecord, RollupRecord
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.stacks.columns import SampleType
from ingest.query_executor.messages import ReadOp
from ingest.storage.rollups import schema
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY
from tests.support.catalogue.rollups import START_NS, TENANT, Scene
from tests.support.storage.pushes import Group, samples

HEAP = (SampleType("inuse_space", "bytes"),)
TYPE = parse_profile_type("memory:inuse_space:bytes:cpu:nanoseconds")
DAY = 24 * 60  #: minutes


def held(pod: str, number: int, size: int, version: str = "1.5") -> Group:
    """Return a pod's profile for a minute, timestamped a few seconds into that minute."""
    labels = (("__name__", "memory"), ("pod", pod), ("service_name", "shop"), ("version", version))
    offset_ns = (7 + 2 * (pod == "b")) * 10**9
    time_ns = START_NS + number * 60 * 10**9 + offset_ns
    return Group(samples(main__cache=(size,), main=(size // 4,)), 3 * number + "abc".index(pod), time_ns, labels, HEAP)


@pytest.fixture
def week(scene: Scene) -> Scene:
    """Return the scene with four compacted days. One pod always holds 50 bytes. Two pods of another version hold 100,
    and one replaces the other.
    """
    scene.now_ns = START_NS + 7 * NS_PER_DAY
    for day in range(4):
        minutes = [day * DAY + hour * 60 + minute for hour in (3, 4, 20) for minute in range(0, 60, 5)]
        replaced = [held("a" if minute % DAY < 4 * 60 + 30 else "c", minute, 80, "1.6") for minute in minutes]
        scene.upload([*replaced, *(held("b", minute, 40) for minute in minutes)])
    assert set(scene.compact()) == {"done"}
    return scene


def total(scene: Scene, first_minute: int, last_minute: int) -> int:
    selection = replace(scene.selection(first_minute, last_minute), profile_type=TYPE)
    return scene.querier().merge_stacktraces(selection, 0).value.total


RANGES = [(3 * 60, 3 * 60 + 30), (0, DAY), (0, 30 * DAY)]


def forget_times(scene: Scene, folder: Path) -> None:
    """Rewrite the roll-ups in the format of earlier versions."""
    for key in scene.objects(f"{TENANT}/rollups"):
        (folder / "rollup").write_bytes(scene.bucket.objects[key])
        file = pq.ParquetFile(folder / "rollup")
        earlier = pa.schema([one for one in file.schema_arrow if one.name not in ("stands_ns", "present")])
        with pq.ParquetWriter(folder / "earlier", earlier) as writer:
            for group in range(file.num_row_groups):
                writer.write_table(file.read_row_group(group, columns=earlier.names))
        size = scene.bucket.put(key, folder / "earlier")
        column = "flamegraphs_bytes" if key.endswith(schema.FLAMEGRAPHS_1H) else "size_bytes"
        RollupRecord.objects.filter(ulid=key.split("/")[-2]).update(**{column: size}, gauge_version=0)


def test_a_gauge_is_the_sum_over_instances(week: Scene) -> None:
    assert [total(week, *between) for between in RANGES] == [150] * 3
    week.reads.clear()
    assert (total(week, 0, 30 * DAY), {op for op, _ in week.reads}) == (150, {ReadOp.DIGESTS}), "no profile is read"
    week.retain_blocks(days=30)
    week.retain(days=40)
    assert not BlockRecord.objects.exists()
    assert [total(week, *between) for between in RANGES] == [150] * 3


def test_the_history_of_a_function_has_averages(week: Scene) -> None:
    for step_ms in (MS_PER_HOUR, 24 * MS_PER_HOUR):
        [line] = week.history("cache", profile_type=TYPE, step_ms=step_ms).lines
        assert {(one.self_value, one.total_value, one.whole) for one in line.points} == {(120, 120, 150)}


def test_rollups_of_earlier_versions_count_as_one_process_per_release(week: Scene, tmp_path: Path) -> None:
    forget_times(week, tmp_path)
    assert [total(week, *between) for between in RANGES] == [150] * 3
    assert {op for op, _ in week.reads} >= {ReadOp.DIGESTS, ReadOp.MERGE}, "the profiles are there"
    week.retain_blocks(days=30)
    week.retain(days=40)
    assert [total(week, *between) for between in RANGES] == [150] * 3
    [line] = week.history("cache", profile_type=TYPE).lines
    assert {one.whole for one in line.points} == {150}


def hourly(scene: Scene) -> set[int]:
    """Return the distinct hourly values in the history of the first two days."""
    [line] = scene.history("cache", profile_type=TYPE).lines
    return {one.whole for one in line.points}


@pytest.mark.slow
def test_rollups_of_earlier_versions_are_rebuilt_once(scene: Scene, tmp_path: Path) -> None:
    scene.now_ns = START_NS + 9 * NS_PER_DAY
    for day in range(MAX_REBUILDS + 1):
        scene.upload([held(pod, day * DAY + minute, 80) for pod in "ac" for minute in range(0, 180, 10)])
    scene.compact()
    forget_times(scene, tmp_path)
    assert hourly(scene) == {100}, "two pods count as one"
    assert scene.compact() == ["done"] * (MAX_REBUILDS + 1)
    assert (hourly(scene), scene.compact()) == ({200}, [])


def test_late_profiles_that_fill_gaps_do_not_inflate_a_gauge(scene: Scene) -> None:
    scene.now_ns = START_NS + 7 * NS_PER_DAY
    profiles = [held("a", minute, 80) for minute in range(180)]
    late = profiles[5:50:10]
    scene.upload([one for one in profiles if one not in late])
    scene.compact()
    scene.now_ns += NS_PER_DAY
    scene.upload(late)
    assert total(scene, 0, 30 * DAY) == 100
    assert scene.compact() == ["done", "done"]
    assert (hourly(scene), scene.history("cache", profile_type=TYPE).repeated) == ({100}, ())
    scene.retain_blocks(days=30)
    scene.retain(days=40)
    assert total(scene, 0, 30 * DAY) == 100


@pytest.mark.slow
def test_an_hourly_sender_counts_fully_while_each_block_has_one_of_its_profiles(scene: Scene) -> None:
    scene.now_ns = START_NS + NS_PER_DAY
    for hour in range(6):
        scene.upload([held("c", hour * 60, 40), *(held("a", hour * 60 + minute, 80) for minute in range(60))])
    assert scene.compact() == ["done"] * 6
    assert total(scene, -4 * DAY, DAY) == 150
