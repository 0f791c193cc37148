"""Group commit of pushes: concurrent pushes of one process travel to the ingesters together.

No thread belongs to it. Whoever brings writes while nothing is under way sends them; else whoever delivers the answer
that resolves a batch sends what has gathered meanwhile.

Invariants:

* a write is resolved exactly once: by the quorum tracker, or by its waiter giving up at the deadline;
* a batch is remembered until every ingester it went to has answered or it grew too old, because the replicas beyond the
  quorum still need the payload after the pusher has its answer;
* while ``MAX_UNRESOLVED_BATCHES`` are on their way, writes gather for the next one, so that batches grow with the load;
  a batch stands in the way of others for ``MAX_LINGER_SECONDS`` at most, whatever becomes of it;
* an ingester that is away gets the message as well, as a hint: its answer never counts for a quorum, and nobody waits
  for it. A batch that waits for such answers only is remembered by the names of its payloads, at most
  ``MAX_HINTED_BATCHES`` of them and none for longer than its payload lives;
* the bytes of remembered payloads never exceed ``max_outstanding_bytes``: the oldest batches whose writes are all
  resolved are dropped first; if that is not enough, new pushes are refused.
"""

from __future__ import annotations

import copy
import sys
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from ingest.distributor.ports import Batch, Publisher, ReplicaSet
from ingest.profiles.record.acks import Ack, AckCode
from ingest.profiles.record.record import SAMPLES_MAGIC
from ring.core.quorum import KeyTracker, Verdict

#: Writes taken into one batch at most: bounds the size of a message and the work one fsync waits for.
MAX_WRITES_A_BATCH = 512
#: Payload bytes after which a batch is closed.
MAX_BYTES_A_BATCH = 8 << 20

#: Batches without a verdict that hold others back. A batch costs each of its ingesters about a millisecond whatever is
#: in it, so few and large ones are better: with one instead of two, a third more pushes a second in two thirds of the
#: time each, at RF 3 on two cores.
MAX_UNRESOLVED_BATCHES = 1
#: Seconds after which a batch without a verdict holds nobody back any more: a lost answer must not cost others more.
MAX_LINGER_SECONDS = 0.03
#: Seconds of sending after which a thread leaves the next batch to others: one push must not pay for all while Redis is
#: away.
MAX_SENDING_SECONDS = 1.0
#: Batches remembered for hints alone, about 600 bytes each, so that their payloads can be dropped as soon as the
#: ingester is back and has them. Payloads of those forgotten live until they expire.
MAX_HINTED_BATCHES = 20_000
#: Magic and version of a record.
_KIND_BYTES = 6


class PushWait:
    """Counts what is open of one push and wakes the pusher when nothing is."""

    __slots__ = ("_bell", "open")

    def __init__(self, writes: int) -> None:
        #: Writes without a verdict. Set before they are submitted; from then on the batcher counts them down.
        self.open = writes
        self._bell = threading.Lock()  # held until it rings: costs a tenth of an event
        self._bell.acquire()

    def ring(self) -> None:
        """Wake the pusher, now or when it falls asleep."""
        with suppress(RuntimeError):  # it has not heard the last time yet
            self._bell.release()

    def sleep(self, timeout_seconds: float) -> bool:
        """Return whether it rang in time."""
        return self._bell.acquire(timeout=timeout_seconds)


@dataclass(slots=True, eq=False)
class Write:
    """One push record on its way to its replica set."""

    record: bytes
    replicas: ReplicaSet
    wait: PushWait
    verdict: Verdict = Verdict.PENDING
    client_code: AckCode | None = None  #: last error that was the sender's fault
    server_code: AckCode | None = None  #: last error that was not

    def resolve(self, verdict: Verdict) -> None:
        """Give it its verdict; the last one of a push wakes the pusher."""
        self.verdict = verdict
        self.wait.open -= 1
        if not self.wait.open:
            self.wait.ring()


