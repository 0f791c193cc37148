"""Compaction jobs on the real catalogue: what queries see before, during and after a job, and what
invalidates a job.
"""

import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import LEASE_SECONDS, MAX_FAILURES
from ingest.maintenance.compaction.plan import HOURS_STAY_NS, PlanLimits
from ingest.maintenance.compaction.planner import Planner
from ingest.maintenance.compaction.ports import Claim, CompactionDatabaseError, LocalSource
from ingest.models import BlockRecord, CompactionJob
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import BlockMeta
from ingest.storage.merge.duplicates import RowKeys
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.catalogue.compaction import START_NS, Clocked, Scene, SetMerger
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.waiting import HANG_SECONDS

PROFILES = list(range(40, 100))
LEASE_NS = LEASE_SECONDS * 10**9
#: After this delay, the hours of a day are compacted.
DAYS_NS = HOURS_STAY_NS + NS_PER_DAY


class Meddling(SetMerger):
    """Runs a callback in the middle of a compaction."""

    def __init__(self, happens: Callable[[Sequence[LocalSource]], None]) -> None:
        super().__init__()
        self.happens = happens

    def merge(
        self,
        sources: Sequence[LocalSource],
        deletions: Sequence[Deletion],
        window_ns: int,
        scratch: Path,
        duplicates: RowKeys,
    ) -> list[BlockMeta]:
        self.happens(sources)
        return super().merge(sources, deletions, window_ns, scratch, duplicates)


def test_three_replicas_become_hourly_blocks_and_then_daily_blocks(scene: Scene, replicas: list[str]) -> None:
    assert scene.visible() == sorted(PROFILES * 3)
    assert scene.run(scene.plan()[0]) is not None
    assert scene.visible() == PROFILES
    stored = BlockRecord.objects.filter(state="kept")
    assert [(row.level, row.owner, row.profiles) for row in stored.order_by("min_time_ns")] == [
        (2, "(compacted)", 20),
        (2, "(compacted)", 40),
    ]
    scene.now_ns += DAYS_NS
    assert scene.compact() == ["done"]
    assert [(row.level, row.profiles) for row in stored] == [(3, 60)]
    assert scene.visible() == PROFILES
    assert not CompactionJob.objects.exists()
    assert scene.compact() == []


def superseded(tenant: str, start_ns: int, end_ns: int) -> set[str]:
    return {block.part_id for block in OrmCatalogue().superseded(tenant, start_ns, end_ns)}


def test_replaced_blocks_are_listed_until_no_ingester_can_have_them(scene: Scene, replicas: list[str]) -> None:
    assert superseded("ours", 0, 2**62) == set()
    scene.compact()
    assert superseded("ours", 0, 2**62) == set(replicas)
    assert superseded("theirs", 0, 2**62) == set()
    assert superseded("ours", 0, START_NS) == set()
    BlockRecord.objects.filter(ulid=replicas[0]).update(state="deleting")
    BlockRecord.objects.filter(ulid=replicas[1]).update(state="gone")
    assert superseded("ours", 0, 2**62) == set(replicas)
    scene.retain()
    assert superseded("ours", 0, 2**62) == set()


def test_blocks_that_retention_deleted_do_not_count_as_replaced(scene: Scene) -> None:
    BlockRecord.objects.filter(ulid=scene.upload([1])).update(state="deleting")
    assert superseded("ours", 0, 2**62) == set()


def test_only_replaced_blocks_are_deleted_after_the_grace_period(scene: Scene, replicas: list[str]) -> None:
    scene.compact()
    assert all(scene.bucket.exists(f"ours/{ulid}/meta.json") for ulid in replicas)
    scene.retain()
    assert set(scene.states().values()) == {"kept"}
    assert len(scene.bucket.objects) == 7 * len(scene.states())
    assert scene.visible() == PROFILES


def test_a_late_replica_is_compacted_separately_and_never_stays_duplicated(scene: Scene, replicas: list[str]) -> None:
    scene.compact()
    scene.upload([45, 46], "ingester-3")
    scene.compact()
    assert scene.visible() == sorted([*PROFILES, 45, 46])
    scene.now_ns += DAYS_NS
    scene.compact()
    assert scene.visible() == PROFILES


