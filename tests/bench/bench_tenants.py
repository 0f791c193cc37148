"""An ingester's cost of many tenants that each push occasionally: ``make bench ARGS=tenants``.

The same number of profiles comes from ten tenants, from a thousand and from five thousand, to an ingester with the
default settings and a bucket on the same disk. Each number of tenants runs in its own process, so that the memory
figures are comparable.
"""

from __future__ import annotations

import gc
import json
import logging
import os
import resource
import secrets
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from multiprocessing import get_context
from pathlib import Path

import structlog
from ulid import ULID

from ingest.config import IngestConfig
from ingest.ingester.committer import WriteMessage
from ingest.ingester.ingester_lock import OLDEST_VERSION, IngesterLock
from ingest.ingester.maintenance import MaintenanceConfig
from ingest.ingester.service import Ingester
from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.jit.decorators import warm_up_core
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import PushRecord, encode_record
from ingest.storage.block.shipper import Meta
from ingest.storage.files.bucket import LocalBucket
from tests.bench.bench_head_block import cpu_push
from tests.bench.size import sized

TENANTS = sized((10, 1000, 5000), (2, 10))
PUSHES = sized(10_000, 20)
#: A small service: 6 KB of names, 100 stacks with a value.
NODES, SAMPLES = 300, 100
MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class Cost:
    """What one number of tenants costs."""

    cpu_us_a_push: float
    rejected: int
    open_files: int
    memory_mib: float
    stop_seconds: float
    uploaded: int  #: blocks in the bucket after the shutdown


class Catalogue:
    """A fake catalogue that only counts the blocks added to it."""

    def __init__(self) -> None:
        self.uploaded = 0

    def add_all(self, blocks: Sequence[tuple[Meta, str]]) -> None:
        """Count the blocks."""
        self.uploaded += len(blocks)


def ingester_in(directory: Path, catalogue: Catalogue) -> Ingester:
    """Return an ingester with the default settings."""
    config = IngestConfig(directory)
    store = IngesterStore(
        StoreConfig(
            "ingester-0", directory / "ingester", config.head_max_bytes, config.heads_max_bytes,
            round(config.head_max_age_seconds * 1e9), config.wal_segment_bytes, config.wal_checkpoint_bytes, 0,
        ),
        time.time_ns, lambda: str(ULID()), secrets.randbits(63), lambda tenant: 0,
        is_uploaded=lambda ulid: False, on_samples=lambda earliest_ms: None,
    )  # fmt: skip
    timing = MaintenanceConfig(
        config.upload_interval_seconds, config.upload_retry_max_seconds, config.local_retention_seconds,
        config.leave_timeout_seconds,
    )  # fmt: skip
    return Ingester(
        "ingester-0", IngesterLock(directory / "ingester", OLDEST_VERSION), store,
        LocalBucket(directory / "bucket"),
        catalogue, timing, lambda codes: None, lambda shipped: None, lambda error: os._exit(70),
    )  # fmt: skip


def payload(like: PushRecord, tenant: str) -> bytes:
    """Return an encoded push record with the stacks of ``like``, a new id and the current time."""
    groups = [replace(group, profile_id=os.urandom(16), time_ns=time.time_ns()) for group in like.groups]
    return encode_record(tenant, 0, like.symbols, groups)


def memory_mib() -> float:
    """Return the resident memory of this process."""
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * resource.getpagesize() / MIB


def measure(tenants: int) -> Cost:
    """Push from the given number of tenants in turn, then shut down cleanly."""
    # A log line per block would count as the ingester's work, and bury the printed figures.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    warm_up_core()
    like = cpu_push(0, NODES, SAMPLES)
    with tempfile.TemporaryDirectory() as folder:
        catalogue, rejected = Catalogue(), 0
        ingester = ingester_in(Path(folder), catalogue)
        ingester.lock()
        ingester.open()
        ingester.serve()
        gc.collect()
        before_mib, cpu_seconds = memory_mib(), 0.0
        # Each tenant's first push is not counted: it creates the head, which happens once per tenant and hour.
        for number in range(-tenants, PUSHES):
            message = WriteMessage("batch", "bench", {"payload": payload(like, f"tenant-{number % tenants}")})
            began = time.process_time()
            [(_, ack)] = ingester.committer.commit([message])
            cpu_seconds += time.process_time() - began if number >= 0 else 0.0
            rejected += ack.codes["payload"] != bytes([AckCode.STORED])
        used_mib, files = memory_mib() - before_mib, len(os.listdir("/proc/self/fd"))
        began = time.monotonic()
        ingester.leave(flush=True)
        ingester.close()
        stop_seconds = time.monotonic() - began
        return Cost(
            cpu_seconds / PUSHES * 1e6, rejected, files, used_mib, stop_seconds, catalogue.uploaded
        )  # fmt: skip


def show(name: str, value: float, unit: str, goal: str = "") -> None:
    """Print one figure."""
    print(json.dumps({"name": name, "value": round(value, 2), "unit": unit, "goal": goal}), flush=True)


def main() -> None:
    """Measure the tenant counts given on the command line, or all. The first count is the baseline."""
    first: Cost | None = None
    for tenants in map(int, sys.argv[1:] or TENANTS):
        with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as alone:
            cost = alone.submit(measure, tenants).result()
        first = first or cost
        show(f"{tenants} tenants: CPU a push", cost.cpu_us_a_push, "us")
        show(f"{tenants} tenants: CPU a push / with the fewest", cost.cpu_us_a_push / first.cpu_us_a_push, "", "<= 1.3")
        show(f"{tenants} tenants: pushes refused", cost.rejected, "", "<= 0")
        show(f"{tenants} tenants: open files", cost.open_files, "")
        show(f"{tenants} tenants: memory of the ingester's data", cost.memory_mib, "MiB")
        # PHLARE_LEAVE_TIMEOUT_SECONDS, plus the 15 s that a service manager allows on top of it.
        show(f"{tenants} tenants: stop in order", cost.stop_seconds, "s", "<= 75")
        show(f"{tenants} tenants: blocks uploaded by then", cost.uploaded, "")


if __name__ == "__main__":
    main()
