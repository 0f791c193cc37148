"""Retention runs on the real catalogue: what is deleted and when, what stays, and what is never touched."""

import random
from dataclasses import replace

import pytest
from django.test import override_settings

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.maintenance.retention.plan import BlockState, CatalogueBlock, RetentionAction, StateDelays, plan_retention
from ingest.maintenance.retention.service import ClockSkewError, RetentionResult
from ingest.models import AuditEntry, BlockRecord
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.retention_rules import periods_of
from tests.support.catalogue.retention import DAY_NS, DELAY_NS, GRACE_NS, HELD_NS, START_NS, Scene, folder_of, meta

THIRTY_DAYS = 30 * DAY_NS
PERIODS = [
    periods_of(Limits(compactor_blocks_retention_period_ns=period_ns, compactor_retention_rules=rules))
    for period_ns in (0, THIRTY_DAYS)
    for rules in ("", '{env="staging"} 15d', '{env="staging"} 35d', '{env="staging"} 0')
]


def test_without_a_period_nothing_is_deleted(scene: Scene) -> None:
    block = scene.upload(meta(1, 10_000))
    for _ in range(4):
        assert scene.round() == RetentionResult()
        scene.pass_days(2)
    assert scene.readable() == {block.ulid}


def test_an_expired_block_is_hidden_then_deleted_then_its_row_removed_and_a_newer_block_stays(scene: Scene) -> None:
    old, young = scene.upload(meta(1, 31)), scene.upload(meta(2, 25))
    scene.set_period("ours", THIRTY_DAYS)
    assert scene.round() == RetentionResult(marked=1)
    assert scene.readable() == {young.ulid}
    assert len(scene.objects(old)) == 7
    scene.pass_days(0.9)
    assert scene.round() == RetentionResult()
    assert len(scene.objects(old)) == 7
    scene.pass_days(0.1)
    assert scene.round() == RetentionResult(deleted=1, deleted_bytes=600)
    assert scene.objects(old) == []
    assert scene.states() == {old.ulid: "gone", young.ulid: "kept"}
    scene.pass_days(1)
    assert scene.round() == RetentionResult()
    assert scene.states() == {young.ulid: "kept"}
    assert len(scene.objects(young)) == 7
    assert scene.readable() == {young.ulid}


def test_query_totals_match_the_blocks_that_queries_read(scene: Scene) -> None:
    scene.upload(meta(1, 31)), scene.upload(meta(2, 25))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    assert OrmCatalogue().totals("ours", 0, 2**62).blocks == 1


@pytest.mark.parametrize("longer_ns", [0, 60 * DAY_NS])
def test_extending_the_period_within_the_delay_restores_everything(scene: Scene, longer_ns: int) -> None:
    block = scene.upload(meta(1, 31))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    scene.pass_days(0.99)
    scene.set_period("ours", longer_ns)
    scene.pass_days(5)
    assert scene.round() == RetentionResult(unmarked=1)
    assert scene.readable() == {block.ulid}
    assert len(scene.objects(block)) == 7
    assert scene.round() == RetentionResult()


def test_the_default_applies_to_tenants_without_a_period_but_not_to_unlimited_tenants(scene: Scene) -> None:
    ours, theirs = scene.upload(meta(1, 31)), scene.upload(meta(2, 31, "Team B"))
    scene.set_period("ours", 0)
    with override_settings(LIMITS=replace(DEFAULT_LIMITS, compactor_blocks_retention_period_ns=THIRTY_DAYS)):
        for _ in range(3):
            scene.round()
            scene.pass_days(1)
    assert scene.states() == {ours.ulid: "kept"}
    assert len(scene.objects(ours)) == 7
    assert scene.objects(theirs) == []


def test_an_invalid_period_deletes_nothing_and_is_reported(scene: Scene) -> None:
    block = scene.upload(meta(1, 31))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    scene.set_period("ours", DAY_NS // 24)  # as after the maximum head age was raised
    scene.pass_days(5)
    done = scene.round()
    assert (done.unmarked, done.deleted, done.failed) == (1, 0, 1)
    assert "before they are uploaded to the bucket" in done.problems[0]
    assert scene.readable() == {block.ulid}


def test_nothing_but_the_folder_of_the_block_is_touched(scene: Scene) -> None:
    scene.set_period("ours", THIRTY_DAYS)
    old = scene.upload(meta(1, 31))
    beside = [
        f"ours/{old.ulid}x/meta.json",
        f"ours/{old.ulid[:-1]}/profiles.parquet",
        "ours/notes.txt",
        f"theirs/{old.ulid}/meta.json",
        f"{old.ulid}/meta.json",
        f"ours/01{99:024d}/profiles.parquet",  # an unfinished upload
    ]
    for key in beside:
        scene.bucket.put(key, b"mine")
    for _ in range(4):
        scene.round()
        scene.pass_days(1)
    assert sorted(scene.bucket.objects) == sorted(beside)


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        pytest.param({"prefix": "theirs"}, "which belongs to another tenant", id="the folder of another tenant"),
        pytest.param({"max_time_ns": START_NS - 31 * DAY_NS}, "disagree on the tenant, time", id="an older time"),
    ],
)
def test_a_row_that_does_not_match_its_block_deletes_nothing(
    scene: Scene, wrong: dict[str, object], words: str
) -> None:
    block, other = scene.upload(meta(1, 10)), scene.upload(meta(2, 31))
    theirs = f"theirs/{block.ulid}/profiles.parquet"
    scene.bucket.put(theirs, b"theirs")
    scene.set_period("ours", THIRTY_DAYS)
    BlockRecord.objects.filter(ulid=block.ulid).update(**{"max_time_ns": START_NS - 31 * DAY_NS, **wrong})
    scene.round()
    scene.pass_days(1)
    done = scene.round()
    assert (done.deleted, done.failed) == (1, 1)
    assert words in done.problems[0]
    assert len(scene.objects(block)) == 7
    assert scene.bucket.exists(theirs)
    assert scene.objects(other) == []
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    assert scene.round() == RetentionResult(unmarked=1)
    assert scene.readable() == {block.ulid}


