"""Group commit of pushes: the concurrent pushes of one process are sent to the ingesters in batches.

The batcher has no thread of its own. If no batch is in flight, the thread that submits writes also sends them.
Otherwise the next batch is sent by the thread that delivers the ack which resolves the current batch.

Invariants:

* A write is resolved exactly once: by the quorum tracker, or by its waiter at the deadline.
* A batch is tracked until every ingester has acked it or it expires, because replicas beyond the quorum still need the
  payload after the push has returned.
* While ``MAX_UNRESOLVED_BATCHES`` are in flight, writes accumulate for the next batch, so batches grow with the load. A
  batch delays the next batch for at most ``MAX_LINGER_SECONDS``.
* An unavailable ingester gets the message as a hint: its ack never counts for a quorum, and no push waits for it. If a
  batch awaits only such acks, just its payload names are tracked. This applies to at most ``MAX_HINTED_BATCHES``
  batches, and for no longer than the payload's TTL.
* Tracked payloads never exceed ``max_outstanding_bytes``. The oldest resolved batches are dropped first; if that is not
  enough, new pushes are rejected.
"""

import copy
import sys
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol

from ingest.distributor.ports import Batch, Publisher, ReplicaSet
from ingest.profiles.record.acks import Ack, AckCode
from ingest.profiles.record.record import SAMPLES_MAGIC
from ring.core.quorum import KeyTracker, QuorumOutcome

#: Maximum writes per batch. This bounds the size of a message, and the amount of work that waits for one fsync.
MAX_WRITES_PER_BATCH = 512
#: Payload bytes after which a batch is closed.
MAX_BYTES_PER_BATCH = 8 << 20

#: Maximum number of unresolved batches in flight. A batch costs an ingester about a millisecond regardless of its size,
#: so a few large batches are better than many small batches. With replication factor 3 on two cores, a limit of 1
#: instead of 2 increased throughput by a third and reduced latency by a third.
MAX_UNRESOLVED_BATCHES = 1
#: An unresolved batch blocks the next batch for at most this long, which bounds the cost of a lost ack.
MAX_LINGER_SECONDS = 0.03
#: After sending for this long, a thread leaves the next batch to other threads. This prevents a single push from being
#: delayed for a whole Redis outage.
MAX_SENDING_SECONDS = 1.0
#: Maximum number of batches that are tracked only for their hints, at about 600 bytes each. Tracking allows their
#: payloads to be deleted once the ingester has caught up. Payloads of untracked batches remain until they expire.
MAX_HINTED_BATCHES = 20_000
#: Magic and version of a record.
_KIND_BYTES = 6


class PushWait:
    """Counts the unresolved writes of one push, and wakes its request thread when none is left."""

    __slots__ = ("_signal", "open")

    def __init__(self, writes: int) -> None:
        #: The number of unresolved writes. It is set before the writes are submitted, and the batcher then decrements
        #: it.
        self.open = writes
        self._signal = threading.Lock()  # used as a signal; a tenth of the cost of an Event
        self._signal.acquire()

    def wake(self) -> None:
        """Wake the request thread. If the thread is not waiting yet, its next wait returns immediately."""
        with suppress(RuntimeError):  # already signalled
            self._signal.release()

    def sleep(self, timeout_seconds: float) -> bool:
        """Wait for the signal. Return False on timeout."""
        return self._signal.acquire(timeout=timeout_seconds)


@dataclass(slots=True, eq=False)
class Write:
    """One push record and the replica set that must store it."""

    record: bytes
    replicas: ReplicaSet
    wait: PushWait
    verdict: QuorumOutcome = QuorumOutcome.PENDING
    client_code: AckCode | None = None  #: last client error
    server_code: AckCode | None = None  #: last server error

    def resolve(self, verdict: QuorumOutcome) -> None:
        """Set the outcome. The last write of a push wakes its request thread."""
        self.verdict = verdict
        self.wait.open -= 1
        if not self.wait.open:
            self.wait.wake()


