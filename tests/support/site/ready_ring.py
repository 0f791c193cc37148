"""A fake ring view for endpoints that wait until the ring is loaded."""

from __future__ import annotations


class ReadyRing:
    """A ring that has already been loaded."""

    def wait_until_ready(self, timeout_seconds: float) -> None:
        assert timeout_seconds > 0
