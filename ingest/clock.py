"""The wall clock, for the edges of the server. The core takes the time as a parameter."""

import time

from phlareweb.common.time_units import NS_PER_MS


def unix_ms() -> int:
    return time.time_ns() // NS_PER_MS
