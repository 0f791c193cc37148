"""Rate-limits password guesses and audit log entries from unauthenticated clients. Not thread-safe.

Both classes track a bounded number of client addresses (sources), and evict the least recently seen source. Times are
seconds on any monotonic clock.
"""

import ipaddress

from cachetools import LRUCache

#: Maximum number of tracked sources, at about 200 bytes each.
MAX_SOURCES = 4096


def source_of(address: str) -> str:
    """Return the rate-limiting key of a client: its IPv4 address, or the /64 prefix of its IPv6 address.

    The prefix is used because a single host may own a whole /64 network.
    """
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return address[:64]
    if isinstance(parsed, ipaddress.IPv4Address):
        return str(parsed)
    if parsed.ipv4_mapped is not None:
        return str(parsed.ipv4_mapped)
    return str(ipaddress.IPv6Network((int(parsed) >> 64 << 64, 64)))


class AttemptLimiter:
    """Limits failed attempts per source. An attempt counts as soon as it starts, so concurrent attempts are limited
    too.
    """

    def __init__(self, allowed: int, period_seconds: float, max_sources: int = MAX_SOURCES) -> None:
        """Create the limiter.

        ``allowed`` is the number of failed or pending attempts that a client may make within ``period_seconds`` of its
        first attempt.
        """
        self._allowed = allowed
        self._period_seconds = period_seconds
        self._counts: LRUCache[str, tuple[float, int]] = LRUCache(max_sources)

    def begin(self, source: str, now_seconds: float) -> float:
        """Count an attempt and return 0. If the source is over its limit, count nothing and return the
        seconds to wait.
        """
        began, count = self._counts.get(source, (now_seconds, 0))
        if now_seconds - began >= self._period_seconds:
            began, count = now_seconds, 0
        if count >= self._allowed:
            return began + self._period_seconds - now_seconds
        self._counts[source] = (began, count + 1)
        return 0.0

    def record_success(self, source: str) -> None:
        """Remove a successful attempt from the client's count.

        Earlier failures still count. If a success cleared them, a client that knows one password could reset its count
        and get unlimited guesses at other passwords.
        """
        began, count = self._counts.get(source, (0.0, 0))
        if count > 1:
            self._counts[source] = (began, count - 1)
        else:
            self._counts.pop(source, None)


class LogThrottle:
    """Throttles log entries.

    In each period, it allows one entry per client address, and a limited number of entries in total.
    """

    def __init__(self, period_seconds: float, most: int, max_sources: int = MAX_SOURCES) -> None:
        """Create the throttle. ``most`` is the maximum number of entries per ``period_seconds`` across all clients."""
        self._period_seconds = period_seconds
        self._most = most
        self._last: LRUCache[str, tuple[float, int]] = LRUCache(max_sources)
        self._began = float("-inf")
        self._lines = 0

    def admit(self, source: str, now_seconds: float) -> int | None:
        """Decide whether a client's log entry may be written.

        Returns None if the entry must be suppressed. If it may be written, returns the number of entries that were
        suppressed since the last entry logged for this client.
        """
        logged_at, suppressed = self._last.get(source, (float("-inf"), 0))
        if now_seconds - self._began >= self._period_seconds:
            self._began, self._lines = now_seconds, 0
        is_due = now_seconds - logged_at >= self._period_seconds and self._lines < self._most
        self._last[source] = (now_seconds, 0) if is_due else (logged_at, suppressed + 1)
        if not is_due:
            return None
        self._lines += 1
        return suppressed
