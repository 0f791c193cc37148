"""Sends push batches to ingesters whose queues are on several Redis servers.

Each Redis server (a *shard*) has its own sender thread. A slow or unavailable server therefore delays only the messages
for its own ingesters, and pushes reach their quorum through the other servers.

The ring records each queue's Redis server, and each server has a sender thread. Redis Cluster ignores zones, and the
main server is too small to be a fallback.
"""

import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping, Sequence

import structlog

from ingest.adapters.write_path.metrics import count_hint
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.distributor.batcher import MAX_HINTED_BATCHES, Batcher
from ingest.distributor.ports import Batch, Publisher
from ingest.profiles.record.acks import Ack, AckCode

log = structlog.get_logger(__name__)

#: Maximum payload bytes that may be queued per shard. Beyond this limit, the shard's ingesters miss batches.
MAX_WAITING_BYTES = 64 << 20
#: After a failure, a shard accepts no batches for this long.
PAUSE_SECONDS = 1.0


class RedisShard:
    """Sends batches to the ingesters that use one Redis server. Thread-safe.

    A payload is deleted from this server once the server's own ingesters have acked it. An unavailable ingester
    therefore uses up memory only on its own server.
    """

    def __init__(
        self, name: str, publisher: RedisPublisher, memory: RedisMemory, max_waiting_bytes: int = MAX_WAITING_BYTES
    ) -> None:
        self._publisher = publisher
        self._memory = memory
        self._max_waiting_bytes = max_waiting_bytes
        self._waiting: list[Batch] = []
        self._waiting_bytes = 0
        self._paused_until_seconds = 0.0
        #: Maps each batch id to the ingesters that have not acked it, and to its payload names. If an entry is evicted,
        #: its payloads are left to expire.
        self._unacked: OrderedDict[str, tuple[set[str], tuple[str, ...]]] = OrderedDict()
        self._changed = threading.Condition(threading.Lock())
        self._is_closed = False
        self._batcher: Batcher
        self._thread = threading.Thread(target=self._run, name=f"push-lane {name}", daemon=True)

    def start(self, batcher: Batcher) -> None:
        """Start the sender thread. Acks and delivery failures are reported to ``batcher``."""
        self._batcher = batcher
        self._thread.start()

    def close(self) -> None:
        """Send the queued batches, then stop."""
        with self._changed:
            self._is_closed = True
            self._changed.notify()
        self._thread.join()

    def enqueue(self, batch: Batch) -> Mapping[str, AckCode]:
        """Queue a batch without blocking.

        If the batch cannot be queued, return the ingesters that will miss it, with the reason for each ingester.
        """
        if self._memory.rejection() is not None and self._memory.unavailable_since_ms is None:
            return _count_missed(batch, "memory", AckCode.OVERLOADED)
        with self._changed:
            if self._waiting_bytes < self._max_waiting_bytes and time.monotonic() >= self._paused_until_seconds:
                self._waiting.append(batch)
                self._waiting_bytes += sum(map(len, batch.payloads.values()))
                self._unacked[batch.batch_id] = {*batch.messages, *batch.hints}, tuple(batch.payloads)
                if len(self._unacked) > MAX_HINTED_BATCHES:
                    self._unacked.popitem(last=False)
                self._changed.notify()
                return {}
        return _count_missed(batch, "unreachable", AckCode.UNREACHABLE)

    def deliver(self, ack: Ack) -> None:
        """Pass an ack that arrived through this Redis server on to the batcher."""
        self._settle(ack.batch_id, (ack.instance,))
        self._batcher.deliver(ack)

    def _run(self) -> None:
        while batches := self._wait_for_batches():
            try:
                self._send(batches)
            except Exception:  # a bug must not kill the thread, or its ingesters would get no more pushes
                log.exception("push_lane_failed")

    def _wait_for_batches(self) -> list[Batch]:
        """Wait for a batch, then return all queued batches. Returns an empty list once the shard is closed
        and drained.
        """
        with self._changed:
            while not self._waiting and not self._is_closed:
                self._changed.wait()
            batches, self._waiting, self._waiting_bytes = self._waiting, [], 0
        return batches

    def _send(self, batches: Sequence[Batch]) -> None:
        for batch, codes in zip(batches, self._publisher.publish_all(batches), strict=True):
            if AckCode.UNREACHABLE in codes.values():
                self._paused_until_seconds = time.monotonic() + PAUSE_SECONDS
            if codes:
                self._settle(
                    batch.batch_id, [payload_id for payload_id, code in codes.items() if code is not AckCode.BACKLOGGED]
                )
                self._batcher.excuse(batch, codes)

    def _settle(self, batch_id: str, instances: Collection[str]) -> None:
        """Record that these ingesters no longer need a batch's payloads. Discard the payloads once no ingester needs
        them.
        """
        with self._changed:
            unacked = self._unacked.get(batch_id)
            if unacked is None:
                return
            awaited, names = unacked
            awaited.difference_update(instances)
            if awaited:
                return
            del self._unacked[batch_id]
        self._publisher.discard(names)


class ShardedPublisher(Publisher):
    """Splits each batch between the Redis shards. Thread-safe."""

    def __init__(self, lanes: Mapping[str, RedisShard], lane_of: Callable[[str], str]) -> None:
        """Create the publisher. ``lane_of`` maps an ingester to the name of its shard."""
        self._lanes = lanes
        self._lane_of = lane_of

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        """Give each shard the messages and payloads for its ingesters.

        Returns the ingesters whose messages could not be queued, and which therefore will not send an ack.
        """
        parts: dict[str, tuple[dict[str, bytes], dict[str, tuple[str, ...]], dict[str, tuple[str, ...]]]] = {}
        for instance, names in (*batch.messages.items(), *batch.hints.items()):
            payloads, messages, hints = parts.setdefault(self._lane_of(instance), ({}, {}, {}))
            (hints if instance in batch.hints else messages)[instance] = names
            for name in names:
                payloads[name] = batch.payloads[name]
        missed: dict[str, AckCode] = {}
        for lane, part in parts.items():
            missed.update(self._lanes[lane].enqueue(Batch(batch.batch_id, *part)))
        return missed

    def discard(self, payload_names: Sequence[str]) -> None:
        """Do nothing: each shard deletes its own payloads."""


def _count_missed(batch: Batch, cause: str, code: AckCode) -> dict[str, AckCode]:
    instances = (*batch.messages, *batch.hints)
    for instance in instances:
        count_hint(instance, skipped=cause)
    return dict.fromkeys(instances, code)