class _Payload:
    """Writes that go to the same replicas, and are sent as one payload.

    The writes share one quorum tracker. If an ingester's ack reports different results for the writes, each write gets
    its own tracker.
    """

    __slots__ = ("_alone", "_together", "writes")

    def __init__(self, writes: list[Write]) -> None:
        self.writes = writes
        replicas = writes[0].replicas
        self._together = KeyTracker(len(replicas.instances), replicas.max_errors)
        self._alone: list[KeyTracker] = []  #: one tracker per write, once their acks differ

    def count_ack(self, ack: Ack, name: str) -> int:
        """Count one replica's ack, and return the number of writes that it resolved."""
        if self._together.verdict is not QuorumOutcome.PENDING:
            return 0
        if not self._alone:
            if ack.stored_all(name, len(self.writes)):
                verdict = self._together.record(True)
                if verdict is QuorumOutcome.PENDING:
                    return 0
                for write in self.writes:
                    write.resolve(verdict)
                return len(self.writes)
            self._alone = [copy.copy(self._together) for _ in self.writes]
        decided = 0
        for write, tracker, code in zip(self.writes, self._alone, ack.codes_of(name, len(self.writes)), strict=True):
            if write.verdict is not QuorumOutcome.PENDING:
                continue
            if code.is_client_error:
                write.client_code = code
            elif not code.is_success:
                write.server_code = code
            verdict = tracker.record(code.is_success, code.is_client_error)
            if verdict is not QuorumOutcome.PENDING:
                write.resolve(verdict)
                decided += 1
        return decided


@dataclass(slots=True, eq=False)
class _InflightBatch:
    """A batch that not every ingester has acked yet."""

    payloads: dict[str, _Payload | None]  #: values become None once all writes are resolved
    awaiting: set[str]
    hinted: set[str]  #: ingesters that got the message, but whose ack does not count
    size_bytes: int
    sent_at_seconds: float
    undecided: int  #: unresolved writes


@dataclass(slots=True, eq=False)
class _HintedBatch:
    """A batch that every available ingester has acked. Only acks from unavailable ingesters are outstanding."""

    names: tuple[str, ...]
    hinted: set[str]
    sent_at_seconds: float


class AckObserver(Protocol):
    """Learns how promptly the ingesters acknowledge, apart from hints."""

    @property
    def deadline_seconds(self) -> float:
        """The time after which an ack counts as missing."""

    def ack_arrived(self, instance: str, seconds: float) -> None: ...

    def ack_missing(self, instance: str, seconds: float) -> None:
        """Called once per batch and ingester, when a later batch is sent. The ack may still arrive."""


