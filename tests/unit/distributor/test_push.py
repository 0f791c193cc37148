"""Which pushes a distributor forwards, which it rejects, and what happens after the client's deadline."""

from collections import Counter
from collections.abc import Iterator

import pytest

from ingest.distributor.batcher import MAX_WRITES_PER_BATCH
from ingest.distributor.ports import NoReplicaSet, ReplicaSet
from ingest.distributor.push import RETRY_AFTER_SECONDS
from ingest.distributor.types import Outcome, RawSeries
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import iter_records
from ring.core.replication import RingRejection
from ring.core.states import WRITE
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.ring.rings import NOW_MS, snapshot
from tests.support.writing.scripted_ingesters import NOW_NS, THREE, ScriptedIngesters, always, one_series

STORED, FAILS = AckCode.STORED, AckCode.LOG_FAILED


@pytest.fixture
def willing() -> Iterator[ScriptedIngesters]:
    """Three ingesters that store everything."""
    made = ScriptedIngesters(always(STORED, STORED, STORED))
    yield made
    made.batcher.close()


@pytest.fixture
def unresponsive() -> Iterator[ScriptedIngesters]:
    """Three ingesters that acknowledge only when the test triggers it."""
    made = ScriptedIngesters(lambda batch, instance: None)
    yield made
    made.batcher.close()


def test_empty_ring_sends_nothing_and_is_reported_to_the_client(
    willing: ScriptedIngesters,
) -> None:
    rejection = snapshot([]).replica_sets([1], WRITE, NOW_MS)[0]
    assert isinstance(rejection, RingRejection)
    willing.place = lambda placement: NoReplicaSet(rejection.message)
    result = willing.push(one_series(0, profiles=2))
    assert {(item.outcome, item.reason) for item in result.items} == {(Outcome.FAILED, Reason.INGESTER_UNAVAILABLE)}
    assert result.items[0].message.startswith("The ring is empty")
    assert (willing.batches, willing.discarded, willing.batcher.outstanding_bytes) == ([], [], 0)


def test_sample_type_relabeling_applies_without_label_relabeling_rules(willing: ScriptedIngesters) -> None:
    limits = Limits(sample_type_relabeling_rules="[{action: drop, regex: '.*'}]")
    result = willing.distributor(limits_of=lambda tenant: limits).push("team-a", [one_series()], "push-1")
    assert [(item.outcome, item.reason) for item in result.items] == [(Outcome.EMPTY, Reason.DROPPED_BY_RELABEL_RULES)]
    assert willing.batches == []


def test_a_process_that_is_ending_sends_nothing_more(willing: ScriptedIngesters) -> None:
    willing.batcher.close()
    result = willing.push(one_series())
    assert [item.outcome for item in result.items] == [Outcome.FAILED]
    assert result.retry_after_seconds == RETRY_AFTER_SECONDS
    assert willing.batches == []


def test_fully_dropped_profile_is_accepted_even_if_every_ingester_fails() -> None:
    failing = ScriptedIngesters(always(FAILS, FAILS, FAILS))
    empty = RawSeries((("__name__", "cpu"),), (marked_profile("mark-zero", NOW_NS, value=0),))
    result = failing.push(empty)
    failing.batcher.close()
    assert [item.outcome for item in result.items] == [Outcome.EMPTY]
    assert result.ok
    assert failing.batches == []


def test_an_ingester_slower_than_the_deadline_fails_the_push_and_keeps_its_payload(
    unresponsive: ScriptedIngesters,
) -> None:
    result = unresponsive.push(one_series(), deadline_seconds=0.05)
    assert [(item.outcome, item.reason) for item in result.items] == [(Outcome.FAILED, Reason.DEADLINE)]
    assert result.retry_after_seconds == RETRY_AFTER_SECONDS
    (batch,) = unresponsive.batches
    for instance in "ab":
        unresponsive.say(batch, instance, STORED)
        assert unresponsive.discarded == [], "what others still have to fetch stays"
    unresponsive.say(batch, "c", STORED)
    assert unresponsive.discarded == list(batch.payloads)
    assert unresponsive.batcher.outstanding_bytes == 0


def test_a_thousand_series_are_one_message_for_each_ingester_and_batch(willing: ScriptedIngesters) -> None:
    """A thousand series need two batches. Each batch has one message for each of the three ingesters."""
    result = willing.push(*(one_series(number) for number in range(1000)))
    assert Counter(item.outcome for item in result.items) == {Outcome.STORED: 1000}
    assert len(willing.batches) == -(-1000 // MAX_WRITES_PER_BATCH) == 2
    for batch in willing.batches:
        assert {instance: len(names) for instance, names in batch.messages.items()} == {"a": 1, "b": 1, "c": 1}
    received: Counter[str] = Counter()
    for batch in willing.batches:
        for instance, names in batch.messages.items():
            received[instance] += sum(len(list(iter_records(batch.payloads[name]))) for name in names)
    assert received == {"a": 1000, "b": 1000, "c": 1000}


def test_failed_series_are_named_by_index_and_the_others_are_stored(willing: ScriptedIngesters) -> None:
    def place(placement: str) -> ReplicaSet | NoReplicaSet:
        doomed = any(f'number="{number}"' in placement for number in (2, 5, 8))
        return NoReplicaSet("too few live") if doomed else THREE

    willing.place = place
    result = willing.push(*(one_series(number) for number in range(10)))
    assert [item.series for item in result.items if item.outcome is Outcome.FAILED] == [2, 5, 8]
    assert [item.series for item in result.items if item.outcome is Outcome.STORED] == [0, 1, 3, 4, 6, 7, 9]


def test_a_profile_that_cannot_be_read_is_rejected_alone(willing: ScriptedIngesters) -> None:
    junk = RawSeries((("__name__", "cpu"),), (b"\xff" * 50,))
    result = willing.push(one_series(0), junk, one_series(1))
    assert [item.outcome for item in result.items] == [Outcome.STORED, Outcome.REJECTED, Outcome.STORED]
    assert result.items[1].reason is Reason.MALFORMED_PROFILE
