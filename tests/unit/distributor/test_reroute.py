"""Rerouting removes a message from the queue only after it is stored elsewhere, so nothing is lost."""

import uuid
from collections.abc import Sequence

import pytest

from ingest.distributor.ports import NoReplicaSet, ReplicaSet
from ingest.distributor.reroute import (
    AbsenceWatch,
    QueuedMessage,
    QueueOutcome,
    QueuesUnreachableError,
    Rerouter,
    purge,
)
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import SAMPLES_MAGIC, decode_record, encode_record, iter_records
from ingest.storage.metrics.record import decode_samples, encode_samples
from tests.support.storage.pushes import Group, push, samples
from tests.support.writing.remote_write import decoded_samples, named
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

OK, REJECTS, FAILS = AckCode.STORED, AckCode.TOO_OLD, AckCode.LOG_FAILED
STORING = always(OK, OK, OK)


def record(number: int, services: Sequence[str] = ("checkout",)) -> bytes:
    groups = [
        Group(samples(main__work=1), number=100 * number + at, labels=(("__name__", "cpu"), ("service_name", name)))
        for at, name in enumerate(services)
    ]
    made = push(*groups)
    return encode_record(made.tenant, made.received_ns, made.symbols, made.groups)


class MemoryQueues:
    """Queues in memory; ``fails_at`` makes that call (counted from 1) fail, and all after it."""

    def __init__(self, *messages: Sequence[bytes | None] | None) -> None:
        self.stored: dict[str, bytes] = {}
        self.waiting: list[QueuedMessage] = []
        self.reads = 2
        self.fails_at = 0
        self.calls = 0
        for number, message in enumerate(messages):
            names = None if message is None else tuple(f"p{number}.{at}" for at in range(len(message)))
            self.waiting.append(QueuedMessage(b"message %d" % number, names))
            for name, payload in zip(names or (), message or (), strict=True):
                if payload is not None:
                    self.stored[name] = payload

    def _called(self) -> None:
        self.calls += 1
        if 0 < self.fails_at <= self.calls:
            raise QueuesUnreachableError("gone away")

    def depth(self, instance: str) -> int:
        self._called()
        return len(self.waiting)

    def oldest(self, instance: str) -> QueuedMessage | None:
        self._called()
        return self.waiting[0] if self.waiting else None

    def remove(self, instance: str, message: QueuedMessage) -> None:
        self._called()
        self.waiting.remove(message)

    def payloads(self, names: Sequence[str]) -> list[bytes | None]:
        self._called()
        return [self.stored.get(name) for name in names]

    def drop(self, instance: str) -> int:
        self._called()
        dropped = len(self.waiting)
        self.waiting.clear()
        return dropped

    def drop_reads(self, instance: str) -> int:
        self._called()
        dropped, self.reads = self.reads, 0
        return dropped


class Clock:
    def __init__(self, step: float = 0.0) -> None:
        self.now, self.step = 0.0, step

    def __call__(self) -> float:
        self.now += self.step
        return self.now


def reroute(queues: MemoryQueues, ingesters: ScriptedIngesters, step: float = 0.0) -> QueueOutcome:
    rerouter = Rerouter(queues, ingesters, ingesters.batcher, Clock(step), deadline_seconds=0.05)
    try:
        return rerouter.reroute("gone", 10.0)
    finally:
        ingesters.batcher.close()


def sent(ingesters: ScriptedIngesters) -> dict[str, list[tuple[str, uuid.UUID]]]:
    """Return the service and identity of every profile that each ingester received."""
    found: dict[str, list[tuple[str, uuid.UUID]]] = {}
    for batch in ingesters.batches:
        for instance, names in batch.messages.items():
            for name in names:
                for raw in iter_records(batch.payloads[name]):
                    for group in decode_record(raw).groups:
                        identity = uuid.UUID(bytes=group.profile_id)
                        found.setdefault(instance, []).append((dict(group.labels)["service_name"], identity))
    return found


