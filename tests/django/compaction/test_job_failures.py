"""A compaction job may fail or be killed at any point."""

import itertools
import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import pytest
from django.db import transaction

from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.maintenance.compaction.ports import Claim, LocalSource
from ingest.models import BlockRecord, CompactionJob
from ingest.storage.block.meta import BlockMeta
from ingest.storage.files.errors import BucketError
from ingest.storage.merge.duplicates import RowKeys
from ingest.storage.parts.deletions import Deletion
from tests.support.catalogue.compaction import Clocked, Scene, SetMerger
from tests.support.storage.memory_bucket import MemoryBucket

PROFILES = list(range(40, 100))


class Fuse:
    """Raises at the given fault point. There is one fault point before and one after each call."""

    def __init__(self, at: int, error: BaseException) -> None:
        self.left = at
        self.error = error

    def burn(self, *_: object) -> None:
        self.left -= 1
        if self.left == -1:
            raise self.error


class Fused(Clocked):
    """Jobs whose writes are fault points."""

    fuse: Fuse

    def claim(self, job: int) -> Claim | None:
        self.fuse.burn()
        taken = super().claim(job)
        self.fuse.burn()
        return taken

    def register(self, claim: Claim, outputs: Sequence[BlockMeta], prefix: str) -> None:
        self.fuse.burn()
        super().register(claim, outputs, prefix)
        self.fuse.burn()

    def commit(self, claim: Claim, outputs: Sequence[BlockMeta]) -> None:
        self.fuse.burn()
        super().commit(claim, outputs)
        self.fuse.burn()


class FusedMerger(SetMerger):
    """A merger that is a fault point."""

    fuse: Fuse

    def merge(
        self,
        sources: Sequence[LocalSource],
        deletions: Sequence[Deletion],
        window_ns: int,
        scratch: Path,
        duplicates: RowKeys,
    ) -> list[BlockMeta]:
        self.fuse.burn()
        made = super().merge(sources, deletions, window_ns, scratch, duplicates)
        self.fuse.burn()
        return made


def broken_job(scene: Scene, job: int, fuse: Fuse) -> None:
    """Run a job until the fault is injected or the job finishes."""
    bucket = MemoryBucket(before=fuse.burn, after=fuse.burn)
    bucket.objects = scene.bucket.objects
    jobs = Fused(lambda: scene.now_ns)
    jobs.fuse = fuse
    scene.merger = FusedMerger()
    scene.merger.fuse = fuse
    with suppress(type(fuse.error)):
        scene.run(job, jobs, bucket)


def remains(scene: Scene) -> tuple[object, ...]:
    """Return the persistent state, which is all that later processes see."""
    blocks = BlockRecord.objects.order_by("ulid").values_list("ulid", "state", "state_since_ms", "is_superseded")
    jobs = CompactionJob.objects.values_list("state", "sources", "token", "until_ms", "failures")
    scratch = sorted(path.name for path in scene.folder.glob("scratch/*"))
    return sorted(scene.bucket.objects), list(blocks), list(jobs), scratch


def check_that_others_finish(scene: Scene) -> None:
    assert scene.visible() in (PROFILES, sorted(PROFILES * 3))
    scene.merger = SetMerger()
    scene.merger.made = 50
    for _ in range(2):  # the first time is after the lease expires, and the second is after the retry delay
        scene.now_ns += 3600 * 10**9
        scene.compact()
    assert scene.visible() == PROFILES
    scene.retain(days=1)
    assert scene.visible() == PROFILES
    assert set(scene.states().values()) == {"kept"}
    assert len(scene.bucket.objects) == 7 * len(scene.states())
    assert scene.jobs.jobs() == []


@pytest.mark.slow
@pytest.mark.parametrize("error", [BucketError("away", transient=True), MemoryError()], ids=repr)
def test_no_failure_of_a_job_loses_or_duplicates_data(scene: Scene, replicas: list[str], error: BaseException) -> None:
    (job,) = scene.plan()
    objects, now_ns = scene.bucket.objects, scene.now_ns
    seen: list[tuple[object, ...]] = []
    for at in itertools.count():
        scene.bucket.objects, scene.now_ns = dict(objects), now_ns
        fuse = Fuse(at, error)
        with transaction.atomic():
            broken_job(scene, job, fuse)
            if (left := remains(scene)) not in seen:  # most calls only read
                seen.append(left)
                check_that_others_finish(scene)
            transaction.set_rollback(True)
        if fuse.left >= 0:
            break
    assert at > 60, "each call has its turn"
    assert len(seen) > 15


ROOT = Path(__file__).parents[3]
PROGRAM = """
import pathlib, sys, django
django.setup()
from tests.support.storage.killed_installation import kill_at_every_change
kill_at_every_change(pathlib.Path(sys.argv[1]))
"""
UPLOAD, DELETE, COMPACT, RETAIN = range(4)


@pytest.mark.slow
def test_a_kill_does_not_lose_duplicate_or_resurrect_profiles(tmp_path: Path) -> None:
    command = [sys.executable, "-c", PROGRAM, str(tmp_path)]
    environment = {**os.environ, "DJANGO_SETTINGS_MODULE": "tests.settings"}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-4000:]
    lines = [json.loads(line) for line in (tmp_path / "found").read_text().splitlines()]
    for line in lines:
        # A step's last line describes its completion.
        is_deleted = line["step"] > DELETE or (line["step"] == DELETE and line["change"] == 1)
        assert line["first"].get("kept") == 1, line
        assert line["first"].get("deleted", 0) == (not is_deleted), line
        assert line["first"].get("brief", 0) == 1 or line["step"] == RETAIN, line
        assert line["last"] == ({"kept": 1} if is_deleted else {"kept": 1, "deleted": 1}), line
        assert line["left"] == [], line
    changes = Counter(line["step"] for line in lines)
    assert changes[UPLOAD] > 8
    assert changes[DELETE] == 2
    assert changes[COMPACT] > 12
    assert changes[RETAIN] > 20


def test_a_lease_from_before_the_clock_was_set_back_does_not_block_its_job(db: None) -> None:
    jobs = OrmCompaction()
    until_ms = jobs.now_ns() // 10**6 + 86_400_000
    job = CompactionJob.objects.create(
        tenant="ours",
        level=2,
        window_start_ns=0,
        sources=[],
        size_bytes=1,
        turn_ms=0,
        state="running",
        until_ms=until_ms,
    )
    assert jobs.recover() == 1
    assert list(jobs.next(1)) == [job.id]
