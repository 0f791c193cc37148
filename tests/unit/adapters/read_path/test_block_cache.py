"""A worker reads blocks one at a time, in a cache folder that belongs to a single live process."""

import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from ingest.adapters.read_path.block_cache import BlockCache, claim_folder, clear_abandoned_folders
from ingest.profiles.record.record import decode_stack_profile
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import BlockRef, PartSelection, ReadOp, ReadRequest
from ingest.storage.block.shipper import ship_block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.files.errors import BucketError, ObjectNotFoundError
from ingest.storage.head.head import Head
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.pushes import Group, push, samples
from tests.support.waiting import HANG_SECONDS

HOLDER = """
import sys, pathlib
from ingest.adapters.read_path.block_cache import claim_folder
lock, folder = claim_folder(pathlib.Path(sys.argv[1]))
folder.mkdir()
(folder / "copy").write_text("of a block")
print(folder, flush=True)
sys.stdin.read()
"""


def test_each_live_process_has_its_own_folder_and_a_killed_processes_folder_is_reused(
    tmp_path: Path,
) -> None:
    holder = subprocess.Popen(
        [sys.executable, "-c", HOLDER, str(tmp_path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert holder.stdout is not None
    first = Path(holder.stdout.readline().strip())
    lock, second = claim_folder(tmp_path)
    assert (first, second) == (tmp_path / "0" / "blocks", tmp_path / "1" / "blocks")
    lock.release()
    os.kill(holder.pid, signal.SIGKILL)
    holder.communicate()
    assert (first / "copy").exists()
    again, folder = claim_folder(tmp_path)
    assert folder == first
    BlockCache(MemoryBucket(), None, folder, 1)
    assert list(folder.iterdir()) == []
    assert (tmp_path / "0" / "lock").exists(), "what is emptied is not what holds the folder"
    again.release()


def test_only_the_folders_that_no_process_holds_are_cleared(tmp_path: Path) -> None:
    (live_lock, live), (abandoned_lock, abandoned) = claim_folder(tmp_path), claim_folder(tmp_path)
    live.mkdir()
    abandoned.mkdir()
    abandoned_lock.release()
    clear_abandoned_folders(tmp_path)
    live_lock.release()
    assert (live.exists(), abandoned.exists()) == (True, False)


def uploaded(folder: Path, bucket: MemoryBucket, number: int) -> BlockRef:
    """Write a block with one profile and upload it."""
    ulid = f"01J{number:023}"
    head = Head(ulid, "team-a", "ingester-1", 0)
    head.append(push(Group(samples(main__work=(1, 0)), number=number, time_ns=number), tenant="team-a"))
    meta = write_block(head.snapshot().content(), BlockIdentity(ulid, "team-a", "ingester-1", 0), folder)
    ship_block(folder / ulid, bucket, "team-a", lambda meta: None)
    return BlockRef(ulid, "team-a", "team-a", meta.size_bytes)


def test_query_over_more_blocks_than_the_cache_holds_reads_them_all(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    refs = [uploaded(tmp_path / "written", bucket, number) for number in range(5)]
    cache = BlockCache(bucket, None, tmp_path / "copies", max_cache_bytes=2 * refs[0].size_bytes)
    damaged: list[str] = []
    request = ReadRequest(ReadOp.DIGESTS, "team-a", "[]", 0, 100, blocks=refs)
    digests = execute_read(request, cache.each(refs, damaged), damaged).digests
    parts = [PartSelection(digest.part_id, whole=digest.fingerprint) for digest in digests]
    request = ReadRequest(ReadOp.MERGE, "team-a", "[]", 0, 100, blocks=refs, parts=parts)
    reply = execute_read(request, cache.each(refs, damaged), damaged)
    assert (reply.rows, reply.gone, reply.damaged) == (5, [], [])
    assert decode_stack_profile(reply.profile).node_self.sum() == 5
    assert len(list((tmp_path / "copies").iterdir())) <= 2


def test_a_block_that_cannot_be_opened_is_named_and_the_others_are_read(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    refs = [uploaded(tmp_path / "written", bucket, number) for number in range(3)]
    del bucket.objects[f"team-a/{refs[1].part_id}/series.parquet"]
    damaged: list[str] = []
    cache = BlockCache(bucket, None, tmp_path / "copies", 1 << 30)
    request = ReadRequest(ReadOp.DIGESTS, "team-a", "[]", 0, 100, blocks=refs)
    reply = execute_read(request, cache.each(refs, damaged), damaged)
    assert [digest.part_id for digest in reply.digests] == [refs[0].part_id, refs[2].part_id]
    assert [note.split(" ")[0] for note in reply.damaged] == [refs[1].part_id]


def readable(blocks) -> list[str]:
    reply = execute_read(ReadRequest(ReadOp.DIGESTS, "team-a", "[]", 0, 100), blocks)
    return [digest.part_id for digest in reply.digests]


def test_another_query_does_not_evict_a_block_that_is_being_read(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    first, *others = (uploaded(tmp_path / "written", bucket, number) for number in range(3))
    cache = BlockCache(bucket, None, tmp_path / "copies", max_cache_bytes=1)
    for block in cache.each([first], []):
        assert readable(cache.each(others[:1], []))
        assert (block.directory / "meta.json").exists()
        assert readable([block]) == [first.part_id]
    readable(cache.each(others, []))
    assert os.listdir(tmp_path / "copies") == [others[-1].part_id]


def test_a_block_that_is_evicted_as_damaged_during_a_read_can_be_read_again(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    ref = uploaded(tmp_path / "written", bucket, 1)
    cache = BlockCache(bucket, None, tmp_path / "copies", 1 << 30)
    for block in cache.each([ref], []):
        cache.evict(block.part_id)
    assert readable(cache.each([ref], [])) == [ref.part_id]


def test_the_least_recently_read_block_is_evicted(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    popular, rare, new = (uploaded(tmp_path / "written", bucket, number) for number in range(3))
    read_bytes = sum(len(bucket.get(f"team-a/{popular.part_id}/{name}")) for name in ("meta.json", "series.parquet"))
    cache = BlockCache(bucket, None, tmp_path / "copies", 5 * read_bytes // 2)
    readable(cache.each([popular, rare, popular, new], []))
    assert sorted(os.listdir(tmp_path / "copies")) == [popular.part_id, new.part_id]


def test_a_download_does_not_delay_the_reads_of_cached_blocks(tmp_path: Path, monkeypatch) -> None:
    bucket = MemoryBucket()
    cached, new = (uploaded(tmp_path / "written", bucket, number) for number in range(2))
    cache = BlockCache(bucket, None, tmp_path / "copies", 1 << 30)
    readable(cache.each([cached], []))
    download, meanwhile = bucket.download, set()

    def slow_download(*arguments):
        meanwhile.update(other_thread.submit(readable, cache.each([cached], [])).result(timeout=HANG_SECONDS))
        download(*arguments)

    monkeypatch.setattr(bucket, "download", slow_download)
    with ThreadPoolExecutor(1) as other_thread:
        assert readable(cache.each([new], [])) == [new.part_id]
    assert meanwhile == {cached.part_id}


@pytest.mark.parametrize(
    "error", [BucketError("timeout", transient=True), OSError("disk full"), ObjectNotFoundError("key")]
)
def test_files_are_downloaded_on_demand_and_only_a_missing_one_is_damage(tmp_path: Path, monkeypatch, error) -> None:
    bucket = MemoryBucket()
    ref = uploaded(tmp_path / "written", bucket, 1)
    cache, unreachable = BlockCache(bucket, None, tmp_path / "copies", 1 << 30), set()
    [digest] = execute_read(ReadRequest(ReadOp.DIGESTS, "team-a", "[]", 0, 100), cache.each([ref], [])).digests
    assert sorted(os.listdir(tmp_path / "copies" / ref.part_id)) == ["meta.json", "series.parquet"]
    merge = ReadRequest(ReadOp.MERGE, "team-a", "[]", 0, 100, parts=[PartSelection(ref.part_id, digest.fingerprint)])

    def fail(_key, target):
        target.write_bytes(b"PAR1")
        raise error

    with monkeypatch.context() as failing:
        failing.setattr(bucket, "download", fail)
        assert execute_read(merge, cache.each([ref], [], unreachable)).damaged
    assert bool(unreachable) != isinstance(error, ObjectNotFoundError)
    assert execute_read(merge, cache.each([ref], [])).rows == 1


def uploaded_sums(folder: Path, bucket: MemoryBucket, number: int) -> BlockRef:
    ref = uploaded(folder, bucket, number)
    bucket.objects[f"team-a/{ref.part_id}/sums.json"] = bucket.objects.pop(f"team-a/{ref.part_id}/meta.json")
    return BlockRef(ref.part_id, ref.tenant, ref.prefix, ref.size_bytes, has_sums=True)


def test_the_files_that_one_sum_block_needed_are_downloaded_concurrently_for_the_others(tmp_path: Path) -> None:
    downloads, all_others = [], threading.Barrier(3)

    def before(operation: str, key: str) -> None:
        if operation == "download":
            downloads.append(key)
            if refs[0].part_id not in key:
                all_others.wait(HANG_SECONDS)

    bucket = MemoryBucket(before)
    refs = [uploaded_sums(tmp_path / "written", bucket, number) for number in range(4)]
    cache = BlockCache(bucket, None, tmp_path / "copies", 1 << 30)
    assert readable(cache.each(refs, [])) == [ref.part_id for ref in refs]
    needed = [f"team-a/{ref.part_id}/{name}" for ref in refs for name in ("series.parquet", "sums.json")]
    assert sorted(downloads) == needed


def test_a_sum_block_whose_prefetch_fails_is_named_and_the_others_are_read(tmp_path: Path) -> None:
    bucket, damaged = MemoryBucket(), []
    first, missing, last = refs = [uploaded_sums(tmp_path / "written", bucket, number) for number in range(3)]
    del bucket.objects[f"team-a/{missing.part_id}/sums.json"]
    cache = BlockCache(bucket, None, tmp_path / "copies", 1 << 30)
    assert readable(cache.each(refs, damaged)) == [first.part_id, last.part_id]
    assert [note.split(" ")[0] for note in damaged] == [missing.part_id]
