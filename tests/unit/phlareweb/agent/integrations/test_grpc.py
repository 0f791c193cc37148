from __future__ import annotations

import pytest

from phlareweb.agent.integrations.grpc import has_missed_deadline


@pytest.mark.parametrize(
    ("remaining", "elapsed", "is_cancelled", "is_missed"),
    [
        (0.0, 1.0, False, True),
        (0.01, 1.0, False, False),
        (0.01, 1.0, True, True),
        (0.04, 0.01, True, False),
        (5.0, 60.0, True, False),
    ],
)
def test_a_client_that_gives_up_just_before_the_servers_deadline_has_missed_its_own(
    remaining: float, elapsed: float, is_cancelled: bool, is_missed: bool
) -> None:
    assert has_missed_deadline(remaining, elapsed, is_cancelled) is is_missed
