"""A tenant's rate limit across distributors: usage exceeds burst and rate by at most the tokens borrowed in advance.
A rejected client gets a retry delay.
"""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.distributor.rates import LEASE_SECONDS, MAX_ACCOUNTS, PAUSE_SECONDS, UNAVAILABLE_SECONDS, RateLimiter
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Reason
from tests.support.writing.buckets import Clock, MemoryTokenBucketStore

RATE, BURST = 1000, 5000
LIMITS = replace(DEFAULT_LIMITS, ingestion_rate_bytes_per_second=RATE, ingestion_burst_bytes=BURST)


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def lender(clock: Clock) -> MemoryTokenBucketStore:
    return MemoryTokenBucketStore(clock)


@pytest.fixture
def limiter(lender: MemoryTokenBucketStore, clock: Clock) -> RateLimiter:
    return RateLimiter(lender, clock)


def taken(limiter: RateLimiter, size: int, limits: Limits = LIMITS, pushes: int = 1000) -> int:
    """Return how many consecutive pushes of a given size are accepted before the first rejection."""
    for number in range(pushes):
        if limiter.admit("team-a", size, limits) is not None:
            return number
    return pushes


def test_limiter_allows_one_burst_then_refills_at_the_rate(limiter: RateLimiter, clock: Clock) -> None:
    assert taken(limiter, 100) == 50
    clock.seconds += 1
    assert taken(limiter, 100) == 10
    clock.seconds += 60
    assert taken(limiter, 100) == 50  # the bucket holds at most one burst


def test_rejection_says_when_the_same_push_would_pass(limiter: RateLimiter, clock: Clock) -> None:
    taken(limiter, 1000)
    rejection = limiter.admit("team-a", 2500, LIMITS)
    assert rejection is not None
    assert rejection.rejection.reason is Reason.RATE_LIMITED
    assert rejection.retry_after_seconds == 3
    for words in ("1000 per second", "bursts of 5000", "2500 bytes", "try again in 3 s"):
        assert words in rejection.rejection.message
    clock.seconds += 2.4
    assert limiter.admit("team-a", 2500, LIMITS) is not None
    clock.seconds += 0.6
    assert limiter.admit("team-a", 2500, LIMITS) is None


def test_push_larger_than_the_burst_is_rejected_permanently(limiter: RateLimiter) -> None:
    rejection = limiter.admit("team-a", BURST + 1, LIMITS)
    assert rejection is not None
    assert rejection.retry_after_seconds is None
    assert rejection.rejection.reason is Reason.BODY_SIZE_LIMIT_EXCEEDED
    assert "can never be accepted" in rejection.rejection.message
    assert limiter.admit("team-a", BURST, LIMITS) is None


def test_tenants_have_buckets_of_their_own(limiter: RateLimiter) -> None:
    taken(limiter, 100)
    assert limiter.admit("team-b", BURST, LIMITS) is None


def test_rate_of_zero_is_unlimited_and_skips_the_shared_bucket(
    limiter: RateLimiter, lender: MemoryTokenBucketStore
) -> None:
    assert taken(limiter, 10**9, replace(LIMITS, ingestion_rate_bytes_per_second=0), pushes=10) == 10
    assert lender.calls == 0


def test_most_pushes_skip_the_shared_bucket(limiter: RateLimiter, lender: MemoryTokenBucketStore) -> None:
    limits = replace(LIMITS, ingestion_rate_bytes_per_second=1 << 20, ingestion_burst_bytes=8 << 20)
    assert taken(limiter, 1000, limits, pushes=1000) == 1000
    assert lender.calls <= 10


def test_rejected_tenant_causes_no_lookup_until_its_push_could_pass(
    limiter: RateLimiter, lender: MemoryTokenBucketStore, clock: Clock
) -> None:
    taken(limiter, 1000)
    calls = lender.calls
    for _ in range(100):
        assert limiter.admit("team-a", 1000, LIMITS) is not None
    clock.seconds += 0.9
    assert limiter.admit("team-a", 1000, LIMITS) is not None
    assert lender.calls == calls


def test_lowered_rate_applies_at_once_to_borrowed_tokens(limiter: RateLimiter, lender: MemoryTokenBucketStore) -> None:
    high = replace(LIMITS, ingestion_rate_bytes_per_second=100_000, ingestion_burst_bytes=1_000_000)
    limiter.admit("team-a", 1, high)  # borrows a tenth of a second: 10 000 bytes
    lender.levels["team-a"] = (0, lender.clock.seconds)
    assert taken(limiter, 10) <= RATE * LEASE_SECONDS / 10


def test_underestimated_push_is_charged_to_the_next_push(limiter: RateLimiter, clock: Clock) -> None:
    assert limiter.admit("team-a", 100, LIMITS) is None
    limiter.charge("team-a", 4000, LIMITS)
    assert taken(limiter, 100) == 9
    limiter.charge("team-a", 10 * BURST, LIMITS)  # debt beyond the burst is deferred, so no client waits forever
    clock.seconds += 5
    assert limiter.admit("team-a", 100, LIMITS) is None
    assert limiter.admit("team-a", 100, LIMITS) is not None


def test_unavailable_bucket_store_fails_open_and_is_retried_once_per_second(
    limiter: RateLimiter, lender: MemoryTokenBucketStore, clock: Clock
) -> None:
    lender.is_down = True
    assert taken(limiter, BURST, pushes=100) == 100
    assert lender.calls == 1
    clock.seconds += UNAVAILABLE_SECONDS
    assert taken(limiter, BURST, pushes=100) == 100
    assert lender.calls == 2
    lender.is_down = False
    clock.seconds += UNAVAILABLE_SECONDS
    assert taken(limiter, BURST) == 1


def test_accounts_are_bounded(limiter: RateLimiter) -> None:
    for number in range(MAX_ACCOUNTS + 100):
        limiter.admit(f"tenant-{number}", 1, LIMITS)
    assert len(limiter._accounts) == MAX_ACCOUNTS


@given(
    st.lists(
        st.tuples(st.integers(0, 3), st.integers(1, BURST), st.integers(0, 400)),  # distributor, bytes, wait in ms
        min_size=1,
        max_size=120,
    )
)
def test_rate_bounds_hold_for_any_sequence_of_pushes(pushes: list[tuple[int, int, int]]) -> None:
    clock = Clock()
    lender = MemoryTokenBucketStore(clock)
    limiters = [RateLimiter(lender, clock) for _ in range(4)]
    # The model bucket has no leases. A push that fits it must be accepted, except for tokens leased to distributors.
    level, total, started = float(BURST), 0, clock.seconds
    held_at_most = len(limiters) * RATE * LEASE_SECONDS
    for number, size, wait_ms in pushes:
        clock.seconds += wait_ms / 1000
        level = min(BURST, level + RATE * wait_ms / 1000)
        if limiters[number].admit("team-a", size, LIMITS) is None:
            total += size
            level -= size
        else:
            assert level < size + held_at_most + RATE * PAUSE_SECONDS
        assert total <= BURST + RATE * (clock.seconds - started) + held_at_most
