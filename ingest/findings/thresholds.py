"""Thresholds for all findings. ``docs/reference/attention.md`` explains them."""

from __future__ import annotations

from typing import Final

#: Number of earlier weeks in the load baseline, and how many of them must have data for an hour of the week.
WEEKS: Final = 4
MIN_WEEKS: Final = 3
#: Window length in hours -> how many times the usual week-to-week deviation an increase must exceed.
CLEAR_HOURS: Final = {12: 4.0, 24: 3.0}
#: Minimum load increase, as a fraction of the usual load and in cores.
MORE_THAN_USUAL: Final = 0.2
MIN_CORES: Final = 0.05

#: The longest and the shortest period in which memory growth is looked for.
GROWTH_HOURS: Final = 27
GROWTH_MINUTES: Final = 40
#: Minimum memory growth as a multiple of its standard error.
TIMES_ERROR: Final = 6.0
#: Minimum memory growth over at least ``SLOW_GROWTH_HOURS``, as a fraction and in bytes.
SLOW_GROWTH_HOURS: Final = 10
MIN_GROWTH: Final = 0.08
MIN_GROWN_BYTES: Final = 8 << 20
#: Minimum memory growth over a shorter period, and over a shorter period that began soon after the process started.
MIN_FAST_GROWTH: Final = 0.15
MIN_FAST_GROWTH_BYTES: Final = 64 << 20
WARM_UP_BYTES: Final = 256 << 20

#: The period in which event-loop stalls are counted, their minimum number, and their minimum fraction of the time.
STALL_MINUTES: Final = 60
MIN_STALLS: Final = 5
MIN_STALLED: Final = 0.001

#: Ages at which a release is first and last compared with its predecessor. In between, it is compared again whenever
#: its number of profiles has doubled.
RELEASE_MINUTES: Final = 10
LAST_RELEASE_MINUTES: Final = 180
#: Minimum growth of a function's share, in percentage points.
MIN_POINTS: Final = 2.0

#: For how many consecutive hours a service must have sent profiles, and for how many hours its silence is reported.
SENT_HOURS: Final = 12
STOPPED_HOURS: Final = 36
#: Minimum fraction of a sender's profiles that are rejected, and how long the finding stays after the last rejection.
REJECTED_SHARE: Final = 0.01
REJECTED_MINUTES: Final = 60
#: A problem counts as fixed if profiles arrive this long after the last rejection or stall.
RECOVERED_MINUTES: Final = 10

#: A dismissed finding reappears when its severity grows by this factor.
CLEARLY_WORSE: Final = 1.5