class Batcher:
    """Collects writes, publishes them in batches and routes the acks back. Thread-safe."""

    def __init__(
        self,
        publisher: Publisher,
        new_batch_id: Callable[[], str],
        clock_seconds: Callable[[], float],
        max_outstanding_bytes: int,
        ttl_seconds: float,
        max_unresolved_batches: int = MAX_UNRESOLVED_BATCHES,
        observer: AckObserver | None = None,
    ) -> None:
        self._observer = observer
        self._within_deadline: deque[tuple[float, str]] = deque()  # the times and ids of the latest batches
        self._publisher = publisher
        self._new_batch_id = new_batch_id
        self._clock_seconds = clock_seconds
        self._max_outstanding_bytes = max_outstanding_bytes
        self._ttl_seconds = ttl_seconds
        self._waiting: deque[Write] = deque()
        self._outstanding_bytes = 0
        self._sent: OrderedDict[str, _InflightBatch] = OrderedDict()
        self._hinted: OrderedDict[str, _HintedBatch] = OrderedDict()
        self._lock = threading.Lock()
        self._max_unresolved_batches = max_unresolved_batches
        self._unresolved: OrderedDict[str, float] = OrderedDict()  # batch id -> seconds at which it was sent
        self._is_sending = False
        self._closed = False

    @property
    def outstanding_bytes(self) -> int:
        """Bytes of the payloads that are queued or in flight."""
        return self._outstanding_bytes

    @property
    def outstanding_batches(self) -> int:
        """Number of batches that not every ingester has acked yet."""
        return len(self._sent)

    @property
    def hinted_batches(self) -> int:
        """Number of batches that are waiting only for acks from unavailable ingesters."""
        return len(self._hinted)

    def submit(self, writes: Sequence[Write]) -> bool:
        """Queue the writes and return True.

        If the writes would exceed the limit on outstanding bytes, queue nothing and return False.
        """
        size = 0
        for write in writes:
            size += len(write.record)
        with self._lock:
            if self._closed:
                return False
            if self._outstanding_bytes + size > self._max_outstanding_bytes:
                self._forget_resolved()
                if self._outstanding_bytes + size > self._max_outstanding_bytes:
                    return False
            self._outstanding_bytes += size
            self._waiting.extend(writes)
        self._send()
        return True

    def wait(self, wait: PushWait, timeout_seconds: float) -> bool:
        """Wait until all writes of a push are resolved, or until another thread wakes this thread.

        Returns False on timeout.
        """
        until_seconds = time.monotonic() + timeout_seconds
        while wait.open:
            left_seconds = until_seconds - time.monotonic()
            if left_seconds <= 0:
                return False
            if wait.sleep(min(left_seconds, MAX_LINGER_SECONDS) if self._waiting else left_seconds):
                return True
            self._send()  # if the blocking batch gets no ack, no other thread will send
        return True

    def deliver(self, ack: Ack) -> None:
        """Route one ingester's ack to the writes of its batch. Late and unknown acks are ignored."""
        sent = self._sent.get(ack.batch_id)
        if self._observer is not None and sent is not None and ack.instance in sent.awaiting:
            self._observer.ack_arrived(ack.instance, self._clock_seconds() - sent.sent_at_seconds)
        self._count_ack(ack, is_late=False)
        if self._waiting:
            self._send()

    def excuse(self, batch: Batch, excused: Mapping[str, AckCode]) -> None:
        """Stop waiting for acks from ingesters that are unreachable or backlogged.

        The publisher reports these ingesters either in the result of :meth:`Publisher.publish` or at a later time.
        """
        for instance, code in excused.items():
            codes = dict.fromkeys(batch.messages.get(instance, ()), bytes([code]))
            self._count_ack(Ack(batch.batch_id, instance, codes), is_late=code is AckCode.BACKLOGGED)

    def close(self) -> None:
        """Send the queued writes and accept no more."""
        self._closed = True
        self._max_unresolved_batches = sys.maxsize
        self._send()

    def _send(self) -> None:
        """Send the queued writes, unless an unresolved batch blocks them or another thread is already sending."""
        while True:
            with self._lock:
                now_seconds = self._clock_seconds()
                if not self._waiting or self._is_sending or self._is_blocked(now_seconds):
                    return
                self._is_sending = True
                taken: list[Write] = []
                size = 0
                while self._waiting and len(taken) < MAX_WRITES_PER_BATCH and size < MAX_BYTES_PER_BATCH:
                    taken.append(self._waiting.popleft())
                    size += len(taken[-1].record)
                batch_id = self._new_batch_id()
                self._unresolved[batch_id] = now_seconds
            try:
                self._publish(batch_id, taken, now_seconds)
            finally:
                self._is_sending = False
            if self._clock_seconds() > now_seconds + MAX_SENDING_SECONDS:
                return  # the remaining writes are sent by the threads that wait for them

    def _is_blocked(self, now_seconds: float) -> bool:
        """Return whether the next batch must wait for an unresolved batch.

        The wait lasts at most ``MAX_LINGER_SECONDS``.
        """
        if len(self._unresolved) < self._max_unresolved_batches:
            return False
        if next(iter(self._unresolved.values())) + MAX_LINGER_SECONDS > now_seconds:
            return True
        self._unresolved.popitem(last=False)
        return False

    def _publish(self, batch_id: str, writes: Sequence[Write], now_seconds: float) -> None:
        by_set: dict[tuple[tuple[str, ...], tuple[str, ...], bytes], list[Write]] = {}
        for write in writes:
            # Replica sets are in ring order, which differs between keys.
            replicas = write.replicas
            absent = tuple(sorted(replicas.absent)) if replicas.absent else ()
            # Profiles, floats and histograms use separate payloads, because an ingester rejects a whole payload that
            # has a record of an unknown kind.
            kind = write.record[:_KIND_BYTES] if write.record.startswith(SAMPLES_MAGIC) else b""
            by_set.setdefault((tuple(sorted(replicas.instances)), absent, kind), []).append(write)
        payloads: dict[str, _Payload | None] = {}
        bodies: dict[str, bytes] = {}
        messages: dict[str, tuple[str, ...]] = {}
        hints: dict[str, tuple[str, ...]] = {}
        for number, ((instances, absent, _), members) in enumerate(by_set.items()):
            name = f"{batch_id}.{number}"
            payloads[name] = _Payload(members)
            bodies[name] = b"".join([write.record for write in members])
            for instance in instances:
                messages[instance] = (*messages.get(instance, ()), name)
            for instance in absent:
                hints[instance] = (*hints.get(instance, ()), name)
        for instance in hints.keys() & messages.keys():  # its health changed between two writes: send one message
            messages[instance] += hints.pop(instance)
        for write in writes:
            write.record = b""  # the payload has a copy
        size_bytes = sum(map(len, bodies.values()))
        with self._lock:
            self._forget_old()
            if self._observer is not None:
                self._report_missing_acks(self._observer, now_seconds)
                self._within_deadline.append((now_seconds, batch_id))
            self._sent[batch_id] = _InflightBatch(
                payloads, set(messages), set(hints), size_bytes, now_seconds, len(writes)
            )
        batch = Batch(batch_id, bodies, messages, hints)
        if excused := self._publisher.publish(batch):
            self.excuse(batch, excused)

    def _report_missing_acks(self, observer: AckObserver, now_seconds: float) -> None:
        while self._within_deadline and now_seconds - self._within_deadline[0][0] > observer.deadline_seconds:
            sent_at_seconds, batch_id = self._within_deadline.popleft()
            if (sent := self._sent.get(batch_id)) is not None:
                for instance in sent.awaiting:
                    observer.ack_missing(instance, now_seconds - sent_at_seconds)

    def _count_ack(self, ack: Ack, is_late: bool) -> None:
        """Count an ack.

        ``is_late`` marks a placeholder ack for a backlogged ingester. The real ack from that ingester will then not
        count towards the quorum.
        """
        with self._lock:
            sent = self._sent.get(ack.batch_id)
            if sent is None:
                unneeded = self._count_hinted_ack(ack)
            else:
                unneeded = self._count_sent_ack(ack, sent, is_late)
        if unneeded:
            self._publisher.discard(unneeded)

    def _count_sent_ack(self, ack: Ack, sent: _InflightBatch, is_late: bool) -> tuple[str, ...]:
        """Count an ack for its writes, and return the names of the payloads that can be deleted."""
        if ack.instance in sent.hinted:
            sent.hinted.discard(ack.instance)
            return ()
        if ack.instance not in sent.awaiting:
            return ()
        sent.awaiting.discard(ack.instance)
        if is_late:
            sent.hinted.add(ack.instance)
        for name in ack.codes if sent.undecided else ():
            payload = sent.payloads.get(name)
            # All writes of a payload have the same replicas. This ingester may have got the payload only as a hint.
            if payload is not None and ack.instance in payload.writes[0].replicas.instances:
                sent.undecided -= payload.count_ack(ack, name)
        if not sent.awaiting:
            self._remove(ack.batch_id)
            names = tuple(sent.payloads)
            if not sent.hinted:
                return names
            self._hinted[ack.batch_id] = _HintedBatch(names, sent.hinted, sent.sent_at_seconds)
            if len(self._hinted) > MAX_HINTED_BATCHES:
                self._hinted.popitem(last=False)
        elif not sent.undecided:
            # Free the resolved writes. While an ingester is down, every batch stays tracked here, and a write with its
            # waiter takes more memory than a small payload.
            sent.payloads = dict.fromkeys(sent.payloads)
            self._unresolved.pop(ack.batch_id, None)
        return ()

    def _count_hinted_ack(self, ack: Ack) -> tuple[str, ...]:
        """Process an ack from an ingester that was unavailable when the batch was sent.

        Returns the names of the payloads that can now be deleted.
        """
        hinted = self._hinted.get(ack.batch_id)
        if hinted is None:
            return ()
        hinted.hinted.discard(ack.instance)
        if hinted.hinted:
            return ()
        del self._hinted[ack.batch_id]
        return hinted.names

    def _remove(self, batch_id: str) -> None:
        self._unresolved.pop(batch_id, None)
        self._outstanding_bytes -= self._sent.pop(batch_id).size_bytes

    def _forget_old(self) -> None:
        """Drop the batches whose payloads have expired, since no ack can arrive for them."""
        oldest = self._clock_seconds() - self._ttl_seconds
        while self._hinted and next(iter(self._hinted.values())).sent_at_seconds <= oldest:
            self._hinted.popitem(last=False)
        while self._sent:
            batch_id, sent = next(iter(self._sent.items()))
            if sent.sent_at_seconds > oldest:
                return
            self._remove(batch_id)

    def _forget_resolved(self) -> None:
        """Free capacity by dropping the oldest batches that have already reached their quorum."""
        self._forget_old()
        for batch_id in [batch_id for batch_id, sent in self._sent.items() if not sent.undecided]:
            self._remove(batch_id)
            if self._outstanding_bytes <= self._max_outstanding_bytes // 2:
                return
