"""The whole database in one process, on a simulated clock.

Only the network and the ring are replaced. HTTP views, distributor, WALs, heads, Parquet blocks, catalogue, querier,
compaction and retention are the real ones, built by the production wiring.
"""

from __future__ import annotations

import itertools
import math
import shutil
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from django.conf import settings
from django.db.models import Model
from django.test import Client, TestCase, override_settings
from ulid import ULID

from ingest import models
from ingest.adapters.catalogue.deletion_records import new_deletion, save_deletion
from ingest.adapters.catalogue.identity_records import read_pairing
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.catalogue.upload_register import UploadRegister
from ingest.adapters.read_path.block_cache import BlockCache
from ingest.adapters.tenants import tenant_records
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.application import installation
from ingest.distributor.batcher import Batcher
from ingest.distributor.ports import Batch, ReplicaSet
from ingest.distributor.push import Distributor
from ingest.inbox.buffer import InboxBuffer
from ingest.ingester.store import IngesterStore, StoreConfig
from ingest.jobs.compaction import carry_out_all
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.maintenance.sums import plan as sum_plan
from ingest.maintenance.sums.service import GRACE_MS
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.limits import Limits
from ingest.profiles.record.acks import Ack, AckCode
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.ports import BUCKET, CanDoWithout, ReadSet
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.query_executor.blocks import execute_on_blocks
from ingest.query_executor.local_parts import execute_on_ingester
from ingest.query_executor.messages import (
    ReadReply,
    ReadRequest,
    decode_reply,
    decode_request,
    encode_reply,
    encode_request,
)
from ingest.query_executor.slices import join_replies, split_request
from ingest.storage.block.shipper import ship_block
from ingest.wiring import compaction, processes, retention
from tests.support.model.deployment import INGESTERS
from tests.support.model.reference import Query
from tests.support.model.workload import CPU, DAY_MS, HOUR_MS, SERVICES
from tests.support.singletons import override
from tests.support.site.fakes import NoTenants

_NS_PER_MS = 1_000_000
_MIB = 1 << 20
_LIMITS = Limits(
    reject_older_than_ns=0,
    max_query_lookback_ns=0,
    max_query_length_ns=0,
    compactor_rollup_retention_period_ns=365 * 86_400 * 10**9,
)
_CATALOGUE_TABLES = (
    models.InstallationRecord,
    models.BlockRecord,
    models.RollupRecord,
    models.SumRecord,
    models.CompactionJob,
    models.ProfileDeletion,
)


class _Network:
    """The ring and the queues between web processes, ingesters and block workers. Messages pass as bytes."""

    def __init__(self, blocks: BlockCache) -> None:
        self.stores: dict[str, IngesterStore] = {}
        self.process_ids: Counter[str] = Counter()  #: how often each ingester has started
        self.backlog: dict[str, list[bytes]] = {}  #: payloads queued for each ingester that is unreachable
        self.reads: Counter[str] = Counter()  #: how many blocks of profiles and of sums the workers have read
        self.fanouts = 0  #: round trips to ingesters or workers
        self._blocks = blocks
        batch_ids = map(str, itertools.count())
        self.batcher = Batcher(self, lambda: next(batch_ids), time.monotonic, 64 * _MIB, 60)

    def replica_sets(self, tenant: str, placements: Sequence[str]) -> list[ReplicaSet]:
        return [ReplicaSet(INGESTERS, max_errors=1)] * len(placements)

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        for ingester, names in batch.messages.items():
            payloads = [batch.payloads[name] for name in names]
            if ingester in self.backlog:
                self.backlog[ingester] += payloads
            else:
                codes = dict(zip(names, self.stores[ingester].commit(payloads), strict=True))
                self.batcher.deliver(Ack(batch.batch_id, ingester, codes))
        return dict.fromkeys(self.backlog, AckCode.BACKLOGGED)

    def discard(self, payload_names: Sequence[str]) -> None:
        """Do nothing: this fake does not store payloads separately from their messages."""

    def read_set(self, tenant: str) -> ReadSet:
        return ReadSet(INGESTERS, (), {ingester: f"zone-of-{ingester}" for ingester in INGESTERS}, 3)

    def has_stopped(self, ingester: str) -> bool:
        return False

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        self.fanouts += 1
        return {source: self._reply(source, request) for source, request in requests.items()}

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, tracker: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        self.fanouts += 1
        replies: dict[str, ReadReply | str] = {}
        waiting = list(tracker.on_start(0).ask)
        while waiting:
            source = waiting.pop(0)
            replies[source] = self._reply(source, requests[source])
            waiting += tracker.on_reply(source, isinstance(replies[source], ReadReply), 0).ask
        return replies

    def _reply(self, source: str, request: ReadRequest) -> ReadReply | str:
        if source in self.backlog:
            return "unreachable"
        if source == BUCKET:
            return join_replies(
                [self._read_blocks(decode_request(encode_request(one))) for one in split_request(request)]
            )
        request = decode_request(encode_request(request))
        parts = self.stores[source].parts(request.tenant)
        return decode_reply(encode_reply(execute_on_ingester(request, parts, self.process_ids[source])))

    def _read_blocks(self, request: ReadRequest) -> ReadReply:
        damaged: list[str] = []
        self.reads.update(profiles=len(request.blocks), sums=len(request.sums))
        reply = execute_on_blocks(request, self._blocks.each(request.sums or request.blocks, damaged), damaged)
        return decode_reply(encode_reply(reply))


