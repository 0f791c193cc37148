"""Roll-ups reflect the compacted blocks, count each profile once, and outlive those blocks."""

import pytest

from ingest.adapters.catalogue.deletion_records import new_deletion, save_deletion
from ingest.models import BlockRecord, RollupRecord, Tenant
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import Matcher, parse_selector
from ingest.querier.history import HistoryPoint, Span
from ingest.querier.types import QueryRejectedError, UnavailableError
from ingest.scheduling.cancellation import reading_while
from ingest.storage.files import object_file
from ingest.storage.files.errors import BucketError
from ingest.storage.rollups.schema import CALLS_1H, FUNCTIONS_1H
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY, NS_PER_HOUR
from tests.support.catalogue.rollups import START_MS, START_NS, TENANT, Scene, profile
from tests.support.storage.memory_bucket import MemoryBucket


def test_three_replicas_are_deduplicated_and_possibly_incomplete_hours_are_reported(scene: Scene) -> None:
    scene.upload(profile(minute) for minute in (0, 59, 60, 600))
    assert (scene.history().lines, scene.missing()) == ((), [(0, 48)])
    assert set(scene.compact()) == {"done"}
    [line] = scene.history(group_by=("version",)).lines
    assert line.labels == (("version", "1.5"),)
    assert line.points == [
        HistoryPoint(START_MS, 20, 20, 30, 2),
        HistoryPoint(START_MS + MS_PER_HOUR, 10, 10, 15, 1),
        HistoryPoint(START_MS + 10 * MS_PER_HOUR, 10, 10, 15, 1),
    ]
    assert scene.missing() == [(47, 48)], "the last hour may be on ingesters only"


def test_compacting_hours_into_days_changes_nothing(scene: Scene) -> None:
    scene.upload(profile(minute) for minute in (0, 1, 60))
    scene.upload([profile(1500)])  # a day with only one hour keeps that hour's block
    scene.compact()
    before = scene.history().lines
    scene.now_ns += 3 * NS_PER_DAY
    assert set(scene.compact()) == {"done"}
    assert set(BlockRecord.objects.filter(state="kept").values_list("level", flat=True)) == {2, 3}
    assert scene.history().lines == before
    stored = RollupRecord.objects.filter(state="kept").values_list("ulid", flat=True)
    assert set(stored) == set(BlockRecord.objects.filter(state="kept").values_list("ulid", flat=True))


def test_late_profiles_are_reported_as_missing_until_they_are_added(scene: Scene) -> None:
    scene.upload(profile(minute) for minute in (0, 1, 2))
    scene.compact()
    scene.upload(profile(minute) for minute in (3, *range(60, 100)))
    assert scene.missing() == [(0, 2), (47, 48)]
    scene.compact()
    assert (scene.totals(), scene.missing()) == ({0: 40, 1: 400}, [(47, 48)])


def test_late_replicas_are_deduplicated(scene: Scene) -> None:
    scene.upload([profile(minute) for minute in (*range(30), 70)], owners="ab")
    scene.compact()
    scene.upload([profile(7)], owners="c")
    assert scene.compact() == ["done"]
    assert (scene.totals(), scene.history().repeated) == ({0: 300, 1: 10}, ())
    scene.upload([profile(8), profile(45)], owners="c")
    scene.compact()
    assert scene.totals() == {0: 310, 1: 10}


def test_a_late_replica_stays_if_the_compacted_block_is_damaged(scene: Scene) -> None:
    scene.upload([profile(minute) for minute in range(30)], owners="ab")
    scene.compact()
    [compacted] = BlockRecord.objects.filter(level=2)
    scene.bucket.put(f"{compacted.prefix}/{compacted.ulid}/profiles.parquet", b"damaged")
    scene.upload([profile(7)], owners="c")
    assert scene.compact() == ["done"]
    assert BlockRecord.objects.filter(level=2, min_time_ns=profile(7).time_ns).count() == 1
    assert scene.history().repeated == (Span(START_MS, START_MS + MS_PER_HOUR),)


def test_deleted_profiles_leave_the_history_at_once(scene: Scene) -> None:
    scene.upload([profile(0), profile(1), profile(70), profile(2, version="1.6")])
    scene.compact()
    deletion = new_deletion(TENANT, parse_selector('{pod="1",version="1.5"}'), START_NS, START_NS + NS_PER_HOUR)
    save_deletion(deletion, Actor("admin", "test"))
    assert (scene.totals(), scene.missing()) == ({0: 10, 1: 10}, [(0, 1), (47, 48)])
    scene.now_ns = deletion.created_ms * 10**6 + NS_PER_HOUR
    scene.compact()
    assert (scene.totals(), scene.missing()) == ({0: 20, 1: 10}, [])


