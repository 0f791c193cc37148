"""Quorum counting: acks are counted until the outcome is decided."""

from itertools import product

import pytest

from ring.core.quorum import KeyTracker, QuorumOutcome
from ring.core.replication import RingRejection, min_success, quorum_set
from tests.support.ring.rings import instance

OK, CLIENT, SERVER = "ok", "client", "server"


def feed(tracker: KeyTracker, outcomes: tuple[str, ...]) -> list[QuorumOutcome]:
    return [tracker.record(outcome == OK, outcome == CLIENT) for outcome in outcomes]


def naive(outcomes: tuple[str, ...], max_errors: int) -> QuorumOutcome:
    """The outcome after these acks from ``replicas``, computed from the shortest prefix that decides it."""
    replicas = len(outcomes)
    for length in range(1, replicas + 1):
        seen = outcomes[:length]
        if seen.count(OK) >= replicas - max_errors:
            return QuorumOutcome.OK
        if seen.count(CLIENT) > max_errors:
            return QuorumOutcome.FAILED_CLIENT
        if seen.count(SERVER) > max_errors:
            return QuorumOutcome.FAILED_SERVER
    return QuorumOutcome.FAILED_SERVER


@pytest.mark.parametrize("replicas", [1, 2, 3, 4, 5])
def test_every_order_of_every_outcome_equals_the_naive_count(replicas: int) -> None:
    for max_errors in range((replicas - 1) // 2 + 1):
        for outcomes in product((OK, CLIENT, SERVER), repeat=replicas):
            verdicts = feed(KeyTracker(replicas, max_errors), outcomes)
            assert verdicts[-1] is naive(outcomes, max_errors), outcomes
            decided = [verdict for verdict in verdicts if verdict is not QuorumOutcome.PENDING]
            assert len(set(decided)) == 1, "a verdict is final"
            assert (verdicts[-1] is QuorumOutcome.OK) == (outcomes.count(OK) >= replicas - max_errors)


@pytest.mark.parametrize(
    ("outcomes", "acks_needed", "verdict"),
    [
        pytest.param((OK, OK, SERVER), 2, QuorumOutcome.OK, id="the third answer is not awaited"),
        pytest.param((SERVER, OK, OK), 3, QuorumOutcome.OK, id="one failed replica fails nothing"),
        pytest.param((CLIENT, OK, OK), 3, QuorumOutcome.OK, id="one replica that refuses refuses nothing"),
        pytest.param((CLIENT, CLIENT, OK), 2, QuorumOutcome.FAILED_CLIENT, id="a quorum refuses"),
        pytest.param((SERVER, SERVER, OK), 2, QuorumOutcome.FAILED_SERVER, id="a quorum fails"),
        pytest.param((CLIENT, SERVER, CLIENT), 3, QuorumOutcome.FAILED_CLIENT, id="two refusals around a failure"),
        pytest.param((CLIENT, SERVER, SERVER), 3, QuorumOutcome.FAILED_SERVER, id="two failures after a rejection"),
        pytest.param(
            (CLIENT, SERVER, OK), 3, QuorumOutcome.FAILED_SERVER, id="neither family alone: worth another try"
        ),
        pytest.param((OK, CLIENT, SERVER), 3, QuorumOutcome.FAILED_SERVER, id="one success is no quorum"),
    ],
)
def test_three_replicas(outcomes: tuple[str, ...], acks_needed: int, verdict: QuorumOutcome) -> None:
    verdicts = feed(KeyTracker(3, 1), outcomes)
    assert verdicts.index(verdict) + 1 == acks_needed
    assert verdicts[: acks_needed - 1] == [QuorumOutcome.PENDING] * (acks_needed - 1)


@pytest.mark.parametrize("factor", [1, 2, 3, 4, 5])
@pytest.mark.parametrize("extended", [0, 1, 2], ids=lambda extended: f"extended by {extended}")
def test_with_every_factor_and_extended_set_a_success_needs_a_majority_of_the_factor_in_every_order(
    factor: int, extended: int
) -> None:
    size = factor + extended
    majority = factor // 2 + 1
    walked = [instance(f"i{number}") for number in range(size)]
    for healthy in range(factor + 1):
        found = quorum_set(walked, [number < healthy for number in range(size)], factor, False)
        assert isinstance(found, RingRejection) == (healthy < majority)
        if isinstance(found, RingRejection):
            continue
        assert found.min_success == min_success(factor) == majority
        for outcomes in product((OK, CLIENT, SERVER), repeat=healthy):
            verdict = feed(KeyTracker(healthy, found.max_errors), outcomes)[-1]
            assert (verdict is QuorumOutcome.OK) == (outcomes.count(OK) >= majority), outcomes
            assert verdict is not QuorumOutcome.PENDING
            rejected = outcomes.count(CLIENT) > found.max_errors
            assert rejected or verdict is not QuorumOutcome.FAILED_CLIENT, "refused only if that many replicas refuse"


def test_without_tolerance_the_first_error_decides() -> None:
    assert feed(KeyTracker(2, 0), (OK, SERVER)) == [QuorumOutcome.PENDING, QuorumOutcome.FAILED_SERVER]
    assert feed(KeyTracker(2, 0), (CLIENT,)) == [QuorumOutcome.FAILED_CLIENT]


@pytest.mark.parametrize(("replicas", "max_errors"), [(3, 3), (0, 0), (1, -1)])
def test_a_set_that_would_need_no_success_is_rejected(replicas: int, max_errors: int) -> None:
    with pytest.raises(ValueError, match="cannot tolerate"):
        KeyTracker(replicas, max_errors)