class InProcessDeployment:
    """See :class:`tests.support.model.deployment.Deployment`. Use :func:`in_process` to make one."""

    def __init__(self, folder: Path, now_ms: int) -> None:
        self.bucket = folder / "bucket"
        self.now_ms = now_ms
        self.network = _Network(BlockCache(blocks_bucket(), self.bucket, folder / "cache", 0))
        self._folder = folder
        self._client = Client()
        self._replica: dict[type[Model], list[Model]] = {}
        self._ulids = (f"01{number:024d}" for number in itertools.count())
        for ingester in INGESTERS:
            self._start(ingester)

    def now_ns(self) -> int:
        return self.now_ms * _NS_PER_MS

    def get(self, path: str, parameters: Mapping[str, object]) -> bytes:
        response = self._client.get(path, parameters)
        assert response.status_code == 200, (path, parameters, response.content)
        return response.getvalue()

    def push(self, body: bytes) -> None:
        response = self._client.post("/push.v1.PusherService/Push", body, "application/proto")
        assert response.status_code == 200, response.content

    def delete(self, deletion: Query) -> None:
        matchers = parse_selector(deletion.selector)
        assert isinstance(matchers, tuple)
        range_ns = deletion.first_ms * _NS_PER_MS, (deletion.last_ms + 1) * _NS_PER_MS
        if read_pairing(blocks_bucket()).bucket is None:
            installation.synchronize()  # as a worker does at its start; only a paired bucket gets the deletion
        with TestCase.captureOnCommitCallbacks(execute=True):
            save_deletion(new_deletion(DEFAULT_TENANT, matchers, *range_ns), Actor("model", "test"))

    def advance_to(self, time_ms: int) -> None:
        self.now_ms = max(self.now_ms, time_ms)

    def flush(self, ingester: str, *, evict: bool) -> None:
        store = self.network.stores[ingester]
        store.seal_all("flush")
        store.write_blocks()
        store.truncate_log()
        for block in store.blocks.to_upload():
            prefix, metas = block.meta.folder, list[Mapping[str, object]]()
            ship_block(block.directory, blocks_bucket(), prefix, metas.append)
            UploadRegister(processes.get_catalogue(), blocks_bucket()).add_all([(meta, prefix) for meta in metas])
            store.blocks.mark_uploaded(block.directory)
        if evict:
            store.evict(store.blocks.evictable(math.inf))

    def stop(self, ingester: str) -> None:
        self.network.backlog[ingester] = []

    def restart(self, ingester: str, *, loses_writes: bool, loses_disk: bool) -> None:
        self.network.stores[ingester].close()
        if loses_disk:
            shutil.rmtree(self._folder / ingester)
        self._start(ingester)
        backlog = self.network.backlog.pop(ingester)
        if not loses_writes:
            self.network.stores[ingester].commit(backlog)

    def compact(self) -> None:
        self.now_ms += 1  # so that these jobs are later than the previous operation
        outcomes = [(done.outcome, done.reason) for done in carry_out_all()]
        assert set(outcomes) <= {("done", "")}
        compaction.get_sum_maintenance().run()
        self._run_retention()

    def wait_until_due(self, time_ms: int) -> None:
        upload_ms = round(1000 * settings.INGEST.upload_seconds)
        self.advance_to(max(self.now_ms + GRACE_MS, time_ms + 2 * HOUR_MS + upload_ms))

    def expire(self, before_ms: int) -> None:
        period_ns = (self.now_ms - before_ms) * _NS_PER_MS
        settings.LIMITS = replace(settings.LIMITS, compactor_blocks_retention_period_ns=period_ns)
        self._run_retention()
        # A longer retention period would unmark the blocks, so they are deleted before the period is reset.
        self._run_retention()
        settings.LIMITS = _LIMITS

    def copy_database(self) -> None:
        installation.synchronize()
        self._replica = {table: list(table.objects.all()) for table in _CATALOGUE_TABLES}

    def roll_back(self) -> None:
        """Replace the database with its replica, after a web process has polled the bucket."""
        processes.get_rollback_guard().observe(read_pairing(blocks_bucket()))
        for table, rows in self._replica.items():
            table.objects.all().delete()
            table.objects.bulk_create(rows)

    def fail_over(self) -> None:
        self.roll_back()
        assert self._client.get("/api/v1/flamegraph", {"query": CPU + "{}"}).status_code == 503
        self.now_ms += 1
        assert installation.synchronize().is_consistent

    @contextmanager
    def clock_ahead(self, lead_ms: int) -> Iterator[None]:
        self.now_ms += lead_ms
        yield
        self.now_ms -= lead_ms

    def close(self) -> None:
        for store in self.network.stores.values():
            store.close()

    def _run_retention(self) -> None:
        for rounds in (retention.get_retention(), retention.get_rollup_retention()):
            assert not rounds.round(budget_ns=10**9).problems

    def _start(self, ingester: str) -> None:
        config = StoreConfig(
            instance=ingester,
            directory=self._folder / ingester,
            head_max_bytes=64 * _MIB,
            heads_max_bytes=512 * _MIB,
            head_max_age_ns=HOUR_MS * _NS_PER_MS,
            wal_segment_bytes=_MIB,
            wal_checkpoint_bytes=256 * _MIB,
            min_free_disk_bytes=0,
        )
        store = IngesterStore(
            config,
            self.now_ns,
            lambda: next(self._ulids),
            7,
            lambda _: 365 * DAY_MS * _NS_PER_MS,
            is_uploaded=lambda ulid: False,
            on_samples=lambda earliest_ms: None,
        )
        store.open()
        self.network.stores[ingester] = store
        self.network.process_ids[ingester] += 1


