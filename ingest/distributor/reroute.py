"""Reroutes the queued pushes of an ingester that will not return.

Each message stays in the queue while its records are sent to their replicas on the current ring. The message is removed
only after a quorum has stored the records, so an interruption loses nothing. Storing a record twice is harmless,
because profiles are deduplicated by content.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from typing import Protocol

import numpy as np

from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.metric_placement import metric_token, place
from ingest.distributor.ports import NoReplicaSet, Placement, ReplicaSet
from ingest.profiles.labels.labels import placement_string
from ingest.profiles.record.record import SAMPLES_MAGIC, decode_record, encode_record, iter_records
from ingest.profiles.record.record_columns import RecordError
from ingest.profiles.stacks.columns import ProfileGroup
from ingest.storage.metrics.record import decode_samples, encode_samples
from ring.core.quorum import QuorumOutcome


@dataclass(frozen=True, slots=True)
class QueuedMessage:
    """One message in a queue."""

    raw: bytes
    payload_names: tuple[str, ...] | None  #: None if it is not a push message


class QueuesUnreachableError(Exception):
    """The queues cannot be read or changed now."""


class Queues(Protocol):
    """The queues of ingesters. Every method may raise :class:`QueuesUnreachableError`."""

    def depth(self, instance: str) -> int:
        """Return the number of queued push messages."""
        ...

    def oldest(self, instance: str) -> QueuedMessage | None:
        """Return the oldest message without removing it."""
        ...

    def remove(self, instance: str, message: QueuedMessage) -> None:
        """Remove this message if it is still queued."""
        ...

    def payloads(self, names: Sequence[str]) -> list[bytes | None]:
        """Return the payloads, with None in place of each expired payload."""
        ...

    def drop(self, instance: str) -> int:
        """Delete an ingester's push queue, and return the number of deleted messages."""
        ...

    def drop_reads(self, instance: str) -> int:
        """Delete an ingester's read queue, and return the number of deleted messages.

        Their senders have already timed out.
        """
        ...


@dataclass(frozen=True, slots=True)
class QueueOutcome:
    """Result of rerouting or purging one ingester's queue."""

    instance: str
    messages: int = 0  #: push messages removed
    records: int = 0  #: records stored by a quorum
    refused: int = 0  #: records that a quorum rejected, for example because they are now too old
    gone: int = 0  #: payloads that had expired
    damaged: int = 0  #: messages and records that cannot be read
    reads: int = 0  #: read messages deleted
    left: int = 0  #: messages still in the queue
    why_left: str = ""  #: empty when nothing is left


@dataclass(slots=True)
class _ReroutedMessage:
    """The records of one queued message, with their replica sets on the current ring."""

    writes: list[Write] = field(default_factory=list)
    records: int = 0
    gone: int = 0
    damaged: int = 0


