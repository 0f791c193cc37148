"""A process buffers push outcomes until they are flushed: one row per cause, in bounded memory."""

import itertools
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.inbox.buffer import CLIPPING, MAX_LABELS, InboxBuffer
from ingest.inbox.types import Cause, PushStatus, Tally
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.suspects import DEMO_CLIENT, Suspect

LABELS = (("service_name", "checkout"), ("__name__", "process_cpu"))
SERIES = [RawSeries(LABELS, (b"profile",))]


def noted(*items: ItemResult, series: list[RawSeries] = SERIES) -> dict[Cause, Tally]:
    buffer = InboxBuffer(itertools.count(1000).__next__)
    buffer.note("team-a", "push", "agent/1.0", 99, series, PushResult("id", items))
    return buffer.drain()[0]


def only(**fields: Any) -> Cause:
    (cause,) = noted(ItemResult(0, 0, **fields))
    return cause


@pytest.mark.parametrize(
    ("outcome", "dropped", "verdict", "reason", "is_trouble"),
    [
        pytest.param(Outcome.STORED, {}, PushStatus.ACCEPTED, None, False, id="stored as it came"),
        pytest.param(Outcome.STORED, {"zero_samples": 9}, PushStatus.ACCEPTED, None, False, id="without its zeros"),
        pytest.param(
            Outcome.STORED,
            {"dropped_by_relabel_rules": 1},
            PushStatus.ACCEPTED,
            None,
            False,
            id="without what rules drop",
        ),
        *(
            pytest.param(Outcome.STORED, {name: 1}, PushStatus.CLIPPED, None, True, id=f"with {name}")
            for name in sorted(CLIPPING)
        ),
        pytest.param(
            Outcome.EMPTY, {"zero_samples": 1}, PushStatus.EMPTY, Reason.EMPTY_PROFILE, True, id="nothing left"
        ),
        pytest.param(
            Outcome.EMPTY,
            {"dropped_by_relabel_rules": 2},
            PushStatus.EMPTY,
            Reason.DROPPED_BY_RELABEL_RULES,
            True,
            id="rules left nothing",
        ),
    ],
)
def test_verdict_of_an_accepted_push(
    outcome: Outcome, dropped: dict[str, int], verdict: PushStatus, reason: Reason | None, is_trouble: bool
) -> None:
    cause = only(outcome=outcome, dropped=dropped)
    assert (cause.verdict, cause.reason, cause.is_trouble) == (verdict, reason, is_trouble)


@pytest.mark.parametrize(
    ("outcome", "verdict"), [(Outcome.REJECTED, PushStatus.REJECTED), (Outcome.FAILED, PushStatus.FAILED)]
)
def test_verdict_of_a_rejected_push(outcome: Outcome, verdict: PushStatus) -> None:
    cause = only(outcome=outcome, reason=Reason.SAMPLES_LIMIT, message="too many")
    assert (cause.verdict, cause.reason, cause.is_trouble) == (verdict, Reason.SAMPLES_LIMIT, True)


@pytest.mark.parametrize("reason", [Reason.REDIS_FULL, Reason.INTERNAL, Reason.UNKNOWN, None])
def test_a_rejection_through_no_fault_of_the_sender_is_a_failure(reason: Reason | None) -> None:
    cause = only(outcome=Outcome.REJECTED, reason=reason)
    assert (cause.verdict, cause.reason) == (PushStatus.FAILED, reason or Reason.UNKNOWN)


def test_unusual_profile_is_accepted_and_flagged() -> None:
    cause = only(outcome=Outcome.STORED, suspects=(Suspect.NO_SYMBOLS,))
    assert (cause.verdict, cause.suspects, cause.is_trouble) == (PushStatus.ACCEPTED, (Suspect.NO_SYMBOLS,), True)


def test_pushes_with_the_same_outcome_share_a_row_that_describes_the_latest() -> None:
    items = [ItemResult(0, number, Outcome.STORED, samples=number) for number in range(3)]
    ((cause, tally),) = noted(*items).items()
    assert (cause.tenant, cause.endpoint, cause.user_agent, cause.labels) == ("team-a", "push", "agent/1.0", LABELS)
    assert (tally.count, tally.first_ms, tally.latest.at_ms, tally.latest.body_bytes) == (3, 1000, 1002, 99)
    assert tally.latest.item.samples == 2


@pytest.mark.parametrize(
    "other",
    [
        pytest.param(ItemResult(0, 1, Outcome.FAILED, Reason.DEADLINE), id="another fate"),
        pytest.param(ItemResult(1, 0, Outcome.STORED), id="another series"),
        pytest.param(ItemResult(0, 1, Outcome.STORED, suspects=(Suspect.NO_DURATION,)), id="an oddity"),
        pytest.param(ItemResult(0, 1, Outcome.STORED, dropped={"truncated_stacks": 1}), id="a loss"),
    ],
)
def test_another_cause_is_another_row(other: ItemResult) -> None:
    series = [*SERIES, RawSeries((*LABELS, ("pod", "b")), (b"profile",))]
    assert len(noted(ItemResult(0, 0, Outcome.STORED), other, series=series)) == 2


