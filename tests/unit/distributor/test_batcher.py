"""The batcher: the messages that it sends, the results that it reports and the state that it retains."""

import itertools
import threading
import weakref
from collections.abc import Iterator, Mapping, Sequence
from types import SimpleNamespace

import pytest

from ingest.distributor.batcher import MAX_LINGER_SECONDS, MAX_SENDING_SECONDS, Batcher, PushWait, Write
from ingest.distributor.ports import Batch, ReplicaSet
from ingest.profiles.record.acks import Ack, AckCode
from ring.core.quorum import QuorumOutcome
from tests.support.waiting import HANG_SECONDS

STORED, FAILED = bytes([AckCode.STORED]), bytes([AckCode.LOG_FAILED])
THREE = ReplicaSet(("a", "b", "c"), 1)


class Wire:
    """A publisher that records its batches; ``unreachable`` lists unavailable ingesters."""

    def __init__(self) -> None:
        self.batches: list[Batch] = []
        self.discarded: list[str] = []
        self.unreachable: dict[str, AckCode] = {}

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        self.batches.append(batch)
        return {instance: code for instance, code in self.unreachable.items() if instance in batch.messages}

    def discard(self, payload_names: Sequence[str]) -> None:
        self.discarded += payload_names


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def wire() -> Wire:
    return Wire()


@pytest.fixture
def clock() -> Clock:
    return Clock()


def new_batcher(wire: Wire, clock: Clock, max_unresolved_batches: int) -> Batcher:
    numbers = itertools.count()
    return Batcher(wire, lambda: f"batch{next(numbers)}", clock, 1000, 60, max_unresolved_batches)


@pytest.fixture
def batcher(wire: Wire, clock: Clock) -> Iterator[Batcher]:
    """Return a batcher whose batches never wait for each other."""
    made = new_batcher(wire, clock, max_unresolved_batches=100)
    yield made
    made.close()


def one_write(record: bytes = b"x" * 10, replicas: ReplicaSet = THREE) -> Write:
    return Write(record, replicas, PushWait(1))


def acknowledge(batcher: Batcher, batch: Batch, instance: str, codes: bytes) -> None:
    batcher.deliver(Ack(batch.batch_id, instance, dict.fromkeys(batch.messages[instance], codes)))


def send(batcher: Batcher, wire: Wire, *writes: Write) -> Batch:
    before = len(wire.batches)
    assert batcher.submit(writes)
    assert len(wire.batches) == before + 1
    return wire.batches[-1]


def test_write_succeeds_with_the_second_of_three_acks(batcher: Batcher, wire: Wire) -> None:
    write = one_write()
    batch = send(batcher, wire, write)
    acknowledge(batcher, batch, "a", STORED)
    assert write.verdict is QuorumOutcome.PENDING
    acknowledge(batcher, batch, "c", STORED)
    assert write.verdict is QuorumOutcome.OK
    assert batcher.wait(write.wait, 0)


def test_duplicate_ack_counts_once(batcher: Batcher, wire: Wire) -> None:
    write = one_write()
    batch = send(batcher, wire, write)
    acknowledge(batcher, batch, "a", STORED)
    acknowledge(batcher, batch, "a", STORED)
    assert write.verdict is QuorumOutcome.PENDING


def test_two_server_errors_of_three_fail_the_write_with_their_code(batcher: Batcher, wire: Wire) -> None:
    write = one_write()
    batch = send(batcher, wire, write)
    acknowledge(batcher, batch, "a", FAILED)
    acknowledge(batcher, batch, "b", FAILED)
    assert write.verdict is QuorumOutcome.FAILED_SERVER
    assert write.server_code is AckCode.LOG_FAILED


def test_per_record_acks_reach_their_own_writes(batcher: Batcher, wire: Wire) -> None:
    good, bad = one_write(), one_write()
    batch = send(batcher, wire, good, bad)
    for instance in ("a", "b"):
        acknowledge(batcher, batch, instance, STORED + FAILED)
    assert good.verdict is QuorumOutcome.OK
    assert bad.verdict is QuorumOutcome.FAILED_SERVER


def test_an_ingester_gets_only_the_payloads_of_its_replica_sets(batcher: Batcher, wire: Wire) -> None:
    batch = send(
        batcher, wire, one_write(b"one", ReplicaSet(("a", "b"), 0)), one_write(b"two", ReplicaSet(("b", "c"), 0))
    )
    received = {
        instance: [batch.payloads[name] for name in names] for instance, names in sorted(batch.messages.items())
    }
    assert received == {"a": [b"one"], "b": [b"one", b"two"], "c": [b"two"]}


