"""Waiting for a condition. A timeout only detects a hang, so all tests share one that no slow machine reaches."""

import os
import time
from collections.abc import Callable

#: ``HANG_SECONDS=20 pytest ...`` shows a failure sooner.
HANG_SECONDS = float(os.environ.get("HANG_SECONDS", "300"))


def wait_for(condition: Callable[[], object], what: str, timeout_seconds: float = HANG_SECONDS) -> None:
    """Wait until ``condition`` is true. On timeout, fail the test with the description ``what``.

    A slow or long-awaited condition is polled less often, because polling takes CPU time from the awaited work.
    """
    first = began = time.monotonic()
    while not condition():
        ended = time.monotonic()
        if ended - first > timeout_seconds:
            raise AssertionError(f"not within {timeout_seconds:g} s: {what}")
        least_pause = min(0.01 + (ended - first) / 10, 0.1)
        time.sleep(min(max(least_pause, 10 * (ended - began)), 1.0))
        began = time.monotonic()