def test_hours_compacted_by_an_earlier_version_are_reported_missing_and_not_double_counted(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.compact()
    scene.upload([profile(0), profile(1)])
    scene.compact(make_rollups=lambda blocks, folder: None)
    RollupRecord.objects.update(state="kept")  # an older worker leaves this unchanged
    scene.upload([profile(60)])
    scene.compact()
    assert (scene.totals(), scene.missing()) == ({1: 10}, [(0, 1), (47, 48)])


def test_a_damaged_or_lost_rollup_affects_only_its_hours(scene: Scene) -> None:
    scene.upload(profile(minute) for minute in (0, 60, 120))
    scene.compact()
    first, second, _ = (key for key in scene.objects("team-a/rollups") if key.endswith(FUNCTIONS_1H))
    scene.bucket.put(first, b"damaged")
    scene.bucket.delete(second)
    assert (sum(scene.totals().values()), len(scene.missing())) == (10, 2)


@pytest.mark.parametrize("small_bytes", [0, 1 << 20], ids=["read in parts", "read whole"])
def test_an_unavailable_bucket_is_not_treated_as_damage(
    scene: Scene, small_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(operation: str, key: str) -> None:
        if operation in ("get", "read") and is_down:
            raise BucketError("away", transient=True)

    is_down = False
    scene.bucket = MemoryBucket(before=fail)
    scene.upload([profile(0)])
    scene.compact()
    monkeypatch.setattr(object_file, "SMALL_BYTES", small_bytes)
    assert scene.totals() == {0: 10}
    is_down = True
    with pytest.raises(UnavailableError, match="away"):
        scene.history()


def test_a_cancelled_history_query_stops(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.compact()
    with reading_while(lambda: False), pytest.raises(UnavailableError, match="cancelled the query"):
        scene.history()


def test_the_history_outlives_the_profiles_if_it_has_a_longer_retention(scene: Scene) -> None:
    scene.retain_blocks(days=30, rollup_days=365)
    scene.upload(profile(minute) for minute in (0, 30))
    scene.compact()
    scene.retain(days=40)
    assert not BlockRecord.objects.exists()
    assert scene.totals() == {0: 20}
    assert len(scene.objects("")) == 3
    assert not any(key.endswith(CALLS_1H) for key in scene.objects("")), "route names expire with the profiles"
    scene.retain(days=340)
    assert scene.totals() == {}
    assert (scene.objects(""), RollupRecord.objects.count()) == ([], 0)


def test_the_history_of_a_retention_rule_expires_although_other_profiles_stay_for_ever(scene: Scene) -> None:
    Tenant.objects.create(name=TENANT, compactor_retention_rules='{version="1.6"} 3d')
    scene.upload([profile(0), profile(60, version="1.6")])
    scene.compact()
    scene.retain(days=40)
    assert scene.totals() == {0: 10}
    assert RollupRecord.objects.count() == 1


def test_a_tenant_that_keeps_its_blocks_for_ever_keeps_the_history(scene: Scene) -> None:
    scene.upload([profile(0)])
    scene.compact()
    scene.retain(days=4000)
    assert scene.totals() == {0: 10}


@pytest.mark.parametrize("is_stored", [False, True], ids=["refused", "stored, but the answer is lost"])
def test_a_block_without_its_rollup_is_not_published_and_leftovers_are_deleted(scene: Scene, is_stored: bool) -> None:
    broken = [True]

    def fail(operation: str, key: str) -> None:
        if broken[0] and operation == "put" and "/rollups/" in key:
            raise BucketError("away", transient=True)

    scene.bucket = MemoryBucket(after=fail) if is_stored else MemoryBucket(before=fail)
    scene.upload([profile(0)])
    assert scene.compact() == ["failed"]
    assert set(BlockRecord.objects.filter(state="kept").values_list("level", flat=True)) == {1}
    assert scene.totals() == {}
    assert len(scene.objects("team-a/rollups")) == is_stored
    broken[0] = False
    scene.now_ns += NS_PER_DAY
    assert scene.compact() == ["done"]
    RollupRecord.objects.filter(state="pending").update(state_since_ms=START_MS)  # by the clock of the scene
    scene.retain(days=1)
    assert scene.totals() == {0: 10}
    assert (len(scene.objects("team-a/rollups")), RollupRecord.objects.count()) == (4, 1)


def test_a_label_that_rollups_lack_is_rejected_by_name(scene: Scene) -> None:
    with pytest.raises(QueryRejectedError, match=r"label pod\. Available labels: service_name, version\."):
        scene.history(matchers=(Matcher("pod", "=", "1"),))


def test_cached_totals_follow_the_query_and_the_catalogue(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    caching = scene.service()

    def cached(**options: object):
        with monkeypatch.context() as patch:
            patch.setattr(scene, "service", lambda: caching)
            return scene.history(None, **options)

    queries = [{"start_ms": START_MS + MS_PER_HOUR}, {}, {"matchers": parse_selector('{version="1.6"}')}]
    for minutes in ((0, 60, 1500), (1, 61)):
        scene.upload(profile(minute, version=f"1.{5 + minute % 2}") for minute in minutes)
        for _ in range(2):  # into hours, and then into days
            scene.compact()
            scene.now_ns += 3 * NS_PER_DAY
            assert [cached(**query) for query in queries] == [scene.history(None, **query) for query in queries]
    expected = scene.history(None)
    scene.bucket.objects.clear()
    assert cached() == expected
