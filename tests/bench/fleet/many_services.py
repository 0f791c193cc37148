"""The same workers as a few services or as many, with two hours of history and a deploy of all services."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import numpy as np
from ulid import ULID

from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_SERVICE_NAME
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.storage.block.meta import COMPACTED
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.parts.content import PartContent
from tests.bench.bench_views import NOW
from tests.bench.fleet.history import resampled
from tests.bench.fleet.recording import UPLOAD_SECONDS
from tests.bench.size import sized

WORKERS = sized(200, 4)
#: The time of the deploy in Unix seconds. A release gets its first verdict after ten minutes.
DEPLOYED = NOW - sized(300, 720)
#: The history as minutes before ``NOW``. Compaction has merged the oldest slices, and split them by service.
_MERGED_MINUTES = sized(((120, 90), (90, 60), (60, 30)), ((30, 25),))
_SLICE_MINUTES = sized(((30, 12),), ((25, 12),))
_INGESTER_MINUTES = ((12, 8), (8, 4), (4, 0))
_BLOCKS_PER_MERGE = sized(3, 1)
_INGESTER = "ingester-0"


class Fleet(NamedTuple):
    services: int

    def service_of(self, worker: int) -> str:
        return f"store{worker * self.services // WORKERS:03}"

    def labels_of(self, worker: int, seconds: float) -> dict[str, str]:
        """Return the labels of a worker at a Unix time. The deploy renames its pod."""
        service, release = self.service_of(worker), int(seconds >= DEPLOYED)
        pod = f"{service}-{release}-{worker}"
        return {"service_name": service, "pod": pod, "process": "0", "version": f"1.{release}"}


def upload_times(start: int, end: int) -> Iterator[tuple[float, int]]:
    """Yield the Unix time and the worker of each upload in a range, in order."""
    for seconds in range(start, end, UPLOAD_SECONDS):
        for worker in range(WORKERS):
            yield seconds + UPLOAD_SECONDS * worker / WORKERS, worker


def write_history(template: str, services: str) -> None:
    """Store the blocks that a server has at ``NOW``. Runs in a process with the server's settings."""
    from django.conf import settings

    from ingest.adapters.catalogue.identity_records import upload_bucket
    from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
    from ingest.ingester.local_blocks import LocalBlocks
    from ingest.storage.block.shipper import ship_block

    fleet, recorded = Fleet(int(services)), Block.open(Path(template)).content()
    names = sorted(set(map(fleet.service_of, range(WORKERS))))
    merged = [(minutes, part) for minutes in _MERGED_MINUTES for part in np.array_split(names, _BLOCKS_PER_MERGE)]
    for minutes, part in (*merged, *((minutes, names) for minutes in _SLICE_MINUTES)):
        identity = BlockIdentity(str(ULID()), DEFAULT_TENANT, COMPACTED, NOW * 10**9, 2, (str(ULID()),))
        with tempfile.TemporaryDirectory() as scratch:
            meta = write_block(_uploads(recorded, fleet, minutes, set(part)), identity, Path(scratch))
            ship_block(Path(scratch, meta.ulid), upload_bucket(), meta.folder, lambda _: None)
            OrmCatalogue().put_all([(meta, meta.folder)])
    local = LocalBlocks(settings.INGEST.data_dir / "ingesters" / _INGESTER / "blocks").directory_of(DEFAULT_TENANT)
    for minutes in _INGESTER_MINUTES:
        identity = BlockIdentity(str(ULID()), DEFAULT_TENANT, _INGESTER, NOW * 10**9)
        write_block(_uploads(recorded, fleet, minutes, set(names)), identity, local)
    _spread_leak_checks(names)


def _uploads(recorded: PartContent, fleet: Fleet, minutes: tuple[int, int], services: set[str]) -> PartContent:
    start, end = (NOW - 60 * before for before in minutes)
    times = [(seconds, worker) for seconds, worker in upload_times(start, end) if fleet.service_of(worker) in services]
    labels = (fleet.labels_of(worker, seconds) for seconds, worker in times)
    senders = (own | {LABEL_PRIVATE_SERVICE_NAME: own[LABEL_SERVICE_NAME]} for own in labels)
    rng = np.random.default_rng([start, times[0][1]])
    # The stacks stay as they are, because the uploads that follow must not look like a change.
    return resampled(recorded, np.array([seconds for seconds, _ in times]), senders, rng, moved_share=0)


def _spread_leak_checks(services: list[str]) -> None:
    """Store earlier runs of the check for leaks, so that the services are due in turn, as on a running server."""
    from ingest.adapters.insights import finding_records
    from ingest.insights.findings.checks import CHECKS
    from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState

    check = next(check for check in CHECKS if check.name == "memory")
    pause_ms = 60_000 * check.longest_pause_minutes
    rows = [
        CheckRow(
            CheckKey(check.name, service), tried_ms=1000 * NOW - pause_ms * turn // len(services), took_ms=pause_ms
        )
        for turn, service in enumerate(services)
    ]
    finding_records.save(DEFAULT_TENANT, FindingsState(), {row.key: row for row in rows})
