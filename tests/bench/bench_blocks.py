"""Time and memory of a block worker: ``python -m tests.bench blocks`` prints one JSON line per figure.

A query makes two requests: for the blocks' profiles, then for their merged stacks. Each number of blocks is read by a
process of its own, which has served a query over one block before.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

import msgspec
import numpy as np

from ingest.adapters.read_path.block_cache import BlockCache
from ingest.profiles.stacks.columns import ProfileGroup
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import (
    BlockRef,
    PartSelection,
    ReadOp,
    ReadReply,
    ReadRequest,
    decode_reply,
    encode_reply,
)
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.bench.bench_head_block import cpu_push
from tests.bench.size import sized
from tests.support.kernels import warm_up_all
from tests.support.storage.memory_bucket import MemoryBucket

TENANT = "bench"
BLOCKS = sized((10, 100, 300), (3,))
SERVICES = sized(20, 8)
PUSHES = sized(30, 2)
WRITTEN = sized(10, 2)  #: blocks with distinct content; the others are hard links to their files
MIB = 1 << 20


def ulid(number: int) -> str:
    return f"01J{number:023}"


def write_blocks(folder: Path) -> None:
    """Write as many blocks as the largest query reads. Each block has one hour of several services."""
    for number in range(max(BLOCKS)):
        if number < WRITTEN:
            identity = BlockIdentity(ulid(number), TENANT, "ingester-1", 0)
            write_block(filled_head(number).snapshot().content(), identity, folder)
            continue
        source, target = folder / ulid(number % WRITTEN), folder / ulid(number)
        target.mkdir()
        meta = BlockMeta.from_json((source / META_FILE).read_bytes(), source.name)
        for entry in meta.files:
            os.link(source / entry.path, target / entry.path)
        copied = msgspec.structs.replace(meta, ulid=target.name, sources=(target.name,))
        (target / META_FILE).write_bytes(copied.to_json())


def filled_head(number: int) -> Head:
    """Return a head with CPU profiles of several services that have little code in common."""
    head = Head(ulid(number), TENANT, "ingester-1", 0)
    for service in range(SERVICES):
        push = cpu_push(number, nodes=6000, samples=400, seed=SERVICES * number + service)
        labels = (("__name__", "process_cpu"), ("service_name", f"service-{service}"))
        first = replace(push.groups[0], labels=labels)
        random = np.random.default_rng(service)
        groups = [
            replace(first, profile_id=random.bytes(16), time_ns=at, sample_node=random.permutation(6000)[:400])
            for at in range(PUSHES)
        ]
        head.append(replace(push, groups=tuple(map(in_order, groups))))
    return head


def in_order(group: ProfileGroup) -> ProfileGroup:
    """Return the profile with its nodes sorted, as in a real push."""
    return replace(group, sample_node=np.sort(group.sample_node).astype(np.uint32))


def run_request(cache: BlockCache, request: ReadRequest) -> ReadReply:
    """Serve a read request as a block worker does."""
    damaged: list[str] = []
    return decode_reply(encode_reply(execute_read(request, cache.each(request.blocks, damaged), damaged)))


def query(cache: BlockCache, blocks: int, matchers: str) -> float:
    """Return the CPU seconds of a query over that many blocks."""
    start = time.process_time()
    refs = [BlockRef(ulid(number), TENANT, "", 1) for number in range(blocks)]
    request = ReadRequest(ReadOp.DIGESTS, TENANT, matchers, 0, 2**62, blocks=refs)
    digests = run_request(cache, request).digests
    parts = [PartSelection(digest.part_id, whole=digest.fingerprint) for digest in digests]
    merged = run_request(cache, msgspec.structs.replace(request, op=ReadOp.MERGE, parts=parts))
    if merged.damaged or not np.frombuffer(digests[0].count, np.int64).sum() * blocks == merged.rows:
        raise RuntimeError(f"{merged.rows} rows, damaged: {merged.damaged[:3]}")
    return time.process_time() - start


def memory_mib(field: str) -> float:
    """Return a figure of this process's memory."""
    line = next(one for one in Path("/proc/self/status").read_text().splitlines() if one.startswith(field))
    return int(line.split()[1]) / 1024


def read_blocks(folder: Path, blocks: int) -> None:
    """Measure one query in this process."""
    warm_up_all()
    cache = BlockCache(MemoryBucket(), folder, folder, 1)
    query(cache, 1, "[]")
    before = memory_mib("VmRSS")
    everything = query(cache, blocks, "[]")
    peak = memory_mib("VmHWM") - before
    one = query(cache, blocks, '[["service_name", "=", "service-7"]]')
    show(f"blocks.{blocks}.everything", everything, "s of CPU")
    show(f"blocks.{blocks}.one_service", one, "s of CPU")
    show(f"blocks.{blocks}.peak_memory", peak, "MiB")


def show(name: str, value: float, unit: str) -> None:
    """Print one figure."""
    print(json.dumps({"name": name, "value": round(value, 2), "unit": unit}), flush=True)


def main() -> None:
    """Write the blocks, then have a new process read them for each number of blocks."""
    with tempfile.TemporaryDirectory() as folder:
        write_blocks(Path(folder))
        for blocks in BLOCKS:
            subprocess.run([sys.executable, "-m", __spec__.name, folder, str(blocks)], check=True)


if __name__ == "__main__":
    if len(sys.argv) == 3:
        read_blocks(Path(sys.argv[1]), int(sys.argv[2]))
    else:
        main()
