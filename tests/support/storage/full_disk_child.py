"""An ingester whose file writes fail for a while, in a process that then exits without closing anything."""

from __future__ import annotations

import itertools
import json
import os
import resource
import sys
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from ingest.ingester.committer import WriteMessage
from ingest.ingester.ingester_lock import OLDEST_VERSION, IngesterLock
from ingest.ingester.maintenance import MaintenanceConfig
from ingest.ingester.service import Ingester
from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.record.record import encode_record
from ingest.query_executor.messages import ReadOp, ReadReply, ReadRequest
from ingest.storage.block.shipper import Meta
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.pushes import Group, push, samples
from tests.support.waiting import HANG_SECONDS

MIB = 1 << 20
TENANT = "team-a"


class NullCatalogue:
    """A catalogue that stores nothing."""

    def add_all(self, blocks: Sequence[tuple[Meta, str]]) -> None:
        """Do nothing."""


def allow_writes(may: bool) -> None:
    """Allow or forbid file writes in this process. Writes to pipes still work."""
    hard = resource.getrlimit(resource.RLIMIT_FSIZE)[1]
    resource.setrlimit(resource.RLIMIT_FSIZE, (hard if may else 0, hard))


def main(directory: Path) -> None:
    numbers = itertools.count()
    config = StoreConfig("ingester-1", directory, 64 * MIB, 512 * MIB, 3600 * 10**9, MIB, 256 * MIB, 0)
    store = IngesterStore(
        config,
        time.time_ns,
        lambda: f"01{next(numbers):024d}",
        hash_seed=7,
        window_ns_of=lambda tenant: 0,
        is_uploaded=lambda ulid: False,
        on_samples=lambda earliest_ms: None,
    )
    ingester = Ingester(
        "ingester-1",
        IngesterLock(directory, OLDEST_VERSION),
        store,
        MemoryBucket(),
        NullCatalogue(),
        MaintenanceConfig(3600, 3600, 3600, 60),
        on_commit=lambda codes: None,
        on_shipped=lambda shipped: None,
        on_crash=lambda error: os._exit(70),
    )
    ingester.lock()
    ingester.open()

    def write(number: int) -> int:
        record = push(Group(samples(main__work=1), number=number, time_ns=number), tenant=TENANT)
        payload = encode_record(record.tenant, 0, record.symbols, record.groups)
        [(_, ack)] = ingester.committer.commit([WriteMessage(f"batch-{number}", "me", {"payload": payload})])
        return ack.codes["payload"][0]

    def read_series() -> int:
        replies: list[ReadReply | str] = []
        arrived = threading.Event()

        def take(reply: ReadReply | str, _cpu_seconds: float) -> None:
            replies.append(reply)
            arrived.set()

        ingester.read(
            ReadRequest(ReadOp.PROJECT, TENANT, matchers_to_json(()), 0, 1000, labels=["service_name"]),
            take,
            lambda: True,
            lambda: "",
        )
        assert arrived.wait(HANG_SECONDS)
        assert isinstance(replies[0], ReadReply), replies[0]
        return len(replies[0].series)

    said: dict[str, object] = {"before": write(1)}
    allow_writes(False)
    said["full"] = [write(2) for _ in range(3)]
    said["round while full"] = ingester.maintenance.round(flush=True)
    said["read while full"] = read_series()
    said["reason"] = ingester.status().read_only_reason
    allow_writes(True)
    said["still read-only"] = ingester.status().read_only
    ingester.maintenance.round()
    said["read-only after a round"] = ingester.status().read_only
    said["with room"] = write(2)
    said["round with room"] = ingester.maintenance.round(flush=True)
    said["last"] = write(3)
    print(json.dumps(said), flush=True)
    os._exit(9)  # nothing is closed or flushed any more


if __name__ == "__main__":
    main(Path(sys.argv[1]) / "ingester")