@pytest.mark.parametrize("state", ["marked", "deleting", "superseded"])
def test_a_source_that_is_removed_meanwhile_invalidates_the_job(scene: Scene, replicas: list[str], state: str) -> None:
    rows = BlockRecord.objects.filter(ulid=replicas[0])
    scene.merger = Meddling(lambda _: rows.update(state=state))
    done = scene.run(scene.plan()[0])
    assert done is not None
    assert (done.outcome, done.reason) == ("void", "A source block was deleted or replaced while the job ran.")
    assert scene.states() == dict.fromkeys(replicas, "kept") | {
        replicas[0]: state, f"02{1:024d}": "deleting", f"02{2:024d}": "deleting"
    }  # fmt: skip
    assert scene.visible() == sorted(PROFILES * 2)
    assert not CompactionJob.objects.exists()


def test_a_source_removed_before_the_job_starts_costs_no_compaction(scene: Scene, replicas: list[str]) -> None:
    job = scene.plan()[0]
    BlockRecord.objects.filter(ulid=replicas[0]).update(state="marked")
    done = scene.run(job, bucket=MemoryBucket())
    assert done is not None
    assert done.outcome == "void"


def test_a_worker_that_lost_its_job_changes_nothing(scene: Scene, replicas: list[str]) -> None:
    job = scene.plan()[0]
    other = Scene(scene.folder / "other", scene.bucket)
    other.merger.made = 100

    def overtake(_: object) -> None:
        scene.now_ns += LEASE_NS
        other.now_ns = scene.now_ns
        assert other.plan() == [job]
        done = other.run(job)
        assert done is not None
        assert done.outcome == "done"

    scene.merger = Meddling(overtake)
    done = scene.run(job)
    assert done is not None
    assert (done.outcome, done.reason) == ("void", "Another worker has claimed the job.")
    assert scene.visible() == PROFILES


def test_the_job_of_a_killed_worker_is_resent_within_a_minute_and_backs_off_after_a_second_kill(
    scene: Scene, replicas: list[str], settings: Any
) -> None:
    planning = Planner(scene.jobs, PlanLimits(0, 1 << 20, 50), at_once=1)
    tick_ns = round(settings.INGEST.tick_seconds * 1e9)

    def seconds_until_sent() -> float:
        """Let a worker claim the job and then stop renewing its lease."""
        assert scene.jobs.claim(job) is not None
        killed_ns = scene.now_ns
        scene.now_ns -= 1_000_000  # ticks arrive at the worst times
        while not planning.resume() and not (scene.now_ns - killed_ns > 60 * 10**9 and planning.round()):
            scene.now_ns += tick_ns
        return (scene.now_ns - killed_ns) / 1e9

    (job,) = scene.plan()
    assert seconds_until_sent() <= 45
    assert seconds_until_sent() >= 600
    done = scene.run(job)
    assert done is not None
    assert (done.outcome, scene.visible()) == ("done", PROFILES)


def test_an_import_of_several_days_is_compacted_into_days_immediately(scene: Scene) -> None:
    days = [range(day * 1440 + 30, (day + 1) * 1440 + 30, 20) for day in range(3)]  # each block overlaps the next
    for times in days:
        for number in range(3):
            scene.upload(times, f"ingester-{number}")
    scene.now_ns += 4 * DAYS_NS
    assert set(scene.compact()) == {"done"}
    assert scene.visible() == [time for times in days for time in times]
    assert not BlockRecord.objects.filter(level=2).exists()
    assert set(BlockRecord.objects.filter(state="kept").values_list("level", flat=True)) == {3}


def test_a_job_is_claimed_once_and_a_lost_message_is_resent(scene: Scene, replicas: list[str]) -> None:
    (job,) = scene.plan()
    assert scene.plan() == []
    claim = scene.jobs.claim(job)
    assert claim is not None
    assert scene.jobs.claim(job) is None
    assert scene.jobs.running() == {(job, 1)}
    scene.now_ns += LEASE_NS - 1_000_000
    scene.jobs.renew(claim)
    scene.now_ns += LEASE_NS - 1_000_000
    assert scene.plan() == []
    assert scene.jobs.running() == {(job, 1)}
    CompactionJob.objects.update(state="sent")
    scene.now_ns += 600 * 10**9
    assert scene.plan() == [job]


def test_a_worker_keeps_renewing_its_lease_during_a_database_outage(scene: Scene, replicas: list[str]) -> None:
    tried = threading.Semaphore(0)

    class Unavailable(Clocked):
        def renew(self, claim: Claim) -> None:
            tried.release()
            raise CompactionDatabaseError("away")

    def wait(_: object) -> None:
        assert all(tried.acquire(timeout=HANG_SECONDS) for _ in range(3))

    scene.merger, scene.renew_seconds = Meddling(wait), 0.01
    done = scene.run(scene.plan()[0], Unavailable(lambda: scene.now_ns))
    assert done is not None
    assert done.outcome == "done"


