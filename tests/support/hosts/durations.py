"""Scenario durations: seconds in the test suite, and minutes with production settings under ``make chaos-hosts``."""

from __future__ import annotations

import os

#: The long version keeps the ring's defaults. In both versions a partition outlasts the heartbeat timeout. The short
#: version's timeout still allows for a host that waits for CPU on a busy machine.
IS_LONG = os.environ.get("PHLARE_CHAOS_HOSTS") == "long"
CUT_SECONDS = 90.0 if IS_LONG else 14.0
DELAY_SECONDS = 60.0 if IS_LONG else 6.0
#: How long a push waits for its quorum. All hosts of a test share one disk and two cores: on a busy machine a flush may
#: take seconds on every host at once, so more replicas would not help.
PUSH_DEADLINE_SECONDS = 5 if IS_LONG else 15
#: A partition long enough that pushes which need the isolated host are rejected.
REJECTING_CUT_SECONDS = max(CUT_SECONDS, PUSH_DEADLINE_SECONDS + 3.0)
SETTINGS = {
    "PHLARE_RING_HEARTBEAT_PERIOD_SECONDS": "5s" if IS_LONG else "1s",
    "PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS": "1m" if IS_LONG else "10s",
    "PHLARE_UPLOAD_INTERVAL_SECONDS": "2s",
    "PHLARE_HEAD_MAX_AGE_SECONDS": "20s",
    "PHLARE_TICK_SECONDS": "2s",
    "PHLARE_MIN_FREE_DISK_BYTES": "64MiB",
    "PHLARE_PUSH_DEADLINE_SECONDS": f"{PUSH_DEADLINE_SECONDS}s",
}
