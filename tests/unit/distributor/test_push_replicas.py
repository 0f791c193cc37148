"""A write is a client error only if a quorum of replicas rejects it; any other failure is retryable."""

import random
from collections.abc import Sequence
from itertools import permutations

import pytest

from ingest.distributor.ports import Batch, NoReplicaSet, ReplicaSet
from ingest.distributor.push import REASON_OF_CODE, RETRY_AFTER_SECONDS, Distributor
from ingest.distributor.types import Outcome, PushResult, RawSeries
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection, http_status
from ingest.profiles.record.acks import AckCode
from phlareweb.common.proto import profile_pb2
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.writing.scripted_ingesters import NOW_NS, ScriptedIngesters, always, one_series

OK, REJECTS, FAILS = AckCode.STORED, AckCode.TOO_OLD, AckCode.LOG_FAILED


def statuses(result: PushResult) -> list[int]:
    """The HTTP status of each item, 200 for success."""
    return [200 if item.reason is None else http_status(item.reason) for item in result.items]


def push_with(codes: Sequence[AckCode], order: Sequence[str]) -> PushResult:
    ingesters = ScriptedIngesters(always(*codes), order=lambda instances: order)
    try:
        return ingesters.push(one_series())
    finally:
        ingesters.batcher.close()


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        pytest.param((OK, OK, OK), 200, id="all store"),
        pytest.param((FAILS, OK, OK), 200, id="one fails"),
        pytest.param((REJECTS, OK, OK), 200, id="one refuses"),
        pytest.param((REJECTS, FAILS, REJECTS), 400, id="two refuse and one fails"),
        pytest.param((FAILS, REJECTS, FAILS), 503, id="two fail and one refuses"),
        pytest.param((REJECTS, FAILS, OK), 503, id="one of each decides nothing and is worth a retry"),
        pytest.param((FAILS, FAILS, OK), 503, id="two fail"),
        pytest.param((REJECTS, REJECTS, OK), 400, id="two refuse"),
        pytest.param((FAILS, FAILS, FAILS), 503, id="all fail"),
        pytest.param((REJECTS, REJECTS, REJECTS), 400, id="all refuse"),
    ],
)
def test_three_replicas_in_every_order_of_their_acks(codes: Sequence[AckCode], expected: int) -> None:
    for order in permutations("abc"):
        assert statuses(push_with(codes, order)) == [expected], order


def test_rejection_gives_reason_and_remedy_and_failure_gives_a_retry_delay() -> None:
    rejected = push_with((OK, REJECTS, REJECTS), "abc")
    [item] = rejected.items
    assert (item.outcome, item.reason) == (Outcome.REJECTED, Reason.OUT_OF_ORDER)
    assert "out-of-order window" in item.message
    assert (item.profile_ids, item.samples, item.series_count) == ((), 0, 0)
    assert rejected.retry_after_seconds is None
    failed = push_with((REJECTS, FAILS, FAILS), "abc")
    [item] = failed.items
    assert (item.outcome, item.reason) == (Outcome.FAILED, Reason.INGESTER_UNAVAILABLE)
    assert "log failed" in item.message
    assert failed.retry_after_seconds == RETRY_AFTER_SECONDS


def test_undecided_mix_of_acks_reports_the_failure_not_the_rejection() -> None:
    for order in permutations("abc"):
        [item] = push_with((REJECTS, FAILS, OK), order).items
        assert "log failed" in item.message, order


def test_every_client_error_ack_maps_to_a_4xx_reason() -> None:
    blaming = {code for code in AckCode if code.is_client_error}
    assert blaming == set(REASON_OF_CODE)
    assert all(400 <= http_status(reason) < 500 for reason in REASON_OF_CODE.values())


@pytest.mark.parametrize("absent", ["b", "c"])
def test_one_failure_and_one_replica_that_left_make_no_quorum(absent: str) -> None:
    """Two of three ingesters are used, and neither may fail."""
    present = tuple(sorted({"a", "b", "c"} - {absent}))
    for codes in ((FAILS, OK, OK), (FAILS, FAILS, FAILS)):
        ingesters = ScriptedIngesters(always(*codes), place=lambda placement: ReplicaSet(present, 0))
        assert statuses(ingesters.push(one_series())) == [503]
        ingesters.batcher.close()


