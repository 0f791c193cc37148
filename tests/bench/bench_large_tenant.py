"""Bucket objects after compaction for a tenant with 1 333 profiles per second: ``make bench ARGS=large_tenant``.

An hour of 5 000 pods with four profile types every 15 s, as three ingesters upload it, is compacted with the settings
that docs/explanation/scale.md gives for it.

``python -m tests.bench.bench_large_tenant 10`` uses a tenth of the pods and a tenth of
the compaction limits.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from functools import cache
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from ingest.jit.decorators import warm_up_core
from ingest.profiles.labels.labels import fingerprint
from ingest.profiles.stacks.columns import I64, U64, Labels, Symbols
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.merge.bounds import bounds_within
from ingest.storage.merge.compact import compact
from ingest.storage.parts.content import PickedSamples
from phlareweb.common.time_units import NS_PER_HOUR
from tests.bench.size import sized
from tests.bench.synthetic import synthetic_profile
from tests.support.storage.merging import ulids

SERVICES, PODS, TYPES, STEP_SECONDS = 50, 5000, ("process_cpu", "wall", "memory", "mutex"), 15
#: An ingester writes a block when its head has grown to 64 MiB.
BLOCKS, REPLICAS = 12, 3
SAMPLES, CHOICES = 50, 30
MEMORY_BYTES = 2 << 30


class PartOfAnHour:
    """The profiles of a twelfth of an hour. A :class:`~ingest.storage.parts.content.Content` with made-up samples."""

    def __init__(self, number: int, pods: int) -> None:
        self.series: tuple[Labels, ...] = tuple(
            (("__name__", name), ("pod", str(pod)), ("service_name", f"service-{pod % SERVICES}"))
            for pod in range(pods)
            for name in TYPES
        )
        self.label_sets = None
        self.fingerprints: U64 = np.array([fingerprint(labels) for labels in self.series], np.uint64)
        self.symbols: Symbols = symbols()
        steps = 3600 // STEP_SECONDS // BLOCKS
        rows = len(self.series) * steps
        random = np.random.default_rng(number)
        self.row_series: I64 = np.repeat(np.arange(len(self.series)), steps)
        at = np.tile(np.arange(number * steps, (number + 1) * steps), len(self.series))
        self.time_ns: I64 = at * STEP_SECONDS * 10**9 + self.row_series
        self.id_hi: U64 = random.integers(0, 2**63, rows).astype(np.uint64)
        self.id_lo: U64 = random.integers(0, 2**63, rows).astype(np.uint64)
        self.duration_ns: I64 = np.full(rows, STEP_SECONDS * 10**9)
        self.period: I64 = np.full(rows, 10_000_000)
        # A few stacks have most of the time. Each row has the same values in another order, so their sum is known.
        self._values = np.ceil(40 / np.arange(1, SAMPLES + 1)).astype(np.int64) * 10_000_000
        self.total: I64 = np.full(rows, self._values.sum())
        self.sample_counts: I64 = np.full(rows, SAMPLES)

    def has_spans(self) -> bool:
        """Whether any sample has a span."""
        return False

    def has_traces(self) -> bool:
        """Whether any sample has a trace."""
        return False

    def used_nodes(self) -> NDArray[np.bool_]:
        """bool[nodes]."""
        return np.arange(self.symbols.node_count) < 1 + SAMPLES * CHOICES

    def samples_at(self, rows: I64) -> PickedSamples:
        """Return the samples of these rows. Each row has one stack from every group of thirty consecutive stacks."""
        random = np.random.default_rng(int(self.id_lo[rows[0]]))
        node = 1 + np.arange(SAMPLES) * CHOICES + random.integers(0, CHOICES, (len(rows), SAMPLES))
        value = self._values[(np.arange(SAMPLES) + self.row_series[rows][:, np.newaxis]) % SAMPLES]
        offsets = np.arange(len(rows) + 1, dtype=np.int64) * SAMPLES
        span, trace = np.zeros(0, np.uint64), np.zeros((0, 2), np.uint64)
        places = np.arange(len(rows), dtype=np.int64)
        return PickedSamples(places, offsets, node.astype(np.uint32).ravel(), value.ravel(), span, trace)


@cache
def symbols() -> Symbols:
    """Return the code that all services share."""
    return synthetic_profile(nodes=6000, locations=3000, functions=2000, strings=2000, depth=25, seed=1).symbols


def show(name: str, value: float, unit: str, goal: str = "") -> None:
    """Print one figure."""
    print(json.dumps({"name": name, "value": round(value, 3), "unit": unit, "goal": goal}), flush=True)


def write_hour(folder: Path, pods: int) -> None:
    """Write the blocks of all ingesters."""
    new_ulid = ulids()
    for number in range(BLOCKS):
        content = PartOfAnHour(number, pods)
        for replica in range(REPLICAS):
            write_block(content, BlockIdentity(new_ulid(), "large", f"ingester-{replica}", 0), folder)


def merge(folder: Path, share: int) -> None:
    """Merge all blocks in ``folder``, whose rows are ``1 / share`` of a real hour."""
    blocks = [Block.open(path) for path in folder.iterdir()]
    one_copy = sum(block.size_bytes for block in blocks) / REPLICAS
    start = time.perf_counter()
    bounds = bounds_within(MEMORY_BYTES)
    smaller = {name: getattr(bounds, name) // share for name in ("output_bytes", "rows", "rows_read")}
    outputs = compact(blocks, NS_PER_HOUR, folder, ulids(1000), bounds=replace(bounds, **smaller))
    show("merge of an hour", time.perf_counter() - start, "s")
    lines = Path("/proc/self/status").read_text(encoding="ascii").splitlines()
    peak_kib = next(int(line.split()[1]) for line in lines if line.startswith("VmHWM"))
    show("most memory of the process", peak_kib / 1024, "MiB", f"<= {MEMORY_BYTES >> 20}")
    objects = sum(len(one.files) + 4 for one in outputs)  # plus its meta and three roll-up files
    show("objects a day after merges", 24 * objects, "", "<= 300")
    size_bytes = sum(one.size_bytes for one in outputs)
    show("bytes of a profile", size_bytes / sum(one.stats.profiles for one in outputs), "")
    show("bytes after / bytes of one copy", size_bytes / one_copy, "", "<= 1.05")


if __name__ == "__main__":
    warm_up_core()
    divided_by = int(sys.argv[-1]) if len(sys.argv) > 1 else sized(1, 500)
    if len(sys.argv) > 2:
        merge(Path(sys.argv[1]), divided_by)
    else:
        with tempfile.TemporaryDirectory() as sources:
            write_hour(Path(sources), PODS // divided_by)
            # Use a separate process, so that writing the blocks does not count towards its peak memory.
            subprocess.run(
                [sys.executable, "-m", "tests.bench.bench_large_tenant", sources, str(divided_by)], check=True
            )