class Rerouter:
    """Reroutes the queues of departed ingesters.

    Thread-safe: if two threads process the same queue, the worst outcome is duplicated work.
    """

    def __init__(
        self,
        queues: Queues,
        placement: Placement,
        batcher: Batcher,
        clock_seconds: Callable[[], float],
        deadline_seconds: float,
    ) -> None:
        """Create the rerouter. ``deadline_seconds`` is how long one message may take to reach its quorum."""
        self._queues = queues
        self._placement = placement
        self._batcher = batcher
        self._clock_seconds = clock_seconds
        self._deadline_seconds = deadline_seconds

    def reroute(self, instance: str, budget_seconds: float) -> QueueOutcome:
        """Send the messages queued for ``instance`` to the current owners of their series, oldest first.

        ``instance`` must not be consuming the queue. Stops when the time budget is spent or a message gets no quorum.
        """
        done = QueueOutcome(instance)
        until = self._clock_seconds() + budget_seconds
        try:
            done = replace(done, reads=self._queues.drop_reads(instance), left=self._queues.depth(instance))
            while (message := self._queues.oldest(instance)) is not None:
                if self._clock_seconds() >= until:
                    return self._stopped_outcome(done, "The time limit for one rerouting run was reached.")
                step = self._move(instance, message)
                if isinstance(step, str):
                    return self._stopped_outcome(done, step)
                self._queues.remove(instance, message)
                done = together(done, step)
        except QueuesUnreachableError as error:
            left = max(0, done.left - done.messages)
            return replace(done, left=left, why_left=f"Redis cannot be reached: {error}.")
        return replace(done, left=0)

    def _stopped_outcome(self, done: QueueOutcome, why: str) -> QueueOutcome:
        return replace(done, left=self._queues.depth(done.instance), why_left=why)

    def _move(self, instance: str, message: QueuedMessage) -> QueueOutcome | str:
        """Store a message's payloads. Return the outcome, or why the message must stay queued."""
        if message.payload_names is None:
            return QueueOutcome("", messages=1, damaged=1)
        opened = _ReroutedMessage()
        wait = PushWait(0)
        for payload in self._queues.payloads(message.payload_names):
            if payload is None:
                opened.gone += 1
            elif (problem := self._open(instance, payload, opened, wait)) is not None:
                return problem.message
        if opened.writes:
            wait.open = len(opened.writes)
            if not self._batcher.submit(opened.writes):
                return "The ingesters' backlog is too large."
            self._batcher.wait(wait, self._deadline_seconds)
        verdicts = [write.verdict for write in opened.writes]
        if QuorumOutcome.PENDING in verdicts or QuorumOutcome.FAILED_SERVER in verdicts:
            return "A quorum of ingesters did not confirm a message."
        return QueueOutcome(
            "",
            messages=1,
            records=verdicts.count(QuorumOutcome.OK),
            refused=verdicts.count(QuorumOutcome.FAILED_CLIENT),
            gone=opened.gone,
            damaged=opened.damaged,
        )

    def _open(self, instance: str, payload: bytes, opened: _ReroutedMessage, wait: PushWait) -> NoReplicaSet | None:
        """Assign the records of one payload to replica sets.

        If the payload is damaged, its remaining records are skipped. Other payloads are not affected.
        """
        try:
            for raw in iter_records(payload):
                writes = self._split_by_replica_set(instance, bytes(raw), wait)
                if isinstance(writes, NoReplicaSet):
                    return writes
                opened.writes += writes
        except RecordError:
            opened.damaged += 1
        return None

    def _split_by_replica_set(self, instance: str, raw: bytes, wait: PushWait) -> list[Write] | NoReplicaSet:
        """Split a record by the replica sets that currently own its sample groups, and return one write per set.

        Raises RecordError.
        """
        if raw.startswith(SAMPLES_MAGIC):
            return self._placed_samples(instance, raw, wait)
        record = decode_record(raw)
        placements = [placement_string(group.labels) for group in record.groups]
        by_set: dict[ReplicaSet, list[ProfileGroup]] = {}
        for group, target in zip(record.groups, self._placement.replica_sets(record.tenant, placements), strict=True):
            if isinstance(target, NoReplicaSet):
                return target
            # If the ingester has rejoined, a hint must not go into the queue that is being emptied.
            absent = tuple([name for name in target.absent if name != instance])
            by_set.setdefault(replace(target, absent=absent), []).append(group)
        if len(by_set) == 1:
            bodies = [raw]
        else:
            received_ns, symbols = record.received_ns, record.symbols
            bodies = [encode_record(record.tenant, received_ns, symbols, groups) for groups in by_set.values()]
        return [Write(body, target, wait) for body, target in zip(bodies, by_set, strict=True)]

    def _placed_samples(self, instance: str, raw: bytes, wait: PushWait) -> list[Write] | NoReplicaSet:
        record = decode_samples(raw)
        tokens = np.array([metric_token(record.tenant, series) for series in record.samples.series], np.int64)
        placed = place(self._placement, record.tenant, record.samples, tokens)
        if isinstance(placed, NoReplicaSet):
            return placed
        writes = []
        for target, samples in placed.items():
            absent = tuple([name for name in target.absent if name != instance])
            writes.append(Write(encode_samples(record.tenant, samples), replace(target, absent=absent), wait))
        return writes


def purge(queues: Queues, instance: str) -> QueueOutcome:
    """Delete all messages that are queued for ``instance``. The instance must not be in the ring."""
    try:
        return QueueOutcome(instance, messages=queues.drop(instance), reads=queues.drop_reads(instance))
    except QueuesUnreachableError as error:
        return QueueOutcome(instance, why_left=f"Redis cannot be reached: {error}.")


class AbsenceWatch:
    """Finds queues whose ingester has been absent for longer than a restart takes. Not thread-safe."""

    def __init__(self, patience_seconds: float) -> None:
        self._patience_seconds = patience_seconds
        self._absent_since: dict[str, float] = {}

    def due(self, queued: Collection[str], present: Collection[str], now_seconds: float) -> list[str]:
        """Return the instances in ``queued`` that have been continuously absent for longer than
        ``patience_seconds``.
        """
        absent = set(queued) - set(present)
        self._absent_since = {instance: self._absent_since.get(instance, now_seconds) for instance in sorted(absent)}
        waited = sorted((since, instance) for instance, since in self._absent_since.items())
        return [instance for since, instance in waited if now_seconds - since > self._patience_seconds]

    def forget(self) -> None:
        """Reset all absence timers.

        Call this while the ring is unreadable, because absences cannot be observed then.
        """
        self._absent_since.clear()


def together(done: QueueOutcome, step: QueueOutcome) -> QueueOutcome:
    """Return the sum of two outcomes.

    If both outcomes give a reason why messages remain in the queue, the reason from the first outcome is used.
    """
    return replace(
        done,
        messages=done.messages + step.messages,
        records=done.records + step.records,
        refused=done.refused + step.refused,
        gone=done.gone + step.gone,
        damaged=done.damaged + step.damaged,
        reads=done.reads + step.reads,
        left=done.left + step.left,
        why_left=done.why_left or step.why_left,
    )
