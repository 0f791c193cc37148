"""Which of a service's releases is the current one, shortly after they have changed."""

import pytest

from ingest.insights.releases.current import CurrentRelease, Rollback, current_in

STEP_MS = 5_000


def uploads(first_second: int, end_second: int, interval: int) -> list[int]:
    return [1000 * second + STEP_MS for second in range(first_second, end_second, interval)]


@pytest.mark.parametrize("interval", [10, 15])
@pytest.mark.parametrize("seconds", [45, 90, 240])
@pytest.mark.parametrize("since_return", [30, 150, 1000])
def test_a_quick_rollback_is_shown_from_its_second_upload_on(interval: int, seconds: int, since_return: int) -> None:
    old = uploads(0, seconds, interval) + uploads(2 * seconds, 2 * seconds + since_return, interval)
    current = current_in({"v1": old, "v2": uploads(seconds, 2 * seconds, interval)}, STEP_MS)
    assert current.value == "v1"
    assert current.rollback == Rollback("v2", 2000 * seconds)


@pytest.mark.parametrize("lag_seconds", [0, 10, 20, 60])
def test_a_release_whose_uploads_are_late_beside_the_old_one_is_still_current(lag_seconds: int) -> None:
    seen = {"v1": uploads(0, 900, 10), "v2": uploads(600, 900 - lag_seconds, 10)}
    assert current_in(seen, STEP_MS) == CurrentRelease("v2")
