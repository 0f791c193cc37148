"""A simulated web process: the real ring client, placement, batcher, fan-out and query plan."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress

from ingest.adapters.catalogue.rollback_guard import RollbackGuard
from ingest.adapters.cluster.ring_membership import RingPlacement, RingReaders
from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.ports import Batch, ReplicaSet
from ingest.ingester.committer import WriteMessage
from ingest.operations.facts import HealthFacts, StorageFacts
from ingest.profiles.record.acks import AckCode
from ingest.querier.fanout import FanoutResult, QueryFanout
from ingest.querier.ports import CanDoWithout, MinimizedReads
from ingest.querier.quorum_read import QuorumReadTracker
from ingest.querier.types import UnavailableError
from ingest.query_executor.messages import BlockRef, ReadOp, ReadReply, ReadRequest
from ring.client import RingClient
from ring.config import RingConfig
from ring.core.shard_sizes import SizeChange, covering_size, size_at
from ring.errors import RingStoreError
from ring.replica import STALE_VIEW_SECONDS
from tests.support.ring.simulation.storage import Bucket, series_of
from tests.support.ring.simulation.store import MemoryRingStore, SimulatedRedis

TENANT = "tenant"
LOOKBACK_SECONDS = 3600


class SimulatedWeb:
    """Implements the ports of the distributor and the querier."""

    def __init__(
        self,
        name: str,
        config: RingConfig,
        server: SimulatedRedis,
        bucket: Bucket,
        shard_sizes: Sequence[SizeChange],
        read: Callable[[str, ReadRequest], ReadReply | str],
    ) -> None:
        self.name, self.config = name, config
        self._server, self._bucket, self._shard_sizes, self._read = server, bucket, shard_sizes, read
        self._ring = RingClient(server, config, poll_seconds=sys.maxsize, clock_seconds=server.seconds)
        self._ring.store = MemoryRingStore(server)
        self.guard = RollbackGuard(lambda: bucket.catalogue.sequence)
        self.listings = 0  #: how often it has listed the visible blocks
        self.refresh()
        self._placement = RingPlacement(self._ring, lambda _: size_at(shard_sizes, (), server.now_ms))
        batch_ids = (f"{name}/{number}{config.rules.replication.batch_suffix}" for number in itertools.count())
        self.batcher = Batcher(self, batch_ids.__next__, server.seconds, 1 << 20, 600, max_unresolved_batches=1000)
        readers = RingReaders(self._ring, self, self, LOOKBACK_SECONDS)
        self._fanout = QueryFanout(readers, self, self, 30, max_blocks=1000, minimized=MinimizedReads(self, 1))

    def refresh(self) -> None:
        self.guard.observe(self._bucket.pairing)
        with suppress(RingStoreError):
            self._ring.refresh()
        self._refreshed_seconds = self._server.seconds()

    def poll(self) -> None:
        if self._server.seconds() - self._refreshed_seconds > STALE_VIEW_SECONDS:
            self.refresh()

    def health_facts(self) -> HealthFacts:
        self.refresh()
        snapshot, roster = self._ring.membership()
        storage = StorageFacts(is_recovering=self._bucket.pairing.is_behind)
        return HealthFacts(snapshot, self._ring.now_ms(), self.config.silence_ms, roster=roster, storage=storage)

    def push(self, profile: int) -> Write | None:
        """Send a profile. Only a distributor's view of the ring has a maximum age; a querier's does not."""
        self.poll()
        [replicas] = self._placement.replica_sets(TENANT, [f"series {series_of(profile)}"])
        if not isinstance(replicas, ReplicaSet):
            return None
        write = Write(b"%d" % profile, replicas, PushWait(1))
        self.batcher.submit([write])
        return write

    def query(self, op: ReadOp, rotation: int) -> FanoutResult | None:
        """Return the result, or None if the client would get an error."""
        request = ReadRequest(op, TENANT, "[]", 0, sys.maxsize)
        try:
            result = self._fanout.rows(request, rotation) if op is ReadOp.MERGE else self._fanout.metadata(request)
        except UnavailableError:
            return None
        return result if result.sources.complete else None

    # ----------------------------------------------------------------------------------------------------- ports

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        for ingester, names in {**batch.messages, **batch.hints}.items():
            payloads = {name: batch.payloads[name] for name in names}
            self._server.content.queues[ingester].append(WriteMessage(batch.batch_id, self.name, payloads))
        return {}

    def discard(self, payload_names: Sequence[str]) -> None:
        """Payloads are part of the simulated messages."""

    def ask(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, can_do_without: CanDoWithout
    ) -> Mapping[str, ReadReply | str]:
        return {source: self._read(source, request) for source, request in requests.items()}

    def query_quorum(
        self, requests: Mapping[str, ReadRequest], timeout_seconds: float, tracker: QuorumReadTracker
    ) -> Mapping[str, ReadReply | str]:
        replies = {}
        waiting = list(tracker.on_start(0).ask)
        while waiting:
            source = waiting.pop(0)
            replies[source] = self._read(source, requests[source])
            waiting += tracker.on_reply(source, isinstance(replies[source], ReadReply), 0).ask
        return replies

    def blocks(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        self.guard.check()
        self.listings += 1
        return self._block_refs(self._bucket.catalogue.listed)

    def superseded(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[BlockRef]:
        return self._block_refs(self._bucket.catalogue.superseded)

    def _block_refs(self, ids: Collection[str]) -> list[BlockRef]:
        parts = self._bucket.parts.items()
        return [BlockRef(part_id, TENANT, "", 0, part.owner) for part_id, part in parts if part_id in ids]

    def read_size(self, tenant: str, lookback_ms: int) -> int:
        return covering_size(self._shard_sizes, (), self._server.now_ms - lookback_ms)

    def oldest_ms(self, instances: Collection[str]) -> None:
        """No data in a history is older than the lookback."""
