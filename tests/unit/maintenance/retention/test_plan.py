"""Retention planning: due actions, allowed state transitions, and a naive model."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.maintenance.retention.plan import (
    ALLOWED,
    UPLOAD_NS,
    BlockState,
    CatalogueBlock,
    RetentionAction,
    RetentionStep,
    StateDelays,
    cutoff_ns,
    plan_retention,
    step,
)
from ingest.profiles.retention_rules import Periods

DAY_NS = 86_400 * 10**9
NOW_NS = 20_000 * DAY_NS
PERIOD_NS, DELAY_NS = 30 * DAY_NS, DAY_NS // 2
GRACE_NS, HELD_NS = DAY_NS // 100, DAY_NS // 20


def block(state: BlockState, age_ns: int, waited_ns: int = 0, ulid: str = "a") -> CatalogueBlock:
    """Return a block whose newest profile has this age, and whose first one is older than any period."""
    return CatalogueBlock(ulid, "ours", "ours", 0, NOW_NS - age_ns, 10, state, NOW_NS - waited_ns)


def due(one: CatalogueBlock, period_ns: int = PERIOD_NS, delay_ns: int = DELAY_NS) -> RetentionAction | None:
    steps = plan_retention([one], Periods(period_ns), NOW_NS, StateDelays(delay_ns, GRACE_NS, HELD_NS))
    return steps[0].action if steps else None


@pytest.mark.parametrize(
    ("one", "action"),
    [
        pytest.param(block(BlockState.KEPT, PERIOD_NS), None, id="as old as the period is kept"),
        pytest.param(block(BlockState.KEPT, PERIOD_NS + 1), RetentionAction.MARK, id="older is marked"),
        pytest.param(block(BlockState.KEPT, -DAY_NS), None, id="from the future is kept"),
        pytest.param(
            block(BlockState.MARKED, PERIOD_NS, DELAY_NS), RetentionAction.UNMARK, id="a longer period takes back"
        ),
        pytest.param(block(BlockState.MARKED, PERIOD_NS + 1, DELAY_NS - 1), None, id="a mark waits for the delay"),
        pytest.param(
            block(BlockState.MARKED, PERIOD_NS + 1, DELAY_NS), RetentionAction.DELETE, id="after the delay it goes"
        ),
        pytest.param(block(BlockState.MARKED, PERIOD_NS + 1, -DAY_NS), None, id="a clock that went back waits longer"),
        pytest.param(
            block(BlockState.DELETING, 0), RetentionAction.DELETE, id="what has begun is finished, however young"
        ),
        pytest.param(block(BlockState.GONE, 0, DELAY_NS - 1), None, id="the row of what is gone stays for the delay"),
        pytest.param(block(BlockState.GONE, 0, DELAY_NS), RetentionAction.FORGET, id="and then goes"),
        pytest.param(block(BlockState.SUPERSEDED, 0, GRACE_NS - 1), None, id="queries finish on what was replaced"),
        pytest.param(
            block(BlockState.SUPERSEDED, 0, GRACE_NS), RetentionAction.DELETE, id="which then goes, however young"
        ),
        pytest.param(block(BlockState.SUPERSEDED, PERIOD_NS + 1, 0), None, id="and no sooner for being old"),
        pytest.param(block(BlockState.PENDING, PERIOD_NS + 1, UPLOAD_NS - 1), None, id="an upload may take hours"),
        pytest.param(
            block(BlockState.PENDING, 0, UPLOAD_NS), RetentionAction.DELETE, id="one that never ended is deleted"
        ),
    ],
)
def test_due_retention_actions(one: CatalogueBlock, action: RetentionAction | None) -> None:
    assert due(one) is action


@pytest.mark.parametrize("age_ns", [0, PERIOD_NS, 1000 * DAY_NS, NOW_NS])
def test_zero_period_retains_everything_and_clears_deletion_marks(age_ns: int) -> None:
    assert due(block(BlockState.KEPT, age_ns), 0) is None
    assert due(block(BlockState.MARKED, age_ns, 100 * DELAY_NS), 0) is RetentionAction.UNMARK
    assert cutoff_ns(0, NOW_NS) is None


def test_catalogue_row_of_a_deleted_block_outlasts_the_ingesters_local_copy() -> None:
    one = block(BlockState.GONE, 0, HELD_NS - 1)
    assert plan_retention([one], Periods(0), NOW_NS, StateDelays(1, 1, HELD_NS)) == []
    assert due(replace(one, since_ns=NOW_NS - HELD_NS), delay_ns=1) is RetentionAction.FORGET


def test_only_the_newest_profile_counts() -> None:
    young = block(BlockState.KEPT, DAY_NS)
    assert due(replace(young, min_time_ns=0)) is due(replace(young, min_time_ns=young.max_time_ns)) is None


@pytest.mark.parametrize("state", BlockState)
@pytest.mark.parametrize("action", RetentionAction)
def test_only_listed_state_transitions_are_allowed(state: BlockState, action: RetentionAction) -> None:
    if (state, action) in ALLOWED:
        assert step(state, action) == ALLOWED[(state, action)]
    else:
        with pytest.raises(ValueError, match=f"{action.value} is not allowed for a block that is {state.value}"):
            step(state, action)


_TIMES = st.integers(-3, 12)
_BLOCKS = st.lists(
    st.builds(
        lambda state, newest, since: CatalogueBlock("", "ours", "ours", -100, newest, 1, state, since),
        st.sampled_from(BlockState),
        _TIMES,
        _TIMES,
    ),
    max_size=8,
)


GRACE = 2


def naive(one: CatalogueBlock, period: int, now: int, delay: int) -> RetentionAction | None:
    """Return the expected action for a block, according to the documentation."""
    too_old = period != 0 and now - one.max_time_ns > period
    waited = now >= one.since_ns + delay
    if one.state is BlockState.KEPT and too_old:
        return RetentionAction.MARK
    if one.state is BlockState.MARKED and not too_old:
        return RetentionAction.UNMARK
    if one.state is BlockState.MARKED and waited:
        return RetentionAction.DELETE
    if one.state is BlockState.DELETING:
        return RetentionAction.DELETE
    if one.state is BlockState.GONE and waited:
        return RetentionAction.FORGET
    if one.state is BlockState.SUPERSEDED and now >= one.since_ns + GRACE:
        return RetentionAction.DELETE
    return None


@given(_BLOCKS, st.integers(0, 8), st.integers(0, 10), st.integers(0, 5))
def test_the_plan_is_that_of_a_naive_model(blocks: list[CatalogueBlock], period: int, now: int, delay: int) -> None:
    blocks = [replace(one, ulid=str(number)) for number, one in enumerate(blocks)]
    expected = [RetentionStep(action, one) for one in blocks if (action := naive(one, period, now, delay)) is not None]
    assert plan_retention(blocks, Periods(period), now, StateDelays(delay, GRACE, 0)) == expected
    assert all((one.block.state, one.action) in ALLOWED for one in expected)


@given(st.lists(st.tuples(st.integers(0, 6), st.integers(0, 6)), max_size=30), _TIMES, st.integers(1, 4))
def test_block_is_deleted_only_if_it_was_expired_for_the_whole_delay(
    rounds: list[tuple[int, int]], newest: int, delay: int
) -> None:
    """Each round is (elapsed time, retention period from then on)."""
    one = CatalogueBlock("a", "ours", "ours", -100, newest, 1)
    now, too_old_since = 0, None
    for passed, period in rounds:
        now += passed
        if not (period and now - newest > period):
            too_old_since = None
        elif too_old_since is None:
            too_old_since = now
        for planned in plan_retention([one], Periods(period), now, StateDelays(delay, GRACE, 0)):
            if planned.action is RetentionAction.DELETE:
                assert too_old_since is not None
                assert now - too_old_since >= delay
                return
            to = step(one.state, planned.action)
            assert to is not None
            one = replace(one, state=to, since_ns=now)