@pytest.mark.parametrize(
    ("messages", "codes", "expected"),
    [
        pytest.param([], (OK, OK, OK), QueueOutcome("gone", reads=2), id="nothing waits"),
        pytest.param(
            [[record(1)], [record(2), record(3) + record(4)]],
            (OK, OK, OK),
            QueueOutcome("gone", messages=2, records=4, reads=2),
            id="everything is stored",
        ),
        pytest.param(
            [[record(1)]], (AckCode.DUPLICATE, FAILS, OK), QueueOutcome("gone", 1, 1, reads=2), id="a quorum is enough"
        ),
        pytest.param(
            [[record(1)], [None]], (OK, OK, OK), QueueOutcome("gone", 2, 1, gone=1, reads=2), id="a payload expired"
        ),
        pytest.param(
            [None, [record(1)]], (OK, OK, OK), QueueOutcome("gone", 2, 1, damaged=1, reads=2), id="no message of pushes"
        ),
        pytest.param(
            [[record(1) + b"junk", record(2)]],
            (OK, OK, OK),
            QueueOutcome("gone", 1, 2, damaged=1, reads=2),
            id="what follows damage in a payload is lost, what is before or beside it is not",
        ),
        pytest.param(
            [[record(1)]], (REJECTS, REJECTS, OK), QueueOutcome("gone", 1, 0, refused=1, reads=2), id="too old by now"
        ),
        pytest.param(
            [[record(1)], [record(2)]],
            (FAILS, FAILS, OK),
            QueueOutcome("gone", reads=2, left=2, why_left="A quorum of ingesters did not confirm a message."),
            id="no quorum: all stays",
        ),
    ],
)
def test_outcome_of_rerouting_a_queue(
    messages: list[Sequence[bytes | None] | None], codes: tuple[AckCode, ...], expected: QueueOutcome
) -> None:
    queues = MemoryQueues(*messages)
    assert reroute(queues, ScriptedIngesters(always(*codes))) == expected
    assert len(queues.waiting) == expected.left
    assert queues.reads == 0


def test_missing_acks_are_not_a_quorum() -> None:
    queues = MemoryQueues([record(1)])
    done = reroute(queues, ScriptedIngesters(lambda batch, instance: None))
    assert (done.messages, done.left) == (0, 1)


def test_groups_of_a_record_go_only_to_their_current_owners() -> None:
    def place(placement: str) -> ReplicaSet:
        return ReplicaSet(("a", "b") if 'service_name="checkout"' in placement else ("b", "c"), 0)

    ingesters = ScriptedIngesters(STORING, place)
    queues = MemoryQueues([record(1, ("checkout", "web")), record(2)])
    done = reroute(queues, ingesters)
    assert (done.messages, done.records, queues.waiting) == (1, 3, [])
    checkout, web = ("checkout", "checkout"), ("web",)
    services = {name: sorted(service for service, _ in profiles) for name, profiles in sent(ingesters).items()}
    assert services == {"a": [*checkout], "b": [*checkout, *web], "c": [*web]}


def test_unavailable_owners_get_hints_except_the_owner_of_the_rerouted_queue() -> None:
    ingesters = ScriptedIngesters(STORING, lambda placement: ReplicaSet(("a", "b"), 0, ("c", "gone")))
    reroute(MemoryQueues([record(1)]), ingesters)
    assert [(set(batch.messages), set(batch.hints)) for batch in ingesters.batches] == [({"a", "b"}, {"c"})]


def test_unsplit_record_is_forwarded_byte_for_byte() -> None:
    ingesters = ScriptedIngesters(STORING)
    original = record(1, ("checkout", "web"))
    reroute(MemoryQueues([original]), ingesters)
    assert [list(batch.payloads.values()) for batch in ingesters.batches] == [[original]]


def test_without_a_replica_set_the_message_stays_and_the_reason_is_reported() -> None:
    queues = MemoryQueues([record(1)])
    ingesters = ScriptedIngesters(STORING, lambda placement: NoReplicaSet("Too few live."))
    assert reroute(queues, ingesters) == QueueOutcome("gone", reads=2, left=1, why_left="Too few live.")
    assert ingesters.batches == []


