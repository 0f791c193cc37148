"""Fabricates the bucket and the database of an installation that has served 200 workers for some days.

Each day has one real block, with its sums: two services, each with ten releases. The other blocks of
the day are *fillers*. Their catalogue rows have the sizes of such a fleet, and their files are copies of a tiny block
and its roll-up, with no profile in the day. The number of objects and rows is therefore realistic, but not their bytes.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import msgspec
import numpy as np
from django.core.files.storage import storages
from ulid import ULID

from ingest import models
from ingest.adapters.catalogue.bucket_metadata import write_deletions
from ingest.adapters.catalogue.deletion_watermarks import position_of
from ingest.adapters.catalogue.orm_catalogue import block_columns
from ingest.adapters.catalogue.orm_sums import OrmSums
from ingest.adapters.catalogue.storages_bucket import BLOCKS_ALIAS, blocks_bucket
from ingest.insights.incidents.tracking import track
from ingest.maintenance.compaction.rollups import rollups_folder
from ingest.maintenance.retention.plan import BlockState
from ingest.maintenance.sums.builder import DayBuilder
from ingest.maintenance.sums.files import open_remote
from ingest.maintenance.sums.plan import VIEW_DAYS, DayUpdate
from ingest.profiles.labels.labels import fingerprint
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.storage.block.meta import COMPACTED, META_FILE, BlockMeta
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.parts.content import PartContent
from ingest.storage.rollups.schema import FLAMEGRAPHS_1H, FUNCTIONS_1H, GAUGE_VERSION
from ingest.storage.rollups.writer import write_rollup
from ingest.storage.sums.manifest import (
    HOURS_PER_DAY,
    BlockSpan,
    HourIndex,
    HourKey,
    Manifest,
    PeriodView,
    SummedHour,
    SummedPeriod,
    period_checksum,
    stored_period,
    sums_folder,
)
from ingest.storage.sums.reader import SumBlock
from ingest.wiring.compaction import get_sum_maintenance
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR, NS_PER_MS
from tests.bench.fleet.history import SERVICES, resampled
from tests.bench.size import sized
from tests.support.cluster.seaweedfs import bulk_load
from tests.support.findings.troubles import MINUTE_MS, cascade, linked
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.merging import block_of
from tests.support.storage.pushes import Group, samples

BLOCKS_PER_DAY = sized(96, 3)
_RELEASES_PER_DAY = 10
#: Older real blocks get a filler's roll-up, because writing one takes longer than the rest of a day.
_DAYS_WITH_ROLLUPS = 14
_LABELS = ("version",)
#: What the catalogue says about a filler: the most that compaction writes into one block.
_FILLER_ROWS, _FILLER_BYTES = 384_000, 170 << 20


def fabricate(template: str, days: str, end_day: str, filer_url: str) -> None:
    """Fill the database and the bucket of this process. ``template`` is a block with recorded uploads.

    With the URL of SeaweedFS's database, the objects are inserted there.
    """
    history, prefix = range(int(end_day) - int(days), int(end_day)), storages[BLOCKS_ALIAS].location
    store = partial(bulk_load, filer_url, prefix) if filer_url else _upload
    applied_ms = position_of(history.stop * NS_PER_DAY // NS_PER_MS)
    with tempfile.TemporaryDirectory() as scratch:
        filler = block_of([Group(samples(main=1), 1, 1)], Path(scratch), str(ULID()), COMPACTED)
        filler_files = _files_of(filler, Path(scratch))
        filler_rollup = {name: content for name, content in filler_files.items() if name not in filler.meta.formats}
        profiles = _first_day(Block.open(Path(template)).content())
        sums, hours = _sums_of_first_day(_written(profiles, 0, Path(scratch)), Path(scratch, "sums"))
    for day in history:
        with tempfile.TemporaryDirectory() as scratch:
            store(_day_of_sums(_written(sums, day, Path(scratch)), hours, day))
            block = _written(profiles, day, Path(scratch))
            is_recent = history.stop - day <= _DAYS_WITH_ROLLUPS
            blocks = [(block.meta, _files_of(block, Path(scratch)) if is_recent else filler_rollup | _data_of(block))]
        blocks += [(meta, filler_files) for meta in _fillers(filler.meta, day)]
        store(entry for meta, files in blocks for entry in _objects(meta, files))
        _add_rows(blocks, day, applied_ms)
    _update_checksums()
    _add_periods(history, store)
    _add_incidents(history)
    store(_deletions(history).items())


def _new_ulid(time_ns: int) -> str:
    return str(ULID.from_timestamp(time_ns // NS_PER_MS))


def _first_day(recorded: PartContent) -> PartContent:
    """Return the profiles of the first day of 1970: two uploads per service and release."""
    uploads = 2 * _RELEASES_PER_DAY * len(SERVICES)
    senders = (
        {"service_name": SERVICES[at % len(SERVICES)], "version": str(at * _RELEASES_PER_DAY // uploads)}
        for at in range(uploads)
    )
    return resampled(recorded, (np.arange(uploads) + 0.5) / uploads * 86_400, senders, np.random.default_rng(0))


def _written(content: PartContent, day: int, folder: Path) -> Block:
    """Write content as a block that is ``day`` days later, with the releases of those days."""
    series = tuple(
        tuple((name, _release_of(day, value) if name == "version" else value) for name, value in labels)
        for labels in content.series
    )
    fingerprints = np.array(list(map(fingerprint, series)), np.uint64)
    moved = replace(content, series=series, fingerprints=fingerprints, time_ns=content.time_ns + day * NS_PER_DAY)
    start_ns = int(moved.time_ns.min()) // NS_PER_DAY * NS_PER_DAY
    identity = BlockIdentity(_new_ulid(start_ns), DEFAULT_TENANT, COMPACTED, start_ns, 3, (_new_ulid(start_ns),))
    return Block(folder / identity.ulid, write_block(moved, identity, folder))


def _release_of(day: int, release: str) -> str:
    """Name a release after its day. Those of sums already have a day, which is moved to match those of profiles."""
    own_day, _, number = release.rpartition(".")
    return f"{day + int(own_day or 0)}.{number}"


def _fillers(template: BlockMeta, day: int) -> Iterator[BlockMeta]:
    length_ns = min(NS_PER_HOUR, NS_PER_DAY // BLOCKS_PER_DAY)
    for start_ns in range(day * NS_PER_DAY + length_ns, day * NS_PER_DAY + BLOCKS_PER_DAY * length_ns, length_ns):
        times = {"created_at_ns": start_ns, "min_time_ns": start_ns, "max_time_ns": start_ns + length_ns - 1}
        ulids = {"ulid": _new_ulid(start_ns), "sources": (_new_ulid(start_ns),)}
        yield msgspec.structs.replace(template, tenant=DEFAULT_TENANT, level=2, **times, **ulids)


def _data_of(block: Block) -> dict[str, bytes]:
    return {file.path: (block.directory / file.path).read_bytes() for file in block.meta.files}


def _files_of(block: Block, scratch: Path) -> dict[str, bytes]:
    """Return the content of the data files of a block and of its roll-up, by name."""
    return _data_of(block) | {name: path.read_bytes() for name, path in write_rollup(block, _LABELS, scratch).items()}


def _objects(meta: BlockMeta, files: Mapping[str, bytes]) -> Iterator[tuple[str, bytes]]:
    for name, content in files.items():
        yield f"{meta.folder if name in meta.formats else rollups_folder(meta.tenant)}/{meta.ulid}/{name}", content
    yield f"{meta.folder}/{meta.ulid}/{META_FILE}", meta.to_json()


def _add_rows(blocks: Iterable[tuple[BlockMeta, Mapping[str, bytes]]], day: int, applied_ms: int) -> None:
    state = {"state": BlockState.KEPT, "state_since_ms": (day + 1) * NS_PER_DAY // NS_PER_MS, "is_superseded": False}
    block_rows, rollup_rows = [], []
    for meta, files in blocks:
        columns = block_columns(meta, meta.folder) | state | {"ulid": meta.ulid, "deletions_ms": applied_ms}
        if meta.level == 2:
            columns |= {"rows": _FILLER_ROWS, "size_bytes": _FILLER_BYTES}
        block_rows.append(models.BlockRecord(**columns))
        shared = {name: columns[name] for name in ("ulid", "tenant", "min_time_ns", "max_time_ns", "deletions_ms")}
        sizes = {"size_bytes": len(files[FUNCTIONS_1H]), "flamegraphs_bytes": len(files[FLAMEGRAPHS_1H])}
        prefix = rollups_folder(meta.tenant)
        rollup_rows.append(models.RollupRecord(prefix=prefix, gauge_version=GAUGE_VERSION, **shared, **sizes, **state))
    models.BlockRecord.objects.bulk_create(block_rows)
    # Planning examines the days of blocks that were registered in the last hour.
    created = models.BlockRecord.objects.filter(ulid__in=[row.ulid for row in block_rows])
    created.update(registered_at=datetime.fromtimestamp(state["state_since_ms"] / 1000, UTC))
    models.RollupRecord.objects.bulk_create(rollup_rows)


def _sums_of_first_day(block: Block, scratch: Path) -> tuple[PartContent, Sequence[SummedHour]]:
    """Sum a block as a worker does. Return the content of the sum block, and the hours of its manifest."""
    bucket, meta = MemoryBucket(), block.meta
    scratch.mkdir()
    for path in block.directory.iterdir():
        bucket.put(f"{meta.folder}/{meta.ulid}/{path.name}", path)
    span = BlockSpan(meta.ulid, meta.folder, 0, NS_PER_DAY - 1, meta.stats.rows, meta.size_bytes, True, False)
    due = tuple(HourKey(hour, is_integral) for hour in range(HOURS_PER_DAY) for is_integral in (False, True))
    builder = DayBuilder(DEFAULT_TENANT, 0, HourIndex([span]), _LABELS, bucket, scratch, lambda: str(ULID()))
    manifest = builder.update_sums(Manifest(), DayUpdate((), due))
    [ulid] = manifest.blocks
    return Block.open(scratch / ulid).content(), manifest.hours


def _day_of_sums(block: Block, hours: Sequence[SummedHour], day: int) -> Iterator[tuple[str, bytes]]:
    """Store the manifest of a day, and yield the objects of its sum block."""
    keys = (HourKey(hour.key.hour + day * HOURS_PER_DAY, hour.key.is_integral) for hour in hours)
    moved = tuple(msgspec.structs.replace(hour, key=key) for hour, key in zip(hours, keys, strict=True))
    manifest = msgspec.msgpack.encode(Manifest({block.part_id: block.size_bytes}, moved))
    models.SumRecord.objects.create(tenant=DEFAULT_TENANT, day=day, manifest=manifest)
    yield from _sum_objects(block, day)


def _sum_objects(block: Block, day: int) -> Iterator[tuple[str, bytes]]:
    for path in block.directory.iterdir():
        name = SumBlock.meta_file if path.name == META_FILE else path.name
        yield f"{sums_folder(DEFAULT_TENANT, day)}/{block.part_id}/{name}", path.read_bytes()


def _update_checksums() -> None:
    """Declare that the sums include the fillers, which add nothing to them."""
    records = OrmSums()
    index = HourIndex(records.blocks(DEFAULT_TENANT, 0, 2**63 - 1))
    for day, stored in records.days(DEFAULT_TENANT).items():
        hours = [msgspec.structs.replace(hour, checksum=index.checksum(hour.key)) for hour in stored.manifest.hours]
        manifest = Manifest(stored.manifest.blocks, tuple(hours))
        models.SumRecord.objects.filter(day=day).update(manifest=msgspec.msgpack.encode(manifest))


def _add_periods(history: range, store: Callable[[Iterable[tuple[str, bytes]]], None]) -> None:
    """Have a worker build the views of the newest long period, and copy them to the others, whose days are alike."""
    end = history.stop - history.stop % VIEW_DAYS[-1]
    if end - VIEW_DAYS[-1] not in history:
        return
    assert replace(get_sum_maintenance(), bucket=blocks_bucket()).run([range(end - VIEW_DAYS[-1], end)])
    manifests = dict(OrmSums().manifests(DEFAULT_TENANT, history))
    folder = sums_folder(DEFAULT_TENANT, end - 1)
    for template in manifests[end - 1].periods:
        with tempfile.TemporaryDirectory() as scratch:
            download = partial(open_remote, blocks_bucket(), folder, kind=SumBlock, scratch=Path(scratch))
            contents = [[download(ulid).content() for ulid in view.blocks] for view in template.views]
        for start in history[-history.start % template.days : 1 - template.days : template.days]:
            if stored_period(manifests, days := range(start, start + template.days)):
                continue
            views = []
            for view, own in zip(template.views, contents, strict=True):
                with tempfile.TemporaryDirectory() as scratch:
                    blocks = [_written(content, days.stop - end, Path(scratch)) for content in own]
                    store(entry for block in blocks for entry in _sum_objects(block, days[-1]))
                views.append(PeriodView({block.part_id: block.size_bytes for block in blocks}, view.dropped))
            period, last = SummedPeriod(len(days), period_checksum(manifests, days), tuple(views)), manifests[days[-1]]
            manifests[days[-1]] = last = msgspec.structs.replace(last, periods=(*last.periods, period))
            models.SumRecord.objects.filter(day=days[-1]).update(manifest=msgspec.msgpack.encode(last))


def _add_incidents(history: range) -> None:
    """Add one closed incident per day."""
    for day in history:
        fired_ms = (day * NS_PER_DAY + 12 * NS_PER_HOUR) // NS_PER_MS
        [opened] = track([], linked(cascade(10, fired_ms - 10 * MINUTE_MS), fired_ms), lambda _: True, fired_ms)
        closed = msgspec.structs.replace(opened, quiet_ms=fired_ms + MINUTE_MS, closed_ms=fired_ms + 30 * MINUTE_MS)
        times = {"since_ms": closed.since_ms, "ended_ms": closed.ended_ms, "closed_ms": closed.closed_ms}
        models.IncidentRecord.objects.create(
            tenant=DEFAULT_TENANT, key=closed.id, document=msgspec.msgpack.encode(closed), **times
        )


def _deletions(history: range) -> dict[str, bytes]:
    """Add one finished deletion per week, and return their objects."""
    for day in history[::7]:
        end_ns = day * NS_PER_DAY + NS_PER_HOUR
        times = {"start_ns": day * NS_PER_DAY, "end_ns": end_ns, "created_ms": end_ns // NS_PER_MS, "removed_ms": 1}
        models.ProfileDeletion.objects.create(tenant=DEFAULT_TENANT, selector='{service_name="payroll"}', **times)
    bucket = MemoryBucket()
    write_deletions(bucket)
    return bucket.objects


def _upload(objects: Iterable[tuple[str, bytes]]) -> None:
    for key, content in objects:
        blocks_bucket().put(key, content)