def test_an_ingester_that_cannot_be_reached_counts_as_a_server_error(batcher: Batcher, wire: Wire) -> None:
    wire.unreachable = {"a": AckCode.UNREACHABLE, "b": AckCode.OVERLOADED}
    write = one_write()
    assert batcher.submit([write])
    assert batcher.wait(write.wait, 5)
    assert write.verdict is QuorumOutcome.FAILED_SERVER


def test_payload_is_retained_until_the_third_replica_acks(batcher: Batcher, wire: Wire) -> None:
    batch = send(batcher, wire, one_write())
    acknowledge(batcher, batch, "a", STORED)
    acknowledge(batcher, batch, "b", STORED)
    assert wire.discarded == []
    acknowledge(batcher, batch, "c", STORED)
    assert wire.discarded == list(batch.payloads)
    assert batcher.outstanding_bytes == 0


def test_decided_push_retains_only_its_payload_for_the_third_replica(batcher: Batcher, wire: Wire) -> None:
    class Watched(PushWait):
        """A ``PushWait`` that supports weak references."""

    waiter = Watched(1)
    gone = weakref.ref(waiter)
    batch = send(batcher, wire, Write(b"x", THREE, waiter))
    del waiter
    acknowledge(batcher, batch, "a", STORED)
    acknowledge(batcher, batch, "b", STORED)
    assert gone() is None
    assert batcher.outstanding_batches == 1
    acknowledge(batcher, batch, "c", STORED)
    assert wire.discarded == list(batch.payloads)


def test_writes_beyond_the_outstanding_bytes_limit_are_rejected(batcher: Batcher, wire: Wire) -> None:
    send(batcher, wire, one_write(b"x" * 600))
    assert not batcher.submit([one_write(b"x" * 600)])


def test_batch_waiting_only_for_its_third_replica_does_not_block_a_new_push(batcher: Batcher, wire: Wire) -> None:
    batch = send(batcher, wire, one_write(b"x" * 600))
    acknowledge(batcher, batch, "a", STORED)
    acknowledge(batcher, batch, "b", STORED)
    assert batcher.submit([one_write(b"x" * 600)])


def test_a_batch_older_than_its_payload_is_forgotten(batcher: Batcher, wire: Wire, clock: Clock) -> None:
    send(batcher, wire, one_write())
    clock.now = 61.0
    send(batcher, wire, one_write())
    assert batcher.outstanding_batches == 1


@pytest.mark.parametrize(
    ("codes", "records", "expected"),
    [
        pytest.param(b"\x00", 3, [AckCode.STORED] * 3, id="one code speaks for all records"),
        pytest.param(b"\x00\x01", 2, [AckCode.STORED, AckCode.DUPLICATE], id="a code for each record"),
        pytest.param(b"\x00\x01", 3, [AckCode.DAMAGED] * 3, id="an answer that does not fit is damage"),
        pytest.param(b"", 1, [AckCode.DAMAGED], id="no answer is damage"),
        pytest.param(b"\x2a", 1, [AckCode.DAMAGED], id="a code that nobody knows is damage"),
    ],
)
def test_ack_reports_the_outcome_of_each_record(codes: bytes, records: int, expected: list[AckCode]) -> None:
    assert Ack("batch", "a", {"p": codes}).codes_of("p", records) == expected


@pytest.fixture
def patient(wire: Wire, clock: Clock) -> Iterator[Batcher]:
    """Return a batcher with at most one batch in flight."""
    made = new_batcher(wire, clock, max_unresolved_batches=1)
    yield made
    made.close()


def test_writes_accumulate_behind_an_undecided_batch_and_share_the_next_message_per_ingester(
    patient: Batcher, wire: Wire
) -> None:
    first = send(patient, wire, one_write())
    for _ in range(5):
        assert patient.submit([one_write()])
    acknowledge(patient, first, "a", STORED)
    assert len(wire.batches) == 1
    acknowledge(patient, first, "b", STORED)
    assert [len(body) for batch in wire.batches for body in batch.payloads.values()] == [10, 50]
    assert {instance: len(names) for instance, names in wire.batches[1].messages.items()} == {"a": 1, "b": 1, "c": 1}


