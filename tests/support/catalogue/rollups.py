"""Real blocks in a catalogue and a bucket, with the job that writes their roll-ups."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollupRetention, OrmRollups
from ingest.adapters.read_path.block_cache import BlockCache
from ingest.maintenance.compaction import rollups as making
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.maintenance.compaction.plan import PlanLimits
from ingest.maintenance.compaction.planner import Planner
from ingest.maintenance.compaction.rollups import rollups_folder
from ingest.maintenance.compaction.worker import Compactor, Scratch
from ingest.maintenance.retention.service import Retention
from ingest.models import Tenant
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from ingest.querier.fanout import QueryFanout
from ingest.querier.history import FunctionHistory, History, HistoryQuery
from ingest.querier.ports import BUCKET, CanDoWithout, ReadSet
from ingest.querier.rollups import RollupQuerier
from ingest.querier.service import Querier
from ingest.querier.types import QueryResult, Selection
from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.messages import ReadOp, ReadReply, ReadRequest
from ingest.storage.block.meta import BlockMeta
from ingest.storage.files.fs import escape_component
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.memory_bucket import MemoryBucket
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, samples

TENANT = "team-a"
START_NS = 20_000 * NS_PER_DAY
START_MS = START_NS // 1_000_000
TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
DELAY_NS, GRACE_NS, HELD_NS = 12 * NS_PER_HOUR, NS_PER_HOUR // 4, 2 * NS_PER_HOUR


def profile(minute: int, value: int = 1, version: str = "1.5") -> Group:
    """Return a profile of a minute of the first day; ``work`` has ten times the value, and ``main`` half of that."""
    labels = (("__name__", "process_cpu"), ("pod", str(minute)), ("service_name", "shop"), ("version", version))
    found = samples(main__work=(value, 10 * value), main=(value, 5 * value))
    return Group(found, minute, START_NS + minute * NS_PER_HOUR // 60, labels)


class NoNames:
    """A symbolizer without any symbols."""

    def has_any(self, tenants: Sequence[str]) -> bool:
        return False

    def frames(self, tenants: Sequence[str], places: Sequence[CodeAddress]) -> Sequence[Sequence[NativeFrame]]:
        return [() for _ in places]


@dataclass
class Scene:
    """A bucket, the catalogue in the test's database, and the time."""

    folder: Path
    bucket: MemoryBucket = field(default_factory=MemoryBucket)
    now_ns: int = START_NS + 2 * NS_PER_DAY
    new_ulid: Callable[[], str] = field(default_factory=ulids)
    reads: list[tuple[ReadOp, int]] = field(default_factory=list)  #: bucket reads, and the number of blocks in each

    def upload(self, groups: Iterable[Group], owners: Iterable[str] = "abc") -> None:
        """Put the same block of some ingesters into the bucket and the catalogue."""
        found = list(groups)
        for owner in owners:
            block = block_of(found, self.folder, self.new_ulid(), owner)
            for path in block.directory.iterdir():
                self.bucket.put(f"{escape_component(TENANT)}/{block.part_id}/{path.name}", path)
            OrmCatalogue().add(json.loads(block.meta.to_json()), escape_component(TENANT))

    def compact(self, make_rollups: Callable[[Sequence[BlockMeta], Path], None] | None = None) -> list[str]:
        """Compact until nothing is due; returns the outcomes."""
        jobs = _at(OrmCompaction, self)
        compactor = Compactor(
            jobs,
            self.bucket,
            BlockMerger(self.new_ulid, OrmRetention().limits),
            Scratch(self.folder / "scratch", 0),
            3600,
            make_rollups or making.RollupBuilder(OrmRollups(), self.bucket, ["version"]).make,
        )
        outcomes = []
        while planned := Planner(jobs, PlanLimits(NS_PER_HOUR, 1 << 30, 50), at_once=1).round():
            outcomes += [done.outcome for job in planned if (done := compactor.run(job)) is not None]
        return outcomes

    def retain(self, days: float) -> None:
        """Let days pass and run retention until nothing more is due."""
        self.now_ns += round(days * NS_PER_DAY)
        for _ in range(4):
            self.now_ns += DELAY_NS
            self.retain_once()

    def retain_once(self, with_blocks: bool = True) -> None:
        """Run retention once. Without ``with_blocks``, as if its time ran out before this tenant's blocks."""
        shared = self.bucket, HELD_NS, DELAY_NS, lambda: self.now_ns, GRACE_NS
        if with_blocks:
            Retention(_at(OrmRetention, self), *shared, derived_key=making.calls_key).round(10**12)
        Retention(_at(OrmRollupRetention, self), *shared, rollups_folder).round(10**12)

    def retain_blocks(self, days: int, rollup_days: int = 365) -> None:
        """Set the tenant's retention periods. By default its roll-ups outlive their blocks."""
        Tenant.objects.create(
            name=TENANT,
            compactor_blocks_retention_period=timedelta(days),
            compactor_rollup_retention_period=timedelta(rollup_days),
        )

    def history(self, function: str = "work", **more: object) -> FunctionHistory:
        """Return the history of a function over the first two days, by the hour."""
        given = {
            "matchers": (),
            "start_ms": START_MS,
            "end_ms": START_MS + 48 * MS_PER_HOUR - 1,
            "step_ms": MS_PER_HOUR,
        }
        given["profile_type"] = parse_profile_type(TYPE)
        query = HistoryQuery(tenants=(TENANT,), function=function, **{**given, **more})
        return self.service().of(query)

    def service(self) -> History:
        return History(
            OrmRollups(), self.bucket, ["version"], MS_PER_HOUR, lambda: self.now_ns // 1_000_000, 60, lambda: 0
        )

    def flame_graph(self, first_minute: int, last_minute: int, selector: str = "{}") -> QueryResult[FlameGraph]:
        """Return the flame graph of the profiles from one minute to another."""
        return self.querier().merge_stacktraces(self.selection(first_minute, last_minute, selector), 0)

    def selection(self, first_minute: int, last_minute: int, selector: str = "{}") -> Selection:
        times = (START_MS + minute * MS_PER_HOUR // 60 for minute in (first_minute, last_minute))
        matchers = parse_selector(selector)
        assert isinstance(matchers, tuple)
        return Selection((TENANT,), matchers, parse_profile_type(TYPE), *times)

    def querier(self) -> Querier:
        """Return a querier over the bucket. The ingesters are empty."""
        catalogue = OrmCatalogue()
        rollups = RollupQuerier(OrmRollups(), self.bucket, ["version"])
        fanout = QueryFanout(self, self, catalogue, 1.0, 10_000, deletions=catalogue.deletions, rollups=rollups)
        return Querier(fanout, lambda _: Limits(), lambda: self.now_ns // 1_000_000, NoNames())

    def read_set(self, tenant: str) -> ReadSet:
        return ReadSet(("a",), (), {}, 1)

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        cache = BlockCache(self.bucket, None, self.folder / "copies", 1 << 30)
        replies = dict.fromkeys(requests, ReadReply())
        if BUCKET in requests:
            request = requests[BUCKET]
            self.reads.append((request.op, len(request.blocks)))
            replies[BUCKET] = execute_on_blocks(request, cache.each(request.sums or request.blocks, []), [])
        return replies

    def missing(self) -> list[tuple[int, int]]:
        """Return the hours of the first two days that the history reports as missing, counted from the start."""
        return [
            ((span.from_ms - START_MS) // MS_PER_HOUR, (span.until_ms - START_MS) // MS_PER_HOUR)
            for span in self.history().missing
        ]

    def totals(self) -> dict[int, int]:
        """Return the total of ``work`` by the hour of the first day."""
        return {
            (point.timestamp_ms - START_MS) // MS_PER_HOUR: point.total_value
            for line in self.history().lines
            for point in line.points
        }

    def objects(self, folder: str) -> list[str]:
        return list(self.bucket.list(folder))


def _at(records: type, scene: Scene) -> object:
    """Return records of the given kind that use the scene's clock."""
    return type("Clocked", (records,), {"now_ns": lambda self: scene.now_ns})()