def test_a_request_that_was_rejected_whole_is_one_row_of_its_first_series() -> None:
    buffer = InboxBuffer(lambda: 1)
    rejected = PushResult("id", request_rejection=Rejection(Reason.REDIS_FULL, "nearly full"))
    buffer.note("team-a", "push", "", 5, SERIES, rejected)
    buffer.note("team-a", "push", "", 5, [], rejected)
    buffer.note_unread("team-b", "rest", "curl/8", 7, Rejection(Reason.BAD_GZIP, "cut off"))
    found = {(cause.tenant, cause.labels, cause.reason): tally.count for cause, tally in buffer.drain()[0].items()}
    assert found == {
        ("team-a", LABELS, Reason.REDIS_FULL): 1,
        ("team-a", (), Reason.REDIS_FULL): 1,
        ("team-b", (), Reason.BAD_GZIP): 1,
    }


def test_taking_rows_empties_the_buffer() -> None:
    buffer = InboxBuffer(lambda: 1)
    buffer.note_unread("a", "push", "", 0, Rejection(Reason.BAD_GZIP, ""))
    assert len(buffer.drain()[0]) == 1
    assert buffer.drain() == ({}, 0)


def test_overflow_is_counted_and_buffered_rows_keep_counting() -> None:
    buffer = InboxBuffer(lambda: 1, max_waiting=2)
    for tenant in ("a", "b", "c", "a", "d"):
        buffer.note_unread(tenant, "push", "", 0, Rejection(Reason.BAD_GZIP, ""))
    taken, lost = buffer.drain()
    assert ({cause.tenant: tally.count for cause, tally in taken.items()}, lost) == ({"a": 2, "b": 1}, 2)


def test_zero_capacity_records_nothing_and_reports_no_loss() -> None:
    buffer = InboxBuffer(lambda: 1, max_waiting=0)
    buffer.note_unread("a", "push", "", 0, Rejection(Reason.BAD_GZIP, ""))
    buffer.note("a", "push", "", 0, SERIES, PushResult("id", (ItemResult(0, 0, Outcome.STORED),)))
    assert buffer.drain() == ({}, 0)


def test_the_names_of_many_profiles_are_not_cached() -> None:
    ids = tuple(map(str, range(2000)))
    (tally,) = noted(ItemResult(0, 0, Outcome.STORED, profile_ids=ids, samples=7)).values()
    assert (tally.latest.item.profile_ids, tally.latest.item.samples) == ((), 7)


@given(st.lists(st.tuples(st.text(max_size=300), st.text(max_size=3000)), max_size=60))
def test_buffered_labels_are_bounded_and_identify_the_source(pairs: list[tuple[str, str]]) -> None:
    labels = (*pairs, *LABELS)
    ((cause, _),) = noted(ItemResult(0, 0, Outcome.STORED), series=[RawSeries(labels, (b"",))]).items()
    assert len(cause.labels) <= MAX_LABELS
    assert sum(len(name) + len(value) for name, value in cause.labels) <= MAX_LABELS * (64 + 96)
    assert set(LABELS) <= set(cause.labels) or sum(name in {"service_name", "__name__"} for name, _ in pairs) > 0


@pytest.mark.parametrize(
    ("client", "time_ms", "is_reported"),
    [(DEMO_CLIENT, 1, False), (DEMO_CLIENT, 9_000_000, True), ("agent/1.0", 1, True)],
)
def test_only_the_demo_sends_old_profiles_on_purpose(client: str, time_ms: int, is_reported: bool) -> None:
    suspects = (Suspect.NO_SYMBOLS, Suspect.CLOCK_SKEW)
    item = ItemResult(0, 0, Outcome.STORED, suspects=suspects, time_ns=time_ms * 1_000_000)
    buffer = InboxBuffer(lambda: 5_000_000)
    buffer.note("team-a", "push", client, 99, SERIES, PushResult("id", (item,)))
    assert [cause.suspects for cause in buffer.drain()[0]] == [suspects if is_reported else suspects[:1]]


@pytest.mark.parametrize(("user_agent", "is_suspect"), [("curl/8.0", True), ("phlare-agent", False)])
def test_the_own_profiler_is_not_suspected_of_forgetting_a_duration(user_agent: str, is_suspect: bool) -> None:
    buffer, item = InboxBuffer(lambda: 1), ItemResult(0, 0, Outcome.STORED, suspects=(Suspect.NO_DURATION,))
    buffer.note("team-a", "push", user_agent, 5, SERIES, PushResult("id", (item,)))
    [cause] = buffer.drain()[0]
    assert bool(cause.suspects) == is_suspect