class _Payload:
    """Writes with the same replicas, which travel together: counted as one until a replica treats them differently."""

    __slots__ = ("_alone", "_together", "writes")

    def __init__(self, writes: list[Write]) -> None:
        self.writes = writes
        replicas = writes[0].replicas
        self._together = KeyTracker(len(replicas.instances), replicas.max_errors)
        self._alone: list[KeyTracker] = []  #: of each write, once they differ

    def take(self, ack: Ack, name: str) -> int:
        """Count the answer of one replica; returns how many writes it decided."""
        if self._together.verdict is not Verdict.PENDING:
            return 0
        if not self._alone:
            if ack.stored_all(name, len(self.writes)):
                verdict = self._together.record(True)
                if verdict is Verdict.PENDING:
                    return 0
                for write in self.writes:
                    write.resolve(verdict)
                return len(self.writes)
            self._alone = [copy.copy(self._together) for _ in self.writes]
        decided = 0
        for write, tracker, code in zip(self.writes, self._alone, ack.codes_of(name, len(self.writes)), strict=True):
            if write.verdict is not Verdict.PENDING:
                continue
            if code.is_client_error:
                write.client_code = code
            elif not code.is_success:
                write.server_code = code
            verdict = tracker.record(code.is_success, code.is_client_error)
            if verdict is not Verdict.PENDING:
                write.resolve(verdict)
                decided += 1
        return decided


@dataclass(slots=True, eq=False)
class _Sent:
    """A batch that not every ingester has answered yet."""

    payloads: dict[str, _Payload | None]  #: None once nobody waits for it: only the names are wanted from there on
    awaiting: set[str]
    hinted: set[str]  #: ingesters with the message whose answer counts for nothing
    size_bytes: int
    sent_at_seconds: float
    undecided: int  #: writes without a verdict


@dataclass(slots=True, eq=False)
class _Hinted:
    """A batch that everybody has answered but ingesters that are away."""

    names: tuple[str, ...]
    hinted: set[str]
    sent_at_seconds: float


