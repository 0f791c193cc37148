"""Hinted handoff: a message is queued for an unavailable ingester, its ack does not count, and its state is small."""

import itertools
import random
import tracemalloc
from collections.abc import Callable, Iterator, Mapping, Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.distributor import batcher as batcher_module
from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.ports import Batch, ReplicaSet
from ingest.profiles.record.acks import Ack, AckCode
from ring.core.quorum import QuorumOutcome

STORED, FAILED = bytes([AckCode.STORED]), bytes([AckCode.LOG_FAILED])
C_DOWN = ReplicaSet(("a", "b"), 0, ("c",))
THREE = ReplicaSet(("a", "b", "c"), 1)


class Wire:
    """A publisher that hands each batch to ``on_publish`` and returns what that returns."""

    def __init__(self) -> None:
        self.batches: list[Batch] = []
        self.discarded: list[str] = []
        self.codes: dict[str, AckCode] = {}
        self.on_publish: Callable[[Batch], None] = lambda batch: None

    def publish(self, batch: Batch) -> Mapping[str, AckCode]:
        self.batches.append(batch)
        self.on_publish(batch)
        there = batch.messages.keys() | batch.hints.keys()
        return {instance: code for instance, code in self.codes.items() if instance in there}

    def discard(self, payload_names: Sequence[str]) -> None:
        self.discarded += payload_names


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def wire() -> Wire:
    return Wire()


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def batcher(wire: Wire, clock: Clock) -> Iterator[Batcher]:
    numbers = itertools.count()
    made = Batcher(wire, lambda: f"batch{next(numbers):032d}", clock, 1 << 30, 60, max_unresolved_batches=1000)
    yield made
    made.close()


def send(batcher: Batcher, wire: Wire, *sets: ReplicaSet, record: bytes = b"x" * 10) -> tuple[Batch, list[Write]]:
    """Send one write per replica set, in one batch unless another batch is in flight."""
    before = len(wire.batches)
    writes = [Write(record, one, PushWait(1)) for one in sets]
    assert batcher.submit(writes)
    return wire.batches[before], writes


def acknowledge(batcher: Batcher, batch: Batch, instance: str, codes: bytes = STORED) -> None:
    names = batch.messages.get(instance) or batch.hints[instance]
    batcher.deliver(Ack(batch.batch_id, instance, dict.fromkeys(names, codes)))


def test_hint_is_queued_for_the_unavailable_ingester_and_two_acks_are_the_quorum(batcher: Batcher, wire: Wire) -> None:
    batch, [write] = send(batcher, wire, C_DOWN)
    assert (set(batch.messages), set(batch.hints)) == ({"a", "b"}, {"c"})
    assert batch.hints["c"] == batch.messages["a"]
    acknowledge(batcher, batch, "a")
    assert write.verdict is QuorumOutcome.PENDING
    acknowledge(batcher, batch, "b")
    assert write.verdict is QuorumOutcome.OK


@pytest.mark.parametrize("code", [STORED, FAILED])
def test_ack_of_a_hint_does_not_affect_the_result(batcher: Batcher, wire: Wire, code: bytes) -> None:
    batch, [write] = send(batcher, wire, C_DOWN)
    acknowledge(batcher, batch, "c", code)
    acknowledge(batcher, batch, "a")
    assert write.verdict is QuorumOutcome.PENDING
    acknowledge(batcher, batch, "b")
    assert write.verdict is QuorumOutcome.OK
    assert wire.discarded == list(batch.payloads)


def test_payload_is_retained_until_the_unavailable_ingester_acks(batcher: Batcher, wire: Wire) -> None:
    batch, _ = send(batcher, wire, C_DOWN)
    acknowledge(batcher, batch, "a")
    acknowledge(batcher, batch, "b")
    assert (wire.discarded, batcher.outstanding_batches, batcher.hinted_batches) == ([], 0, 1)
    assert batcher.outstanding_bytes == 0, "what waits in Redis is no memory of this process"
    acknowledge(batcher, batch, "c")
    assert (wire.discarded, batcher.hinted_batches) == (list(batch.payloads), 0)
    acknowledge(batcher, batch, "c")
    assert wire.discarded == list(batch.payloads), "an answer that comes twice changes nothing"


def test_hint_that_could_not_be_queued_is_not_awaited(batcher: Batcher, wire: Wire) -> None:
    wire.codes = {"c": AckCode.OVERLOADED}
    batch, [write] = send(batcher, wire, C_DOWN)
    acknowledge(batcher, batch, "a")
    acknowledge(batcher, batch, "b")
    assert write.verdict is QuorumOutcome.OK
    assert (wire.discarded, batcher.hinted_batches) == (list(batch.payloads), 0)


def test_lagging_ingester_counts_as_an_error_but_still_gets_its_message(batcher: Batcher, wire: Wire) -> None:
    wire.codes = {"c": AckCode.BACKLOGGED}
    batch, [write] = send(batcher, wire, THREE)
    acknowledge(batcher, batch, "a")
    assert write.verdict is QuorumOutcome.PENDING
    acknowledge(batcher, batch, "b")
    assert write.verdict is QuorumOutcome.OK
    assert (wire.discarded, batcher.hinted_batches) == ([], 1)
    acknowledge(batcher, batch, "c")
    assert wire.discarded == list(batch.payloads)


