"""The messages about generated histories agree with what the clients saw. ``make histories`` plays more."""

import pytest

from tests.support.cases import all_for_release_but
from tests.support.histories.generator import FAULTS, generate
from tests.support.histories.invariants import Judge
from tests.support.histories.player import play

#: A caller's failures notify before the outage of its callee, and a slow route before the loop that it blocks.
RARE_ORDERS = (3038, 3054)


@pytest.mark.slow
@pytest.mark.parametrize("seed", all_for_release_but([*range(2 * len(FAULTS)), *RARE_ORDERS], *RARE_ORDERS))
def test_messages_are_true(seed: int) -> None:
    history = generate(seed)
    ledger, messages = play(history)
    assert messages
    assert Judge(history, ledger, messages).violations() == []
