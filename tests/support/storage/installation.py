"""Three ingesters, a bucket, its catalogue, compaction and retention, on a clock that tests control.

Everything is real except the messages, which are direct calls. A new installation on the same folder simulates a
restart after all processes were killed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ingest.adapters.catalogue.deletion_records import new_deletion
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.catalogue.orm_retention import OrmRetention
from ingest.adapters.catalogue.orm_rollups import OrmRollupRetention, OrmRollups
from ingest.adapters.read_path.block_cache import BlockCache
from ingest.ingester.committer import Committer
from ingest.ingester.maintenance import Maintenance, MaintenanceConfig
from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.maintenance.compaction.plan import PlanLimits
from ingest.maintenance.compaction.planner import Planner
from ingest.maintenance.compaction.rollups import RollupBuilder, rollups_folder
from ingest.maintenance.compaction.worker import Compactor, Scratch
from ingest.maintenance.retention.service import Retention
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.limits import Limits
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import encode_record
from ingest.querier.fanout import QueryFanout
from ingest.querier.ports import BUCKET, CanDoWithout, ReadSet
from ingest.querier.service import Querier
from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import ReadReply, ReadRequest
from ingest.query_executor.slices import join_replies, split_request
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.files.fs import DISK, Files, escape_component
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.pushes import Group, push

OWNERS = ("a", "b", "c")
START_NS = 20_000 * NS_PER_DAY + 10 * NS_PER_HOUR
HELD_NS, DELAY_NS, GRACE_NS = 2 * NS_PER_HOUR, 12 * NS_PER_HOUR, NS_PER_HOUR // 4
MIB = 1 << 20


class CallSpy:
    """Reports the name of each method of an object before the method is called."""

    def __init__(self, watched: object, called: Callable[[str], None]) -> None:
        self._watched = watched
        self._called = called

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._watched, name)

        def call(*arguments: object, **named: object) -> object:
            self._called(name)
            return method(*arguments, **named)

        return call


@dataclass
class Installation:
    """The system under test, stored in ``folder``.

    ``called`` receives the method name just before each bucket or database call. It may raise or kill the process.
    """

    folder: Path
    new_ulid: Callable[[], str]
    now_ns: int = START_NS
    called: Callable[[str], None] = lambda _: None
    files: Files = DISK
    stores: dict[str, IngesterStore] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.bucket = LocalBucket(self.folder / "bucket")
        self.cache = BlockCache(self.bucket, self.folder / "bucket", self.folder / "copies", 1)
        for owner in OWNERS:
            self.start(owner)

    def start(self, owner: str) -> None:
        """Open an ingester's store. A store that was already open is closed first, and only its WAL survives."""
        if owner in self.stores:
            self.stores[owner].close()
        config = StoreConfig(owner, self.folder / owner, 64 * MIB, 512 * MIB, NS_PER_HOUR, MIB, 256 * MIB, 0)
        self.stores[owner] = IngesterStore(
            config,
            lambda: self.now_ns,
            self.new_ulid,
            7,
            lambda _: 2 * NS_PER_HOUR,
            self.files,
            is_uploaded=lambda ulid: False,
            on_samples=lambda earliest_ms: None,
        )
        self.stores[owner].open()

    def push(self, tenant: str, group: Group, owners: Iterable[str] = OWNERS) -> bool:
        """Send a profile to some ingesters; returns whether enough of them have it for the push to succeed."""
        record = push(group, tenant=tenant)
        payload = encode_record(tenant, 0, record.symbols, record.groups)
        codes = [self.stores[owner].commit([payload])[0][0] for owner in owners]
        return sum(code in (AckCode.STORED, AckCode.DUPLICATE) for code in codes) >= 2

    def maintain(self, owner: str, flush: bool = True, evict: bool = False) -> bool:
        """Run one maintenance cycle of an ingester. ``evict`` expires its local copies of uploaded blocks."""
        config = MaintenanceConfig(1, 1, -60 if evict else 10**9, 60)
        ports = self._watched(self.bucket), self._watched(OrmCatalogue())
        committer = Committer(owner, self.stores[owner], lambda codes: None, lambda error: None)
        return Maintenance(self.stores[owner], committer, *ports, config, lambda _: None).round(flush)

    def compact(self) -> list[str]:
        """Plan and compact until nothing is due; returns the outcomes."""
        jobs, bucket = self._watched(self._clocked(OrmCompaction)), self._watched(self.bucket)
        compactor = Compactor(
            jobs,
            bucket,
            BlockMerger(self.new_ulid, OrmRetention().limits),
            Scratch(self.folder / "scratch", 0),
            3600,
            RollupBuilder(self._watched(OrmRollups()), bucket, ["version"]).make,
        )
        outcomes = []
        while planned := Planner(jobs, PlanLimits(NS_PER_HOUR, 1 << 30, 50), at_once=2).round():
            outcomes += [done.outcome for job in planned if (done := compactor.run(job)) is not None]
        return outcomes

    def retain(self) -> None:
        """Run one retention cycle."""
        for records, folder_of in ((OrmRetention, escape_component), (OrmRollupRetention, rollups_folder)):
            ports = self._watched(self._clocked(records)), self._watched(self.bucket)
            Retention(*ports, HELD_NS, DELAY_NS, lambda: self.now_ns, GRACE_NS, folder_of).round(10**12)

    def delete(self, tenant: str, selector: str, start_ns: int, end_ns: int) -> None:
        """Delete profiles."""
        row = new_deletion(tenant, parse_selector(selector), start_ns, end_ns)
        row.created_ms = self.now_ns // 10**6
        self._watched(row).save()

    def querier(self) -> Querier:
        """Return a querier over all sources."""
        catalogue = OrmCatalogue()
        fanout = QueryFanout(self, self, catalogue, 1.0, max_blocks=10_000, deletions=catalogue.deletions)
        return Querier(fanout, lambda _: Limits(), lambda: self.now_ns // 10**6)

    def read_set(self, tenant: str) -> ReadSet:
        return ReadSet(OWNERS, (), {}, 3)

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        return {source: self._answer(source, request) for source, request in requests.items()}

    def close(self) -> None:
        for store in self.stores.values():
            store.close()

    def _answer(self, source: str, request: ReadRequest) -> ReadReply:
        if source != BUCKET:
            return execute_read(request, self.stores[source].parts(request.tenant))
        return join_replies([self._answer_slice(one) for one in split_request(request)])

    def _answer_slice(self, request: ReadRequest) -> ReadReply:
        damaged: list[str] = []
        return execute_on_blocks(request, self.cache.each(request.blocks, damaged), damaged)

    def _watched(self, port: object) -> Any:
        return CallSpy(port, lambda name: self.called(name))

    def _clocked(self, records: type) -> object:
        """Return records of the given kind that use the installation's clock."""
        return type("Clocked", (records,), {"now_ns": lambda _: self.now_ns})()
