"""Hands push batches to ingesters whose queues lie on several Redis.

Each Redis has a lane: a thread that sends what has gathered for it. So a Redis that is slow, hangs or is gone holds up
only the messages for its own ingesters, and pushes get their quorum from the others.
"""

from __future__ import annotations

import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping, Sequence

import structlog

from ingest.adapters.write_path.metrics import count_hint
from ingest.adapters.write_path.redis_memory import RedisMemory
from ingest.adapters.write_path.redis_publisher import RedisPublisher
from ingest.distributor.batcher import MAX_HINTED_BATCHES, Batcher
from ingest.distributor.ports import Batch
from ingest.profiles.record.acks import Ack, AckCode

log = structlog.get_logger(__name__)

#: Payload bytes that may wait for one lane; beyond them its ingesters miss batches.
MAX_WAITING_BYTES = 64 << 20
#: Seconds after a failure in which a lane takes nothing.
PAUSE_SECONDS = 1.0


class RedisShard:
    """The way to the ingesters of one Redis. Thread-safe.

    It drops a payload once these have answered: an ingester that is away must not fill the Redis of others.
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
        #: Batch id -> who has not answered, and the names of its payloads. Those that are forgotten expire.
        self._unanswered: OrderedDict[str, tuple[set[str], tuple[str, ...]]] = OrderedDict()
        self._changed = threading.Condition(threading.Lock())
        self._is_closed = False
        self._batcher: Batcher
        self._thread = threading.Thread(target=self._run, name=f"push-lane {name}", daemon=True)

    def start(self, batcher: Batcher) -> None:
        """Start sending; ``batcher`` hears the answers, and whom a batch did not reach."""
        self._batcher = batcher
        self._thread.start()

    def close(self) -> None:
        """Stop after what has gathered."""
        with self._changed:
            self._is_closed = True
            self._changed.notify()
        self._thread.join()

    def take(self, batch: Batch) -> Mapping[str, AckCode]:
        """Take a batch without waiting for Redis; returns its ingesters if it is clear that they will not get it."""
        if self._memory.refusal() is not None and self._memory.unavailable_since_ms is None:
            return _missed(batch, "memory", AckCode.OVERLOADED)
        with self._changed:
            if self._waiting_bytes < self._max_waiting_bytes and time.monotonic() >= self._paused_until_seconds:
                self._waiting.append(batch)
                self._waiting_bytes += sum(map(len, batch.payloads.values()))
                self._unanswered[batch.batch_id] = {*batch.messages, *batch.hints}, tuple(batch.payloads)
                if len(self._unanswered) > MAX_HINTED_BATCHES:
                    self._unanswered.popitem(last=False)
                self._changed.notify()
                return {}
        return _missed(batch, "unreachable", AckCode.UNREACHABLE)

    def deliver(self, ack: Ack) -> None:
        """Pass on an answer that came by this Redis."""
        self._settle(ack.batch_id, (ack.instance,))
        self._batcher.deliver(ack)

    def _run(self) -> None:
        while batches := self._gathered():
            try:
                self._send(batches)
            except Exception:  # a defect must not end the thread: its ingesters would get nothing any more
                log.exception("push_lane_failed")

    def _gathered(self) -> list[Batch]:
        """Wait for batches and take all; none once the lane is closed."""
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
                self._settle(batch.batch_id, [one for one, code in codes.items() if code is not AckCode.BACKLOGGED])
                self._batcher.excuse(batch, codes)

    def _settle(self, batch_id: str, instances: Collection[str]) -> None:
        """Note that these ingesters do not need the payloads of a batch any more."""
        with self._changed:
            found = self._unanswered.get(batch_id)
            if found is None:
                return
            awaited, names = found
            awaited.difference_update(instances)
            if awaited:
                return
            del self._unanswered[batch_id]
        self._publisher.discard(names)


class ShardedPublisher:
    """Divides each batch between lanes. Thread-safe."""

    def __init__(self, lanes: Mapping[str, RedisShard], lane_of: Callable[[str], str]) -> None:
        """``lane_of`` names the lane of an ingester."""
        self._lanes = lanes
        self._lane_of = lane_of

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        """Give each lane the messages of its ingesters and their payloads; returns who need not be waited for."""
        parts: dict[str, tuple[dict[str, bytes], dict[str, tuple[str, ...]], dict[str, tuple[str, ...]]]] = {}
        for instance, names in (*batch.messages.items(), *batch.hints.items()):
            payloads, messages, hints = parts.setdefault(self._lane_of(instance), ({}, {}, {}))
            (hints if instance in batch.hints else messages)[instance] = names
            for name in names:
                payloads[name] = batch.payloads[name]
        missed: dict[str, AckCode] = {}
        for lane, part in parts.items():
            missed.update(self._lanes[lane].take(Batch(batch.batch_id, *part)))
        return missed

    def discard(self, payload_names: Sequence[str]) -> None:
        """Do nothing: each lane has dropped its own by now."""


def _missed(batch: Batch, cause: str, code: AckCode) -> dict[str, AckCode]:
    instances = (*batch.messages, *batch.hints)
    for instance in instances:
        count_hint(instance, skipped=cause)
    return dict.fromkeys(instances, code)
