"""A catalogue, a bucket and a compactor with a clock that the test sets."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.maintenance.compaction.plan import PlanLimits
from ingest.maintenance.compaction.planner import Planner
from ingest.maintenance.compaction.ports import CompactionCatalogue, LocalSource, Merger
from ingest.maintenance.compaction.worker import Compactor, JobResult, Scratch
from ingest.maintenance.retention.service import Retention
from ingest.models import BlockRecord
from ingest.storage.block.meta import COMPACTED, FORMATS, BlockFile, BlockMeta, BlockStats
from ingest.storage.files.bucket import Bucket
from ingest.storage.merge.duplicates import NO_ROWS, RowKeys
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.storage.memory_bucket import MemoryBucket

START_NS = 20_000 * 24 * NS_PER_HOUR
MINUTE_NS = NS_PER_HOUR // 60
DELAY_NS, GRACE_NS, HELD_NS = 12 * NS_PER_HOUR, NS_PER_HOUR // 4, 2 * NS_PER_HOUR
ROWS = "profiles.parquet"


def write_block(
    folder: Path, name: str, owner: str, level: int, sources: Sequence[str], times: Sequence[int]
) -> BlockMeta:
    """Write a block whose profiles are the minutes of ``times``, stored as JSON in the rows file."""
    content = dict.fromkeys(FORMATS, b"{}") | {ROWS: json.dumps(sorted(times)).encode()}
    target = folder / name
    target.mkdir(parents=True)
    for path, data in content.items():
        (target / path).write_bytes(data)
    files = tuple(BlockFile(path, len(data), 1, "0" * 16) for path, data in content.items())
    first_ns, last_ns = (START_NS + time * MINUTE_NS for time in (min(times), max(times)))
    stats = BlockStats(series=1, rows=len(times), profiles=len(times), samples=len(times))
    made = BlockMeta(1, name, "ours", owner, 1, first_ns, last_ns, level, tuple(sources), stats, files, FORMATS)
    (target / "meta.json").write_bytes(made.to_json())
    return made


class SetMerger:
    """Merges blocks of :func:`write_block`: the union of their profiles, cut at the windows."""

    def __init__(self) -> None:
        self.made = 0

    def merge(
        self,
        sources: Sequence[LocalSource],
        deletions: Sequence[Deletion],
        window_ns: int,
        scratch: Path,
        duplicates: RowKeys,
    ) -> list[BlockMeta]:
        times = {time for source in sources for time in json.loads((source.folder / ROWS).read_text())}
        level_1 = sorted({ulid for source in sources for ulid in source.meta.sources})
        windows: dict[int, list[int]] = {}
        for time in times:
            windows.setdefault(time * MINUTE_NS // window_ns, []).append(time)
        level = 2 if window_ns == NS_PER_HOUR else 3
        return [write_block(scratch, self._name(), COMPACTED, level, level_1, inside) for inside in windows.values()]

    def _name(self) -> str:
        self.made += 1
        return f"02{self.made:024d}"


class Clocked(OrmCompaction):
    """Jobs on a clock that tests control."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        super().__init__()
        self._clock_ns = clock_ns

    def now_ns(self) -> int:
        return self._clock_ns()


class ClockedRetention(OrmRetention):
    """Retention records on the same clock."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns

    def now_ns(self) -> int:
        return self._clock_ns()


@dataclass
class Scene:
    """A bucket, the catalogue in the test's database, and the time."""

    folder: Path
    bucket: MemoryBucket = field(default_factory=MemoryBucket)
    now_ns: int = START_NS + 12 * NS_PER_HOUR
    merger: Merger = field(default_factory=SetMerger)
    free_bytes: int = 1 << 40
    renew_seconds: float = 3600
    heads: int = 0

    @property
    def jobs(self) -> Clocked:
        return Clocked(lambda: self.now_ns)

    def upload(self, times: Iterable[int], owner: str = "ingester-0") -> str:
        """Put a block of an ingester into the bucket and the catalogue; returns its ULID."""
        self.heads += 1
        name = f"01{self.heads:024d}"
        made = write_block(self.folder / "uploads", name, owner, 1, [name], list(times))
        for path in (*FORMATS, "meta.json"):
            self.bucket.put(f"ours/{name}/{path}", self.folder / "uploads" / name / path)
        OrmCatalogue().add(json.loads(made.to_json()), "ours")
        return name

    def plan(self) -> Sequence[int]:
        """Plan, and return the jobs that are sent."""
        return Planner(self.jobs, PlanLimits(NS_PER_HOUR, 1 << 20, 50), at_once=1).round()

    def run(
        self, job: int, catalogue: CompactionCatalogue | None = None, bucket: Bucket | None = None
    ) -> JobResult | None:
        scratch = Scratch(self.folder / "scratch", 0, lambda _: self.free_bytes)
        return Compactor(
            catalogue or self.jobs,
            bucket or self.bucket,
            self.merger,
            scratch,
            self.renew_seconds,
            make_rollups=lambda blocks, folder: None,
            duplicates_of=lambda *_: NO_ROWS,  # these blocks have no Parquet files
        ).run(job)

    def compact(self) -> list[str]:
        """Plan and run until nothing is due; returns the outcomes."""
        outcomes = []
        while jobs := self.plan():
            outcomes += [done.outcome for job in jobs if (done := self.run(job)) is not None]
        return outcomes

    def retain(self, days: int = 2) -> None:
        """Run retention twice a day. The first run removes everything that compaction left behind, including rows."""
        for _ in range(2 * days):
            self.now_ns += DELAY_NS
            clock = lambda: self.now_ns  # noqa: E731
            Retention(ClockedRetention(clock), self.bucket, HELD_NS, DELAY_NS, clock, GRACE_NS).round(10**12)

    def visible(self) -> list[int]:
        """Return the profiles in the blocks that queries read, with duplicates. Each block must be complete."""
        refs = OrmCatalogue().blocks("ours", 0, 2**62)
        assert all(len(list(self.bucket.list(f"ours/{ref.part_id}/"))) == 7 for ref in refs)
        return sorted(time for ref in refs for time in json.loads(self.bucket.get(f"ours/{ref.part_id}/{ROWS}")))

    def states(self) -> dict[str, str]:
        """Return the state of each row by its ULID."""
        return dict(BlockRecord.objects.values_list("ulid", "state"))
