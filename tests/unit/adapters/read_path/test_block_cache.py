"""A worker reads blocks one at a time, in a cache folder that belongs to a single live process."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

from ingest.adapters.read_path.block_cache import BlockCache, claim_folder
from ingest.profiles.record.record import decode_stack_profile
from ingest.reading.executor import execute_read
from ingest.reading.messages import BlockRef, PartSelection, ReadOp, ReadRequest
from ingest.storage.block.shipper import ship_block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.pushes import Group, push, samples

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