class Batcher:
    """Collects writes, publishes them in batches and routes the answers back. Thread-safe."""

    def __init__(
        self,
        publisher: Publisher,
        new_batch_id: Callable[[], str],
        clock_seconds: Callable[[], float],
        max_outstanding_bytes: int,
        keep_seconds: float,
        max_unresolved_batches: int = MAX_UNRESOLVED_BATCHES,
    ) -> None:
        self._publisher = publisher
        self._new_batch_id = new_batch_id
        self._clock_seconds = clock_seconds
        self._max_outstanding_bytes = max_outstanding_bytes
        self._keep_seconds = keep_seconds
        self._waiting: deque[Write] = deque()
        self._outstanding_bytes = 0
        self._sent: OrderedDict[str, _Sent] = OrderedDict()
        self._hinted: OrderedDict[str, _Hinted] = OrderedDict()
        self._lock = threading.Lock()
        self._max_unresolved_batches = max_unresolved_batches
        self._unresolved: OrderedDict[str, float] = OrderedDict()  # batch id -> seconds at which it was sent
        self._is_sending = False
        self._closed = False

    @property
    def outstanding_bytes(self) -> int:
        """Bytes of payloads that are waiting to be sent or answered."""
        return self._outstanding_bytes

    @property
    def outstanding_batches(self) -> int:
        """Batches that not every ingester has answered yet."""
        return len(self._sent)

    @property
    def hinted_batches(self) -> int:
        """Batches that only ingesters which are away have not answered."""
        return len(self._hinted)

    def submit(self, writes: Sequence[Write]) -> bool:
        """Take writes; False when the bound on outstanding bytes is reached and none was taken."""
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
        """Return whether all writes of a push were resolved in time, or it was rung for."""
        until_seconds = time.monotonic() + timeout_seconds
        while wait.open:
            left_seconds = until_seconds - time.monotonic()
            if left_seconds <= 0:
                return False
            if wait.sleep(min(left_seconds, MAX_LINGER_SECONDS) if self._waiting else left_seconds):
                return True
            self._send()  # nobody else does while the batch in the way stays unanswered
        return True

    def deliver(self, ack: Ack) -> None:
        """Route one ingester's answer to the writes of its batch. Late and unknown answers are ignored."""
        self._take_answer(ack, is_late=False)
        if self._waiting:
            self._send()

    def excuse(self, batch: Batch, excused: Mapping[str, AckCode]) -> None:
        """Wait for these ingesters no longer, as :meth:`Publisher.publish` returns them or finds out afterwards."""
        for instance, code in excused.items():
            codes = dict.fromkeys(batch.messages.get(instance, ()), bytes([code]))
            self._take_answer(Ack(batch.batch_id, instance, codes), is_late=code is AckCode.BACKLOGGED)

    def close(self) -> None:
        """Send what has gathered; takes nothing more."""
        self._closed = True
        self._max_unresolved_batches = sys.maxsize
        self._send()

    def _send(self) -> None:
        """Send what has gathered, unless a batch is in the way or somebody is at it: that one goes on with it."""
        while True:
            with self._lock:
                now_seconds = self._clock_seconds()
                if not self._waiting or self._is_sending or self._is_in_the_way(now_seconds):
                    return
                self._is_sending = True
                taken: list[Write] = []
                size = 0
                while self._waiting and len(taken) < MAX_WRITES_A_BATCH and size < MAX_BYTES_A_BATCH:
                    taken.append(self._waiting.popleft())
                    size += len(taken[-1].record)
                batch_id = self._new_batch_id()
                self._unresolved[batch_id] = now_seconds
            try:
                self._publish(batch_id, taken, now_seconds)
            finally:
                self._is_sending = False
            if self._clock_seconds() > now_seconds + MAX_SENDING_SECONDS:
                return  # who waits for the others sends them

    def _is_in_the_way(self, now_seconds: float) -> bool:
        """Whether a batch without a verdict holds the next one back. One that has for long enough does no more."""
        if len(self._unresolved) < self._max_unresolved_batches:
            return False
        if next(iter(self._unresolved.values())) + MAX_LINGER_SECONDS > now_seconds:
            return True
        self._unresolved.popitem(last=False)
        return False

    def _publish(self, batch_id: str, writes: Sequence[Write], now_seconds: float) -> None:
        by_set: dict[tuple[tuple[str, ...], tuple[str, ...], bytes], list[Write]] = {}
        for write in writes:
            # The order of a set is that of the walk to it and differs from key to key.
            replicas = write.replicas
            absent = tuple(sorted(replicas.absent)) if replicas.absent else ()
            # Profiles, floats and histograms travel apart: an ingester refuses a payload with a kind new to it.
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
        for instance in hints.keys() & messages.keys():  # it went or came between two writes: one message has all
            messages[instance] += hints.pop(instance)
        for write in writes:
            write.record = b""  # the payload holds it from here on
        size_bytes = sum(map(len, bodies.values()))
        with self._lock:
            self._forget_old()
            self._sent[batch_id] = _Sent(payloads, set(messages), set(hints), size_bytes, now_seconds, len(writes))
        batch = Batch(batch_id, bodies, messages, hints)
        if excused := self._publisher.publish(batch):
            self.excuse(batch, excused)

    def _take_answer(self, ack: Ack, is_late: bool) -> None:
        """Count an answer; with ``is_late`` the ingester will still give another one, which counts for nothing."""
        with self._lock:
            sent = self._sent.get(ack.batch_id)
            if sent is None:
                unneeded = self._take_hinted(ack)
            else:
                unneeded = self._take_sent(ack, sent, is_late)
        if unneeded:
            self._publisher.discard(unneeded)

    def _take_sent(self, ack: Ack, sent: _Sent, is_late: bool) -> tuple[str, ...]:
        """Count an answer for its writes; returns the names of the payloads that nobody needs any more."""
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
            # All writes of a payload have the same replicas; one of them may be here for a hint only.
            if payload is not None and ack.instance in payload.writes[0].replicas.instances:
                sent.undecided -= payload.take(ack, name)
        if not sent.awaiting:
            self._remove(ack.batch_id)
            names = tuple(sent.payloads)
            if not sent.hinted:
                return names
            self._hinted[ack.batch_id] = _Hinted(names, sent.hinted, sent.sent_at_seconds)
            if len(self._hinted) > MAX_HINTED_BATCHES:
                self._hinted.popitem(last=False)
        elif not sent.undecided:
            # An ingester that is away for a minute leaves every batch of that time here, and a write with its waiter
            # takes more than a small payload.
            sent.payloads = dict.fromkeys(sent.payloads)
            self._unresolved.pop(ack.batch_id, None)
        return ()

    def _take_hinted(self, ack: Ack) -> tuple[str, ...]:
        """Take the answer of an ingester that was away; returns the names of the payloads nobody needs any more."""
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
        """Drop batches older than the time their payload is kept: the answer can no longer come."""
        oldest = self._clock_seconds() - self._keep_seconds
        while self._hinted and next(iter(self._hinted.values())).sent_at_seconds <= oldest:
            self._hinted.popitem(last=False)
        while self._sent:
            batch_id, sent = next(iter(self._sent.items()))
            if sent.sent_at_seconds > oldest:
                return
            self._remove(batch_id)

    def _forget_resolved(self) -> None:
        """Make room: drop batches, oldest first, for which only a replica beyond the quorum is still missing."""
        self._forget_old()
        for batch_id in [batch_id for batch_id, sent in self._sent.items() if not sent.undecided]:
            self._remove(batch_id)
            if self._outstanding_bytes <= self._max_outstanding_bytes // 2:
                return
