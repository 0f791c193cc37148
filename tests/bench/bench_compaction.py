"""Speed of compaction, the size of what it writes, and the memory it takes: ``python -m tests.bench compaction``.

Three replicas of eight services that share half of their code: two types of CPU profiles, 500 samples each.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from ingest.jit.decorators import warm_up_core
from ingest.profiles.record.record import PushRecord
from ingest.profiles.stacks.columns import ProfileGroup, SampleType
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from ingest.storage.merge.compact import compact
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H, FUNCTIONS_1H
from ingest.storage.rollups.writer import write_rollup
from phlareweb.common.time_units import NS_PER_HOUR
from tests.bench.size import sized
from tests.bench.synthetic import synthetic_profile
from tests.support.storage.merging import ulids

SERVICES, PODS, PROFILES = sized((8, 4, 90), (2, 2, 5))
STEP_NS = 30 * 10**9
CPU = SampleType("cpu", "nanoseconds")


def show(name: str, value: float, unit: str, goal: str = "") -> None:
    """Print one figure."""
    print(json.dumps({"name": name, "value": round(value, 3), "unit": unit, "goal": goal}), flush=True)


def peak_kib() -> int:
    """Return this process's peak memory; ``ru_maxrss`` would include the parent's peak."""
    lines = Path("/proc/self/status").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM"))


def pushes() -> list[PushRecord]:
    """Return an hour of profiles; the counts of a service's samples vary around the same means."""
    symbols = synthetic_profile(nodes=6000, locations=3000, functions=2000, strings=2000, depth=25, seed=1).symbols
    found = []
    for service in range(SERVICES):
        rng = np.random.default_rng(service)
        stacks = np.sort(rng.choice(np.arange(1, symbols.node_count), 1500, replace=False)).astype(np.uint32)
        means = rng.pareto(1.2, len(stacks)) + 0.2
        for pod in range(PODS):
            labels = (("__name__", "process_cpu"), ("pod", f"{service}-{pod}"), ("service_name", f"service-{service}"))
            for number in range(PROFILES):
                counts = rng.poisson(means)
                nonzero = np.flatnonzero(counts)[:500]
                values = np.stack((counts[nonzero], counts[nonzero] * 10_000_000)).astype(np.int64)
                group = ProfileGroup(
                    labels, rng.bytes(16), number * STEP_NS, STEP_NS, 10_000_000, (SampleType("samples", "count"), CPU),
                    CPU, stacks[nonzero], values, np.zeros(0, np.uint64),
                )  # fmt: skip
                found.append(PushRecord("bench", 0, symbols, (group,)))
    return found


def write_replicas(folder: Path) -> None:
    """Write three blocks, each of which holds everything."""
    head = Head("01J00000000000000000000001", "bench", "ingester-1", 0)
    for push in pushes():
        head.append(push)
    content = head.snapshot().content()
    for replica in range(1, 4):
        write_block(content, BlockIdentity(f"01J0000000000000000000000{replica}", "bench", f"i-{replica}", 0), folder)


def bench_compaction(folder: Path) -> None:
    """Merge the blocks in ``folder``."""
    blocks = [Block.open(path) for path in folder.iterdir()]
    copy = blocks[0]
    before = peak_kib()
    start = time.perf_counter()
    outputs = compact(blocks, NS_PER_HOUR, folder, ulids())
    seconds = time.perf_counter() - start
    samples = sum(block.sample_count for block in blocks)
    show("compaction: samples of the sources", samples / seconds / 1e6, "million/s")
    show(
        "compaction: bytes after / bytes of one copy",
        sum(one.size_bytes for one in outputs) / copy.size_bytes,
        "",
        "<= 1.05",
    )
    after = peak_kib()
    show("compaction: most memory of the process", after / 1024, "MiB", "<= 512")
    show("compaction: most memory before it began", before / 1024, "MiB")
    bench_rollups([Block.open(folder / one.ulid) for one in outputs], folder)


def bench_rollups(blocks: Sequence[Block], folder: Path) -> None:
    """Measure the roll-ups of the blocks, and the size of their function sums and flame graphs."""
    samples, block_bytes = sum(block.sample_count for block in blocks), sum(block.size_bytes for block in blocks)
    sizes, start = Counter(), time.perf_counter()
    for block in blocks:
        sizes.update({name: path.stat().st_size for name, path in write_rollup(block, ["version"], folder).items()})
    show("roll-ups: samples of the blocks", samples / (time.perf_counter() - start) / 1e6, "million/s")
    for title, name in (("sums by function", FUNCTIONS_1H), ("flame graphs by hour", FLAMEGRAPHS_1H)):
        show(f"{title}: bytes / bytes of the blocks", sizes[name] / block_bytes, "", "<= 0.1")
    show("roll-ups: most memory of the process", peak_kib() / 1024, "MiB", "<= 512")


if __name__ == "__main__":
    warm_up_core()
    if len(sys.argv) > 1:
        bench_compaction(Path(sys.argv[1]))
    else:
        with tempfile.TemporaryDirectory() as sources:
            write_replicas(Path(sources))
            # Use a separate process, so that writing the blocks does not count towards its peak memory.
            subprocess.run([sys.executable, "-m", "tests.bench.bench_compaction", sources], check=True)