def test_rejected_series_is_reported_in_any_ack_order_and_the_others_are_stored() -> None:
    """All replicas store one key and reject the other, with the acks interleaved at random."""

    def acknowledge(batch: Batch, instance: str) -> AckCode:
        return REJECTS if instance in "def" else OK

    def place(placement: str) -> ReplicaSet:
        return ReplicaSet(tuple("def") if 'number="1"' in placement else tuple("abc"), 1)

    shuffle = random.Random(5)
    for _ in range(20):
        ingesters = ScriptedIngesters(acknowledge, place, lambda instances: shuffle.sample(instances, len(instances)))
        result = ingesters.push(one_series(0), one_series(1))
        ingesters.batcher.close()
        assert statuses(result) == [200, 400]
        assert not result.ok
        assert result.items[0].profile_ids
        assert not result.items[1].profile_ids


def test_series_without_a_replica_set_does_not_affect_the_others() -> None:
    def place(placement: str) -> ReplicaSet | NoReplicaSet:
        return NoReplicaSet("too few live") if 'number="1"' in placement else ReplicaSet(tuple("abc"), 1)

    ingesters = ScriptedIngesters(always(OK, OK, OK), place)
    result = ingesters.push(one_series(0), one_series(1), one_series(2))
    ingesters.batcher.close()
    assert statuses(result) == [200, 503, 200]
    assert result.items[1].message == "too few live"
    assert result.retry_after_seconds == RETRY_AFTER_SECONDS


def test_split_profile_reports_its_stored_and_rejected_parts() -> None:
    def place(placement: str) -> ReplicaSet:
        return ReplicaSet(tuple("def") if 'route="/cart"' in placement else tuple("abc"), 1)

    # Each route is then a service, and so has a series of its own.
    limits = Limits(ingestion_relabeling_rules="- {source_labels: [route], target_label: service_name}")
    for code, outcome in ((REJECTS, Outcome.REJECTED), (FAILS, Outcome.FAILED)):
        ingesters = ScriptedIngesters(always(OK, OK, OK, code, code, code), place)
        series = RawSeries((("__name__", "cpu"),), (split_profile("/cart", "/home"),))
        result = ingesters.distributor(limits_of=lambda _: limits).push("team-a", [series], "push-1")
        ingesters.batcher.close()
        [item] = result.items
        assert (item.outcome, len(item.profile_ids)) == (outcome, 1 if outcome is Outcome.REJECTED else 0)
        assert (item.samples, item.series_count) == ((1, 1) if outcome is Outcome.REJECTED else (0, 0))


def test_push_is_rejected_before_any_processing_while_redis_is_full() -> None:
    closed: list[Rejection] = [Rejection(Reason.REDIS_FULL, "nearly full")]
    ingesters = ScriptedIngesters(always(OK, OK, OK))
    distributor = Distributor(
        ingesters,
        ingesters.batcher,
        lambda tenant: pytest.fail("nobody asks for limits"),
        lambda: pytest.fail("nobody asks for the time"),
        5.0,
        lambda: closed[0] if closed else None,
    )
    rejected = distributor.push("team-a", [RawSeries((), (b"not even a profile",))], "push-1")
    assert rejected.request_rejection == closed[0]
    assert rejected.retry_after_seconds == RETRY_AFTER_SECONDS
    assert (rejected.items, ingesters.batches) == ((), [])
    ingesters.batcher.close()


def split_profile(*routes: str) -> bytes:
    """A profile with one sample for each route."""
    profile = profile_pb2.Profile.FromString(marked_profile("mark-split", NOW_NS))
    sample = profile.sample[0]
    key = len(profile.string_table)
    profile.string_table.extend(["route", *routes])
    del profile.sample[:]
    for number in range(len(routes)):
        one = profile.sample.add(location_id=sample.location_id, value=[1])
        one.label.add(key=key, str=key + 1 + number)
    return profile.SerializeToString()
