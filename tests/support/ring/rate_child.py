"""One of several distributors that consume a tenant's whole rate limit during an interval.

``python -m tests.support.ring.rate_child <socket> <rate> <burst> <push bytes>`` prints ``ready`` and reads the start
and end as times of the machine-wide monotonic clock. It then prints the bytes accepted, the pushes attempted and the
requests made.
"""

from __future__ import annotations

import sys
import time
from dataclasses import replace

import redis

from ingest.adapters.write_path.redis_limits import RedisLimits
from ingest.distributor.rates import Lease, RateLimiter
from ingest.profiles.limits import DEFAULT_LIMITS


class CountingLimits(RedisLimits):
    """Counts its requests."""

    calls = 0

    def lend(self, *arguments: object) -> Lease | None:
        self.calls += 1
        return super().lend(*arguments)  # type: ignore[arg-type]


def main() -> None:
    """Consume the rate limit until the end time."""
    rate, burst, size = map(int, sys.argv[2:5])
    limits = replace(DEFAULT_LIMITS, ingestion_rate_bytes_per_second=rate, ingestion_burst_bytes=burst)
    shared = CountingLimits(redis.Redis(unix_socket_path=sys.argv[1]))
    limiter = RateLimiter(shared, time.monotonic)
    print("ready", flush=True)
    begin, end = map(float, sys.stdin.readline().split())
    taken = tried = 0
    time.sleep(max(0.0, begin - time.monotonic()))
    while time.monotonic() < end:
        tried += 1
        if limiter.admit("team-a", size, limits) is None:
            taken += size
        else:
            time.sleep(0.002)  # like a client that retries
    print(taken, tried, shared.calls)


if __name__ == "__main__":
    main()
