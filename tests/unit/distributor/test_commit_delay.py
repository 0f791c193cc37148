"""The commit delay: when it applies, and how long it lasts."""

import pytest

from ingest.distributor.commit_delay import FULL_BATCH_PUSHES, MAX_DELAY_SECONDS, MIN_CONCURRENT_PUSHES, CommitDelay


def delay_after(concurrent_pushes: int, batch_seconds: float = 0.01) -> CommitDelay:
    """Return the delay after a batch that started at time 0."""
    delay = CommitDelay()
    delay.observe_concurrency(concurrent_pushes)
    delay.observe_duration(batch_seconds)
    delay.start_batch(0.0)
    return delay


@pytest.mark.parametrize(
    ("concurrent", "wanted"),
    [(1, 1), (MIN_CONCURRENT_PUSHES - 1, 1), (MIN_CONCURRENT_PUSHES,) * 2, (6, 6), (12, FULL_BATCH_PUSHES), (48, 24)],
)
def test_a_batch_waits_for_as_many_pushes_as_were_in_progress(concurrent: int, wanted: int) -> None:
    delay = delay_after(concurrent)
    assert min(queued for queued in range(1, 101) if not delay.remaining_seconds(queued, 0.0)) == wanted


@pytest.mark.parametrize(("batch_seconds", "until_seconds"), [(0.002, 0.004), (10.0, MAX_DELAY_SECONDS)])
def test_the_delay_follows_the_duration_of_a_batch_up_to_a_limit(batch_seconds: float, until_seconds: float) -> None:
    delay = delay_after(6, batch_seconds)
    assert delay.remaining_seconds(1, 0.001) == pytest.approx(until_seconds - 0.001)
    assert delay.remaining_seconds(1, until_seconds + 0.001) == 0


def test_the_delay_ends_with_the_load() -> None:
    delay = delay_after(6)
    delay.observe_concurrency(1)
    delay.start_batch(0.02)
    assert delay.remaining_seconds(1, 0.02) == 0