def merger_by_service() -> BlockMerger:
    """Return a merger that writes one block per service, so that an hour has several, as in a large tenant."""
    rules = "\n".join(f'{{service_name="{service}"}} {days}d' for days, service in enumerate(SERVICES, start=100))
    return BlockMerger(lambda: str(ULID()), lambda _: Limits(compactor_retention_rules=rules))


@contextmanager
def in_process(folder: Path, now_ms: int) -> Iterator[InProcessDeployment]:
    """Run a database in ``folder``, with the catalogue in the test's database."""
    config = replace(settings.INGEST, data_dir=folder, min_free_disk_bytes=0, retention_delay_seconds=0)
    blocks = {**settings.STORAGES["blocks"], "OPTIONS": {"location": folder / "bucket"}}
    storages = {**settings.STORAGES, "blocks": blocks}
    with override_settings(INGEST=config, LIMITS=_LIMITS, STORAGES=storages), pytest.MonkeyPatch.context() as patch:
        deployment = InProcessDeployment(folder, now_ms)
        network, revision = deployment.network, tenant_records.revision
        patch.setattr(time, "time_ns", deployment.now_ns)
        patch.setattr(sum_plan, "MIN_ROWS", 1)
        patch.setattr(retention, "uptime_ns", deployment.now_ns)
        patch.setattr(tenant_records, "revision", lambda: replace(revision(), now_ms=deployment.now_ms))
        patch.setattr(processes, "RedisSources", lambda *_: network)
        patch.setattr(processes, "get_readers", lambda: network)
        tenants = TenantSettings(_LIMITS, NoTenants(), notes_default=False)
        tenants.refresh()
        distributor = Distributor(network, network.batcher, tenants.limits, deployment.now_ns, 60)
        inbox = InboxBuffer(lambda: deployment.now_ms)
        # Components built by earlier tests use another bucket and clock. None makes the wiring build them again.
        stale = dict.fromkeys(
            [
                "querier",
                "metrics_querier",
                "history",
                "native_names",
                "retention",
                "rollup_retention",
                "catalogue",
                "rollback_guard",
            ]
        )
        try:
            with override(**stale, tenant_settings=tenants, distributor=distributor, inbox_buffer=inbox):
                yield deployment
        finally:
            deployment.close()