def test_run_stops_at_its_time_budget_and_the_next_run_continues() -> None:
    queues = MemoryQueues(*([record(number)] for number in range(8)))
    first = reroute(queues, ScriptedIngesters(STORING), step=3.0)
    assert 0 < first.messages < 8
    assert first.left == 8 - first.messages
    assert first.why_left
    second = reroute(queues, ScriptedIngesters(STORING))
    assert (second.messages, second.left) == (8 - first.messages, 0)


@pytest.mark.parametrize("fails_at", range(1, 12))
def test_redis_outage_at_any_call_loses_no_message(fails_at: int) -> None:
    numbers = range(1, 4)
    queues = MemoryQueues(*([record(number)] for number in numbers))
    queues.fails_at = fails_at
    ingesters = ScriptedIngesters(STORING)
    broken = reroute(queues, ingesters)
    queues.fails_at = 0
    again = ScriptedIngesters(STORING)
    rest = reroute(queues, again)
    stored = {identity for run in (ingesters, again) for _, identity in sent(run).get("a", [])}
    assert len(stored) == len(numbers)
    assert broken.messages + rest.messages == len(numbers)
    assert "gone away" in broken.why_left
    assert rest.why_left == ""


def test_purging_drops_everything_and_counts_it() -> None:
    queues = MemoryQueues([record(1)], [None], None)
    assert purge(queues, "gone") == QueueOutcome("gone", messages=3, reads=2)
    queues.fails_at = 1
    assert "gone away" in purge(queues, "gone").why_left


class TestWhoseQueueIsDue:
    def test_queue_is_orphaned_only_after_an_uninterrupted_grace_period(self) -> None:
        watch = AbsenceWatch(60)
        assert watch.due({"a", "b"}, {"b"}, 0) == []
        assert watch.due({"a", "b"}, {"b"}, 60) == []
        assert watch.due({"a", "b"}, {"b"}, 61) == ["a"]
        assert watch.due({"a", "b"}, {"a", "b"}, 62) == [], "it is back"
        assert watch.due({"a", "b"}, {"b"}, 63) == [], "and gone again: the time counts anew"
        assert watch.due({"a", "b"}, {"b"}, 124) == ["a"]

    def test_longest_absent_ingester_is_due_first(self) -> None:
        watch = AbsenceWatch(10)
        watch.due({"z"}, set(), 0)
        watch.due({"z", "a"}, set(), 5)
        assert watch.due({"z", "a"}, set(), 100) == ["z", "a"]

    def test_a_queue_that_vanished_is_no_longer_tracked(self) -> None:
        watch = AbsenceWatch(10)
        watch.due({"a"}, set(), 0)
        watch.due(set(), set(), 5)
        assert watch.due({"a"}, set(), 11) == []

    def test_no_ingester_counts_as_absent_while_the_ring_is_unreadable(self) -> None:
        watch = AbsenceWatch(10)
        watch.due({"a"}, set(), 0)
        watch.forget()
        assert watch.due({"a"}, set(), 11) == []
        assert watch.due({"a"}, set(), 22) == ["a"]


def test_metrics_are_rerouted_to_the_current_owners_of_their_series() -> None:
    ingesters = ScriptedIngesters(STORING)
    given = {"up;pod=a": [(1, 1.0)], "up;pod=b": [(1, 0.0), (2, 1.0)]}
    ingesters.place = lambda placement: ReplicaSet(("a", "b", "c"), 1, absent=("gone",))
    outcome = reroute(MemoryQueues([encode_samples("team-a", named(given)), record(1)]), ingesters)
    assert (outcome.messages, outcome.records, outcome.left) == (1, 2, 0)
    payloads = [one for batch in ingesters.batches for one in batch.payloads.values()]
    [stored] = [decode_samples(one) for one in payloads if one.startswith(SAMPLES_MAGIC)]
    assert decoded_samples(stored.samples) == given
    assert not any(batch.hints for batch in ingesters.batches), "nothing goes back into the queue that is emptied"