def test_two_lagging_ingesters_fail_the_write_at_once(batcher: Batcher, wire: Wire) -> None:
    wire.codes = {"b": AckCode.BACKLOGGED, "c": AckCode.BACKLOGGED}
    _, [write] = send(batcher, wire, THREE)
    assert batcher.wait(write.wait, 5)
    assert (write.verdict, write.server_code) == (QuorumOutcome.FAILED_SERVER, AckCode.BACKLOGGED)


def test_ack_that_arrives_before_the_lag_is_known_counts(batcher: Batcher, wire: Wire) -> None:
    wire.codes = {"c": AckCode.BACKLOGGED}
    wire.on_publish = lambda batch: [acknowledge(batcher, batch, one) for one in ("a", "c")]
    batch, [write] = send(batcher, wire, THREE)
    assert batcher.wait(write.wait, 5)
    assert write.verdict is QuorumOutcome.OK
    acknowledge(batcher, batch, "b")
    assert (wire.discarded, batcher.hinted_batches) == (list(batch.payloads), 0)


def test_an_ingester_that_returns_mid_batch_gets_one_message_and_counts_where_it_is_a_replica(
    batcher: Batcher, wire: Wire
) -> None:
    batch, [before, after] = send(batcher, wire, C_DOWN, THREE)
    assert batch.hints == {}
    assert sorted(batch.messages["c"]) == sorted(batch.payloads)
    acknowledge(batcher, batch, "c")
    acknowledge(batcher, batch, "a")
    assert (before.verdict, after.verdict) == (QuorumOutcome.PENDING, QuorumOutcome.OK)
    acknowledge(batcher, batch, "b")
    assert before.verdict is QuorumOutcome.OK
    assert sorted(wire.discarded) == sorted(batch.payloads)


def test_hinted_batches_are_bounded_and_expire(
    batcher: Batcher, wire: Wire, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batcher_module, "MAX_HINTED_BATCHES", 3)
    for _ in range(5):
        batch, _ = send(batcher, wire, C_DOWN)
        acknowledge(batcher, batch, "a")
        acknowledge(batcher, batch, "b")
    assert batcher.hinted_batches == 3
    clock.now = 60.0
    send(batcher, wire, THREE)
    assert batcher.hinted_batches == 0
    assert wire.discarded == []


def test_state_of_a_hint_is_a_thousandth_of_a_large_payload(batcher: Batcher, wire: Wire) -> None:
    count, record_bytes = 300, 1 << 20

    def push_one() -> None:
        batch, _ = send(batcher, wire, C_DOWN, record=bytes(record_bytes))
        wire.batches[-1] = Batch(batch.batch_id, {}, batch.messages, batch.hints)  # the fake forgets the bytes too
        acknowledge(batcher, batch, "a")
        acknowledge(batcher, batch, "b")

    push_one()
    tracemalloc.start()
    try:
        before = tracemalloc.get_traced_memory()[0]
        for _ in range(count):
            push_one()
        grown = tracemalloc.get_traced_memory()[0] - before
    finally:
        tracemalloc.stop()
    assert batcher.hinted_batches == count + 1
    assert grown < count * 2048 + 2 * record_bytes, "and the payload of the batch under way"


@given(seed=st.integers(0, 2**32), unavailable=st.integers(0, 2), behind=st.integers(0, 1))
def test_in_any_order_of_acks_every_payload_is_discarded_once_and_only_at_the_end(
    seed: int, unavailable: int, behind: int
) -> None:
    """Five replicas with a quorum of three. The model: a payload is needed until the last replica acks."""
    rng = random.Random(seed)
    everybody = "abcde"
    absent, late = everybody[:unavailable], everybody[unavailable : unavailable + behind]
    reachable = everybody[unavailable:]
    wire, numbers = Wire(), itertools.count()
    wire.codes = dict.fromkeys(late, AckCode.BACKLOGGED)
    batcher = Batcher(wire, lambda: f"batch{next(numbers)}", lambda: 0.0, 1 << 20, 60, max_unresolved_batches=100)
    try:
        batch, [write] = send(batcher, wire, ReplicaSet(tuple(reachable), len(reachable) - 3, tuple(absent)))
        batcher.close()  # publishing has returned
        stored = 0
        for place, instance in enumerate(order := rng.sample(everybody, 5)):
            assert wire.discarded == [], order[:place]
            acknowledge(batcher, batch, instance)
            stored += instance in reachable and instance not in late
            assert (write.verdict is QuorumOutcome.OK) == (stored >= 3)
        assert wire.discarded == list(batch.payloads)
        assert (batcher.outstanding_batches, batcher.hinted_batches, batcher.outstanding_bytes) == (0, 0, 0)
    finally:
        batcher.close()