def test_after_three_failures_a_job_is_quarantined_for_a_day_and_its_sources_stay(
    scene: Scene, replicas: list[str]
) -> None:
    def fail(_: object) -> None:
        raise ValueError("too many\nstacks")

    scene.merger = Meddling(fail)
    outcomes = []
    for _ in range(MAX_FAILURES):
        outcomes += scene.compact()
        scene.now_ns += 3600 * 10**9
    assert outcomes == ["failed", "failed", "set aside"]
    assert scene.visible() == sorted(PROFILES * 3)
    (aside,) = scene.jobs.jobs()
    assert str(aside).endswith("of ours, hour 2024-10-04 01:00:00, failed 3 times: too many stacks")
    scene.merger = SetMerger()
    assert scene.compact() == []
    assert scene.jobs.retry(aside.job + 1) == 0
    scene.now_ns += DAYS_NS
    assert scene.compact()[0] == "done"
    assert scene.visible() == PROFILES


def test_only_the_damaged_block_is_quarantined(scene: Scene, replicas: list[str]) -> None:
    def find(sources: Sequence[LocalSource]) -> None:
        if any(source.meta.ulid == replicas[1] for source in sources):
            raise BlockDamagedError(replicas[1], "stacks.parquet", "is cut off")

    scene.merger = Meddling(find)
    assert scene.compact() == ["set aside", "done"]
    assert scene.visible() == sorted(PROFILES * 2)
    assert scene.states()[replicas[1]] == "kept"
    assert scene.jobs.retry(None) == 1


def test_a_compaction_that_lost_data_replaces_nothing(scene: Scene, replicas: list[str]) -> None:
    class Forgetful(SetMerger):
        def merge(
            self,
            sources: Sequence[LocalSource],
            deletions: Sequence[Deletion],
            window_ns: int,
            scratch: Path,
            duplicates: RowKeys,
        ) -> list[BlockMeta]:
            return super().merge(sources, deletions, window_ns, scratch, duplicates)[1:]

    scene.merger = Forgetful()
    done = scene.run(scene.plan()[0])
    assert done is not None
    assert done.outcome == "failed"
    assert "rows, but its sources have [60, 60, 60]" in done.reason
    assert scene.visible() == sorted(PROFILES * 3)


def test_no_compaction_starts_on_a_full_disk(scene: Scene, replicas: list[str]) -> None:
    scene.free_bytes = 1000
    done = scene.run(scene.plan()[0])
    assert done is not None
    assert done.outcome == "failed"
    assert "0 MiB free" in done.reason
    assert list((scene.folder / "scratch").iterdir()) == []


def test_scratch_files_of_a_killed_process_are_removed_by_the_next_job(scene: Scene, replicas: list[str]) -> None:
    left = scene.folder / "scratch" / "7-1" / "merged"
    left.mkdir(parents=True)
    scene.compact()
    assert list((scene.folder / "scratch").iterdir()) == []


def test_a_rebuild_shows_neither_replaced_blocks_nor_unfinished_ones(scene: Scene, replicas: list[str]) -> None:
    during: list[list[int]] = []

    def rebuild(operation: str, key: str) -> None:
        rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
        during.append(scene.visible())

    bucket = MemoryBucket(after=rebuild)
    bucket.objects = scene.bucket.objects
    scene.run(scene.plan()[0], bucket=bucket)
    assert set(map(tuple, during)) == {tuple(sorted(PROFILES * 3))}
    assert len(during) > 14
    rebuild("", "")
    assert scene.visible() == PROFILES


def test_a_rebuild_of_a_lost_catalogue_shows_sources_or_their_replacements(scene: Scene, replicas: list[str]) -> None:
    scene.compact()
    rows = BlockRecord.objects.all()
    rows.delete()
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    assert scene.visible() == sorted(PROFILES * 3)
    rows.delete()
    for key in [key for key in scene.bucket.objects if replicas[0] in key]:
        scene.bucket.delete(key)
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    assert set(scene.visible()) == set(PROFILES)
    assert "kept" in {state for ulid, state in scene.states().items() if ulid.startswith("02")}
    scene.compact()
    scene.now_ns += DAYS_NS
    scene.compact()
    assert scene.visible() == PROFILES