def test_a_block_with_a_damaged_meta_is_left_for_inspection(scene: Scene) -> None:
    block = scene.upload(meta(1, 31))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    scene.bucket.objects[folder_of(block) + "meta.json"] = b"{"
    scene.pass_days(1)
    done = scene.round()
    assert (done.deleted, done.failed) == (0, 1)
    assert "its meta.json cannot be read" in done.problems[0]
    assert len(scene.objects(block)) == 7


def test_each_run_that_deleted_something_is_audited(scene: Scene) -> None:
    scene.upload(meta(1, 31)), scene.upload(meta(2, 32)), scene.upload(meta(3, 31, "theirs"))
    for tenant in ("ours", "theirs"):
        scene.set_period(tenant, THIRTY_DAYS)
    for _ in range(4):
        scene.round()
        scene.pass_days(1)
    lines = AuditEntry.objects.filter(action="delete-blocks").order_by("tenant")
    assert [(line.actor, line.tenant, line.outcome) for line in lines] == [
        ("retention", "ours", "done"),
        ("retention", "theirs", "done"),
    ]
    times = "with profiles from 2024-09-02 23:00:00 UTC to 2024-09-03 00:00:00 UTC"
    assert lines[0].detail == f"deleted 2 blocks (1200 bytes) {times.replace('09-02 ', '09-01 ')}"
    assert lines[1].detail == f"deleted 1 block (600 bytes) {times}"


def test_an_implausible_clock_changes_nothing(scene: Scene) -> None:
    scene.upload(meta(1, 31))
    scene.set_period("ours", THIRTY_DAYS)
    with pytest.raises(ClockSkewError, match="301 s apart"):
        scene.round(wall_ns=lambda: scene.now_ns - 301 * 10**9)
    assert set(scene.states().values()) == {"kept"}


def test_a_run_that_is_out_of_time_leaves_the_rest_to_the_next_run(scene: Scene) -> None:
    for number in range(6):
        scene.upload(meta(number, 31))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    scene.pass_days(1)
    looks = iter(range(100))
    done = scene.round(
        wall_ns=lambda: scene.now_ns + next(looks) * 4 * 10**9
    )  # each clock read takes four of the ten seconds
    assert done.is_cut_short
    assert 0 < done.deleted < 6
    assert scene.round().deleted == 6 - done.deleted


def test_a_rebuild_does_not_restore_blocks_pending_deletion(scene: Scene) -> None:
    marked, deleting = scene.upload(meta(1, 31)), scene.upload(meta(2, 31))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    BlockRecord.objects.filter(ulid=deleting.ulid).update(state="deleting")
    scene.bucket.delete(folder_of(deleting) + "meta.json")
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    assert scene.states() == {marked.ulid: "marked", deleting.ulid: "deleting"}
    assert scene.round().deleted == 1
    assert scene.objects(deleting) == []


def test_a_reuploaded_expired_block_stays_hidden_and_is_deleted_again(scene: Scene) -> None:
    block = scene.upload(meta(1, 31))
    scene.set_period("ours", THIRTY_DAYS)
    scene.round()
    scene.pass_days(1)
    scene.round()
    scene.pass_days(0.5)
    scene.upload(block)  # from a WAL that was unavailable
    assert scene.readable() == set()
    scene.pass_days(0.5)
    scene.round()
    assert scene.objects(block) == []
    assert scene.states() == {block.ulid: "gone"}
    scene.pass_days(1)
    scene.round()
    assert scene.states() == {}


def test_the_candidate_query_gives_the_same_plan_as_a_full_scan(scene: Scene) -> None:
    rng = random.Random(7)
    for number in range(300):
        scene.upload(meta(number, rng.choice([10, 30, 31, 40])))
        state, since_ns = rng.choice(list(BlockState)), START_NS - rng.choice([0, 1, 2]) * DAY_NS // 2
        BlockRecord.objects.filter(ulid=meta(number, 0).ulid).update(
            state=state,
            state_since_ms=since_ns // 10**6,
            level=rng.choice([1, 2, 3]),
            retention_rule=rng.choice(["", '{env="staging"}', '{env="of before"}']),
        )
    records = OrmRetention()
    waits = StateDelays(DELAY_NS, GRACE_NS, HELD_NS)
    waited = {state: START_NS - waits.of(state) for state in BlockState}
    for periods in PERIODS:
        everything: list[CatalogueBlock] = [
            CatalogueBlock(
                row.ulid, row.tenant, row.prefix, row.min_time_ns, row.max_time_ns, row.size_bytes,
                BlockState(row.state), row.state_since_ms * 10**6, row.is_superseded, row.level, row.retention_rule,
            )
            for row in BlockRecord.objects.all()
        ]  # fmt: skip
        found = records.candidates("ours", periods, START_NS, waited, 300)
        planned = plan_retention(found, periods, START_NS, waits)
        assert len(planned) == len(found)
        expected = plan_retention(everything, periods, START_NS, waits)
        assert {(one.block.ulid, one.action) for one in planned} == {(one.block.ulid, one.action) for one in expected}
        assert {one.action for one in planned} >= {
            RetentionAction.UNMARK,
            RetentionAction.DELETE,
            RetentionAction.FORGET,
        }, periods
        fewer = records.candidates("ours", periods, START_NS, waited, 5)
        assert 10 <= len(fewer) <= 15
