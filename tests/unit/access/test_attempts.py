"""Failed logins and audit log lines are rate-limited per source and overall, in bounded memory."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.access.attempts import AttemptLimiter, LogThrottle, source_of


def test_source_is_locked_out_after_max_failures_until_the_window_ends() -> None:
    attempts = AttemptLimiter(allowed=3, period_seconds=60)
    assert [attempts.begin("a", now) for now in (0, 10, 20)] == [0, 0, 0]
    assert attempts.begin("a", 30) == 30
    assert attempts.begin("b", 30) == 0
    assert attempts.begin("a", 60) == 0
    assert attempts.begin("a", 61) == 0


def test_attempts_during_a_lockout_do_not_extend_the_lockout() -> None:
    attempts = AttemptLimiter(allowed=1, period_seconds=60)
    attempts.begin("a", 0)
    assert [attempts.begin("a", now) for now in (1, 30, 59)] == [59, 30, 1]
    assert attempts.begin("a", 60) == 0


def test_correct_password_refunds_only_its_own_attempt() -> None:
    attempts = AttemptLimiter(allowed=2, period_seconds=60)
    for now in range(20):
        assert attempts.begin("a", now) == 0
        attempts.record_success("a")
    attempts.begin("a", 20)  # wrong
    assert attempts.begin("a", 21) == 0
    attempts.record_success("a")
    assert attempts.begin("a", 22) == 0  # wrong
    assert attempts.begin("a", 23) > 0


def test_concurrent_attempts_count_towards_the_limit() -> None:
    attempts = AttemptLimiter(allowed=2, period_seconds=60)
    assert [attempts.begin("a", 0) > 0 for _ in range(4)] == [False, False, True, True]


def test_number_of_tracked_sources_is_bounded_and_the_oldest_is_evicted() -> None:
    attempts = AttemptLimiter(allowed=1, period_seconds=60, max_sources=2)
    attempts.begin("a", 0)
    attempts.begin("b", 1)
    attempts.begin("c", 2)
    assert attempts.begin("c", 3) > 0
    assert attempts.begin("b", 3) > 0
    assert attempts.begin("a", 3) == 0


@given(st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 30)), max_size=60), st.integers(1, 4))
def test_at_most_twice_the_allowed_attempts_pass_in_any_period(steps: list[tuple[str, int]], allowed: int) -> None:
    attempts = AttemptLimiter(allowed, period_seconds=20)
    now, begun = 0, []
    for source, pause in steps:
        now += pause
        if attempts.begin(source, now) == 0:
            begun.append((source, now))
    for source in "abc":
        times = [at for who, at in begun if who == source]
        for index in range(len(times) - 2 * allowed):
            assert times[index + 2 * allowed] - times[index] >= 20


def test_log_is_throttled_per_source_and_reports_the_number_of_suppressed_lines() -> None:
    sparing = LogThrottle(period_seconds=60, most=10)
    assert [sparing.admit("a", now) for now in (0, 1, 2)] == [0, None, None]
    assert sparing.admit("b", 3) == 0
    assert sparing.admit("a", 60) == 2


def test_many_sources_together_get_a_bounded_number_of_lines() -> None:
    sparing = LogThrottle(period_seconds=60, most=10, max_sources=50)
    lines = [sparing.admit(f"source {number}", number / 100) for number in range(1000)]
    assert lines.count(None) == 990
    assert sparing.admit("another", 61) == 0


@pytest.mark.parametrize(
    ("address", "source"),
    [
        ("192.0.2.7", "192.0.2.7"),
        ("::ffff:192.0.2.7", "192.0.2.7"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("2001:db8:1:2:ffff::", "2001:db8:1:2::/64"),
        ("", ""),
        ("not an address" * 10, ("not an address" * 10)[:64]),
    ],
)
def test_source_is_the_ipv4_address_or_the_ipv6_64_bit_prefix(address: str, source: str) -> None:
    assert source_of(address) == source