def test_unacknowledged_batch_delays_others_only_briefly(patient: Batcher, wire: Wire, clock: Clock) -> None:
    send(patient, wire, one_write())
    clock.now += MAX_LINGER_SECONDS
    send(patient, wire, one_write())


def test_write_behind_an_unacknowledged_batch_sends_its_own_batch(patient: Batcher, wire: Wire, clock: Clock) -> None:
    send(patient, wire, one_write())
    write = one_write()
    assert patient.submit([write])
    assert len(wire.batches) == 1
    clock.now += MAX_LINGER_SECONDS
    wire.unreachable = dict.fromkeys("abc", AckCode.UNREACHABLE)  # this resolves the write
    assert patient.wait(write.wait, 5)
    assert len(wire.batches) == 2


def test_failed_batch_blocks_no_later_write(patient: Batcher, wire: Wire) -> None:
    wire.unreachable = dict.fromkeys("abc", AckCode.UNREACHABLE)
    for _ in range(3):
        send(patient, wire, one_write())


def test_replica_sets_that_differ_in_order_only_share_a_payload(batcher: Batcher, wire: Wire) -> None:
    orders = ("a", "b", "c"), ("c", "a", "b")
    batch = send(batcher, wire, *[one_write(replicas=ReplicaSet(order, 1)) for order in orders])
    assert len(batch.payloads) == 1


def test_writes_partly_rejected_by_a_replica_are_then_tracked_separately(batcher: Batcher, wire: Wire) -> None:
    writes = [one_write() for _ in range(3)]
    batch = send(batcher, wire, *writes)
    acknowledge(batcher, batch, "a", STORED)
    acknowledge(batcher, batch, "b", STORED + FAILED + STORED)
    assert [write.verdict for write in writes] == [QuorumOutcome.OK, QuorumOutcome.PENDING, QuorumOutcome.OK]
    acknowledge(batcher, batch, "c", FAILED + STORED + FAILED)
    assert [write.verdict for write in writes] == [QuorumOutcome.OK] * 3


def test_close_sends_writes_queued_behind_an_unacknowledged_batch(patient: Batcher, wire: Wire) -> None:
    send(patient, wire, one_write())
    assert patient.submit([one_write()])
    patient.close()
    assert len(wire.batches) == 2


class StuckWire(Wire):
    """Redis does not respond until the test says so, by which time its time-out has passed."""

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self._clock = clock
        self.reached, self.may_end = threading.Event(), threading.Event()

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        self.batches.append(batch)
        self.reached.set()
        assert self.may_end.wait(HANG_SECONDS)
        self._clock.now += 2 * MAX_SENDING_SECONDS
        return dict.fromkeys(batch.messages, AckCode.UNREACHABLE)


def test_while_redis_does_not_respond_one_push_waits_for_it_and_the_others_keep_their_deadline(clock: Clock) -> None:
    wire = StuckWire(clock)
    batcher = new_batcher(wire, clock, max_unresolved_batches=100)
    first, second = one_write(), one_write()
    sending = threading.Thread(target=batcher.submit, args=([first],))
    sending.start()
    assert wire.reached.wait(HANG_SECONDS)
    assert batcher.submit([second])
    assert not batcher.wait(second.wait, 0.05)
    wire.may_end.set()
    sending.join(HANG_SECONDS)
    assert first.verdict is QuorumOutcome.FAILED_SERVER
    assert len(wire.batches) == 1, "who has waited for so long does not go on with what others brought"
    assert batcher.wait(second.wait, 30)
    assert second.verdict is QuorumOutcome.FAILED_SERVER


def test_an_ack_that_never_arrives_is_reported_once_after_its_deadline(wire: Wire, clock: Clock) -> None:
    missing, numbers = [], itertools.count()
    observer = SimpleNamespace(
        deadline_seconds=5, ack_arrived=lambda *_: None, ack_missing=lambda *ack: missing.append(ack)
    )
    batcher = Batcher(wire, lambda: f"batch{next(numbers)}", clock, 1000, 60, observer=observer)
    for clock.now, responders in ((0, "ab"), (4, "abc"), (6, "abc"), (20, "abc")):
        batcher.submit([Write(b"record", THREE, PushWait(1))])
        batch = wire.batches[-1]
        for instance in responders:
            batcher.deliver(Ack(batch.batch_id, instance, dict.fromkeys(batch.messages[instance], STORED)))
    assert missing == [("c", 6)]
