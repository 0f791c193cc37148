"""Writes days of one service's uploads as hourly blocks, because pushing a week of them would take hours.

Each upload is a randomly chosen recorded one. Its times vary by a random factor, and some of its samples move to a
random caller, so that no two uploads are equal and an hour has many more stacks than the recording.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

import numpy as np
from ulid import ULID

from ingest.profiles.coverage import ranges
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, fingerprint, label_value
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.storage.block.meta import COMPACTED
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.parts.content import PartContent
from ingest.storage.parts.sample_groups import offsets_of
from phlareweb.common.profiles.call_types import CPU_TIME, WALL_TIME
from phlareweb.common.time_units import ALL_DAYS
from tests.bench.bench_end_to_end import show
from tests.bench.fleet.recording import UPLOAD_SECONDS

SERVICE = "store"
#: Of an installation with several.
SERVICES = (SERVICE, "billing")
#: The label that changes five times per day, and the one that changes once, three days before the end.
DAILY_LABEL, WEEKLY_LABEL = "version", "service_version"
_RELEASE_SECONDS = 86_400 // 5
_WORKERS_PER_POD = 4
_MOVED_SHARE = 0.3


def labels_of(worker: int, age_seconds: float) -> dict[str, str]:
    """Return the labels of a worker at a time before the end of the history. Each deploy renames the pods."""
    release = 100 - int((age_seconds + _RELEASE_SECONDS / 2) // _RELEASE_SECONDS)
    pod, process = divmod(worker, _WORKERS_PER_POD)
    versions = {DAILY_LABEL: f"1.{release}", WEEKLY_LABEL: f"2.{int(release > 85)}"}
    return {"service_name": SERVICE, "pod": f"store-{release}-{pod}", "process": str(process), **versions}


def write_history(template: str, *numbers: str) -> None:
    """Store whole hours, with their roll-ups. Runs in a process with the server's settings.

    ``template`` is a block with the recorded uploads. The numbers are the workers, the hours, and the end of the
    history in Unix seconds. As on a running server, the last whole hour is not compacted yet.
    """
    from django.conf import settings

    from ingest.adapters.catalogue.identity_records import upload_bucket
    from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
    from ingest.adapters.catalogue.orm_rollups import OrmRollups, swap_rollups
    from ingest.maintenance.compaction.rollups import RollupBuilder
    from ingest.storage.block.shipper import ship_block

    (workers, hours, end), recorded = map(int, numbers), Block.open(Path(template)).content()
    rollups = RollupBuilder(OrmRollups(), upload_bucket(), settings.INGEST.rollup_labels)
    for age in range(hours):
        start = (end // 3600 - age - 1) * 3600
        origin = (COMPACTED, start * 10**9, 2, (str(ULID()),)) if age else ("ingester-0", start * 10**9)
        with tempfile.TemporaryDirectory() as scratch:
            identity = BlockIdentity(str(ULID()), DEFAULT_TENANT, *origin)
            meta = write_block(_hour(recorded, workers, start, end), identity, Path(scratch))
            ship_block(Path(scratch, meta.ulid), upload_bucket(), meta.folder, lambda _: None)
            OrmCatalogue().put_all([(meta, meta.folder)])
            if age:
                rollups.make([meta], Path(scratch))
                swap_rollups(DEFAULT_TENANT, [meta.ulid], start * 1000)


def write_sums(workers: str) -> None:
    """Sum the older days at once, as after an upgrade, and the last day hour by hour. Show what that costs."""
    from django.db.models import Sum

    from ingest.models import BlockRecord, SumRecord
    from ingest.wiring.compaction import get_sum_maintenance

    maintenance, blocks = get_sum_maintenance(), BlockRecord.objects.filter(level=2)

    def catch_up(hours_ago: int) -> float:
        started, earlier = time.process_time(), replace(maintenance, upload_ns=hours_ago * 3600 * 10**9)
        while earlier.run():
            SumRecord.objects.update(lease_ms=1)  # no query is reading the replaced files
        return time.process_time() - started

    if not SumRecord.objects.exists():
        hours = min(24, blocks.count() - 1)
        catch_up(hours + 1)
        cpu_ms = 1000 * sum(map(catch_up, range(hours, 0, -1))) / (hours * int(workers) * 3600 / UPLOAD_SECONDS)
        show(f"summing each hour, {workers} workers", cpu_ms, "CPU ms per upload")
    manifests = [day.manifest for day in maintenance.records.days(DEFAULT_TENANT, ALL_DAYS).values()]
    size = sum(sum((manifest.blocks | manifest.step_blocks).values()) for manifest in manifests)
    share = size / blocks.aggregate(size=Sum("size_bytes"))["size"]
    show(f"size of the sums, {workers} workers: relative to the blocks", share, "x", "<= 0.25")


def _hour(recorded: PartContent, workers: int, start: int, end: int) -> PartContent:
    rng = np.random.default_rng(start)
    turn, worker = np.divmod(np.arange(3600 // UPLOAD_SECONDS * workers), workers)
    seconds = start + turn * UPLOAD_SECONDS + 9 * worker / workers + rng.random(len(turn)) / 20
    return resampled(recorded, seconds, map(labels_of, worker.tolist(), (end - seconds).tolist()), rng)


def resampled(
    recorded: PartContent,
    seconds: np.ndarray,
    senders: Iterable[Mapping[str, str]],
    rng: np.random.Generator,
    moved_share: float = _MOVED_SHARE,
) -> PartContent:
    """Return one upload per timestamp, each with the labels of its sender."""
    by_time = np.argsort(recorded.time_ns, kind="stable")
    _, first, counts = np.unique(recorded.time_ns[by_time], return_index=True, return_counts=True)
    processes: dict[tuple[tuple[str, str], ...], int] = {}
    process = np.array([processes.setdefault(tuple(labels.items()), len(processes)) for labels in senders])
    series = [tuple(sorted((dict(kind) | dict(own)).items())) for own in processes for kind in recorded.series]
    chosen = rng.integers(len(first), size=len(seconds))
    upload, at = ranges(first[chosen], counts[chosen])
    row = by_time[at]
    of_sample, sample = ranges(recorded.sample_offsets[row], recorded.sample_counts[row])
    types = np.array([label_value(labels, LABEL_PROFILE_TYPE) for labels in recorded.series])
    kind = recorded.row_series[row]
    factor = np.where((np.char.find(types, ":count:") < 0)[kind], rng.uniform(0.98, 1.02, len(seconds))[upload], 1)
    value = np.ceil(recorded.sample_value[sample] * factor[of_sample]).astype(np.int64)
    node, parent = recorded.sample_node[sample], recorded.symbols.node_parent
    moving = np.flatnonzero(np.isin(types, (CPU_TIME.id, WALL_TIME.id))[kind][of_sample])
    moving = moving[rng.random(len(moving)) < moved_share]
    while len(moving := moving[parent[node[moving]] > 0]):
        node[moving] = parent[node[moving]]
        moving = moving[rng.random(len(moving)) < 0.8]
    offsets, ids = offsets_of(recorded.sample_counts[row]), rng.integers(2**64, size=(2, len(seconds)), dtype=np.uint64)
    used, row_series = np.unique(process[upload] * len(types) + kind, return_inverse=True)
    span = recorded.sample_span[sample] * (ids[0] | np.uint64(1))[upload][of_sample] if recorded.has_spans() else None
    return replace(
        recorded,
        series=tuple(series[number] for number in used),
        fingerprints=np.array([fingerprint(series[number]) for number in used], np.uint64),
        row_series=row_series,
        time_ns=(seconds * 1e9).astype(np.int64)[upload],
        id_hi=recorded.id_hi[row] ^ ids[0][upload],
        id_lo=recorded.id_lo[row] ^ ids[1][upload],
        duration_ns=recorded.duration_ns[row],
        period=recorded.period[row],
        total=np.diff(offsets_of(value)[offsets]),
        sample_offsets=offsets,
        sample_node=node,
        sample_value=value,
        sample_span=recorded.sample_span if span is None else span,
        groups=recorded.groups.take(row),
    )
