"""Per-tenant rate limiting with one token bucket shared by all distributors.

A push costs the bytes of its labels and decompressed profiles. The bucket is in a shared store
(:class:`TokenBucketStore`). A distributor leases the bytes that a push needs, plus the bytes that the rate allows in a
tenth of a second. It serves the following pushes from that lease, so most pushes need no round trip.

Guarantees, with N distributors and a rate and burst in bytes:

* In any t seconds at most ``burst + rate * (t + N * LEASE_SECONDS)`` bytes are accepted; the excess is unspent leases.
* A push is rejected only if the shared bucket lacks its bytes, or did very recently. Other distributors' leases account
  for at most ``N * LEASE_SECONDS`` of the rate.
* No push is rejected while the store is unavailable. The push queues are in the same Redis, so there is nothing to
  protect then.

Bytes are not refunded if a push is rejected later, because they have been read.

The bucket is shared because a fixed share per distributor would throttle tenants that use a single connection. A
request is accepted or rejected as a whole, so retries are not charged twice.

The default burst is much larger than Pyroscope's 2 MiB, because 2 MiB is less than Pyroscope's own profile size limit.
"""

import math
import threading
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.units import format_bytes

#: Seconds of the rate that a distributor leases in advance.
LEASE_SECONDS = 0.1
#: After a rejection the store is not queried for this long, so that a tenant over its rate costs no more than others.
PAUSE_SECONDS = 0.02
#: Accounts per distributor. An evicted account loses its lease, which is harmless.
MAX_ACCOUNTS = 10_000
#: After a failure the store is not queried for this long.
UNAVAILABLE_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class Lease:
    """Result of a request to the token bucket."""

    granted_bytes: int  #: 0 if the bucket has too few bytes
    level_bytes: int  #: bytes left in the bucket


class TokenBucketStore(Protocol):
    """Stores each tenant's token bucket, which starts full and refills at the rate up to the burst."""

    def lend(
        self, tenant: str, need_bytes: int, want_bytes: int, rate_bytes_per_second: int, burst_bytes: int
    ) -> Lease | None:
        """Take at least ``need_bytes`` and at most ``want_bytes`` from the tenant's token bucket.

        Takes nothing if the bucket has fewer than ``need_bytes``. Returns None if the store is unavailable.
        """
        ...


@dataclass(frozen=True, slots=True)
class RateRejection:
    """Why a push is rejected, and when a retry would succeed."""

    rejection: Rejection
    retry_after_seconds: int | None  #: None: never


@dataclass(slots=True)
class _Account:
    """The bytes that this distributor has leased from one tenant's shared token bucket."""

    lock: threading.Lock = field(default_factory=threading.Lock)
    balance_bytes: int = 0  #: negative if a push was larger than it was charged
    #: Level of the shared bucket at the last rejection. Other distributors only take from it, so it holds at most this
    #: plus the refill since.
    level_bytes: int = 0
    level_at_seconds: float = -math.inf


class RateLimiter:
    """Enforces the rate limits of all tenants in one process. Thread-safe."""

    def __init__(self, lender: TokenBucketStore, clock_seconds: Callable[[], float]) -> None:
        self._store = lender
        self._clock_seconds = clock_seconds
        self._accounts: OrderedDict[str, _Account] = OrderedDict()
        self._lock = threading.Lock()
        self._unavailable_until_seconds = -math.inf

    def admit(self, tenant: str, size_bytes: int, limits: Limits) -> RateRejection | None:
        """Charge a push to the rate limit before processing it. Return why the push is rejected, or None if it is
        allowed.
        """
        rate, burst = limits.ingestion_rate_bytes_per_second, limits.ingestion_burst_bytes
        if not rate:
            return None
        if size_bytes > burst:
            return RateRejection(_larger_than_burst(size_bytes, limits), None)
        account = self._account(tenant)
        with account.lock:
            ahead_bytes = int(rate * LEASE_SECONDS)
            account.balance_bytes = min(account.balance_bytes, ahead_bytes)  # the rate may have been lowered
            if account.balance_bytes < size_bytes:
                missing_bytes = self._borrow(tenant, account, size_bytes, ahead_bytes, limits)
                if missing_bytes > 0:
                    return _used_up(size_bytes, math.ceil(missing_bytes / rate), limits)
            account.balance_bytes -= size_bytes
        return None

    def charge(self, tenant: str, more_bytes: int, limits: Limits) -> None:
        """Charge the tenant for the bytes by which a push exceeded its declared size.

        This extra charge never causes the push to be rejected.
        """
        if more_bytes > 0 and limits.ingestion_rate_bytes_per_second:
            account = self._account(tenant)
            with account.lock:
                account.balance_bytes -= more_bytes

    def _borrow(self, tenant: str, account: _Account, size_bytes: int, ahead_bytes: int, limits: Limits) -> float:
        """Lease more bytes from the shared token bucket, when this distributor's remaining lease is too small for a
        push.

        Returns the number of bytes that the shared bucket could not supply.
        """
        now_seconds = self._clock_seconds()
        rate, burst = limits.ingestion_rate_bytes_per_second, limits.ingestion_burst_bytes
        # More than the burst can never be leased at once, so the rest of a debt is deferred.
        need_bytes = min(size_bytes - account.balance_bytes, burst)
        since_seconds = now_seconds - account.level_at_seconds
        held_at_most = account.level_bytes + rate * since_seconds
        if held_at_most < need_bytes:
            return need_bytes - held_at_most
        if account.level_bytes < need_bytes and since_seconds < PAUSE_SECONDS:
            return rate * (PAUSE_SECONDS - since_seconds)
        lease = None
        if now_seconds >= self._unavailable_until_seconds:
            lease = self._store.lend(tenant, need_bytes, need_bytes + ahead_bytes, rate, burst)
            if lease is None:
                self._unavailable_until_seconds = now_seconds + UNAVAILABLE_SECONDS
        if lease is None:
            account.balance_bytes = size_bytes
            return 0
        if not lease.granted_bytes:
            account.level_bytes, account.level_at_seconds = lease.level_bytes, now_seconds
            return need_bytes - lease.level_bytes
        account.balance_bytes += lease.granted_bytes
        return 0

    def _account(self, tenant: str) -> _Account:
        with self._lock:
            account = self._accounts.get(tenant)
            if account is None:
                account = self._accounts[tenant] = _Account()
                if len(self._accounts) > MAX_ACCOUNTS:
                    self._accounts.popitem(last=False)
            else:
                self._accounts.move_to_end(tenant)
            return account


def _larger_than_burst(size_bytes: int, limits: Limits) -> Rejection:
    message = (
        f"The request has {size_bytes} bytes of labels and uncompressed profiles. That is more than the "
        f"burst limit of {format_bytes(limits.ingestion_burst_bytes)} (ingestion_burst_bytes), so the "
        "request can never be accepted. Send fewer profiles per request, or raise the burst limit."
    )
    return Rejection(Reason.BODY_SIZE_LIMIT_EXCEEDED, message)


def _used_up(size_bytes: int, retry_after_seconds: int, limits: Limits) -> RateRejection:
    message = (
        "Rate limit exceeded: clients send more than "
        f"{format_bytes(limits.ingestion_rate_bytes_per_second)} per second with bursts of "
        f"{format_bytes(limits.ingestion_burst_bytes)} (ingestion_rate_bytes_per_second, "
        f"ingestion_burst_bytes). This request has {size_bytes} bytes of labels and uncompressed profiles. "
        f"Nothing was stored; try again in {retry_after_seconds} s."
    )
    return RateRejection(Rejection(Reason.RATE_LIMITED, message), retry_after_seconds)
