"""The definitions of a stuck call, of a service that is down, and of saturated workers."""

from typing import Final

#: No younger call is stuck. Long polls commonly time out after up to 60 s, and may never have done so before.
MIN_STUCK_SECONDS: Final = 65
#: A call is stuck at this many times its handler's longest usual duration.
STUCK_FACTOR: Final = 3
#: With fewer finished calls, the next call is likely to be the longest so far, so the factor is larger.
MIN_HISTORY_CALLS: Final = 10
SHORT_HISTORY_FACTOR: Final = 10
#: The limit for a request whose route has finished no call. A task without history is never stuck.
NO_HISTORY_SECONDS: Final = 900
#: A duration is usual up to this quantile, or if calls reached it in two periods. One past incident does neither.
USUAL_QUANTILE: Final = 0.99
#: The history covers the previous run of a weekly job. Its periods are days, and are shorter in the last two hours.
HISTORY_DAYS: Final = 8
RECENT_PERIOD_MINUTES: Final = 10

#: Silence or saturation is an outage after this time. With one upload per minute, the newest profile of a healthy
#: service began up to two minutes ago.
OUTAGE_SECONDS: Final = 130
#: A service was busy if it had calls in each of this many minutes.
BUSY_MINUTES: Final = 3
#: A crash loop is this many deaths of one process, at most this far apart. Kubernetes waits up to five minutes.
LOOP_CRASHES: Final = 3
MAX_RESTART_SECONDS: Final = 360
#: Workers are saturated from the first fraction of their time in calls, until it falls below the second.
SATURATED_UTILIZATION: Final = 0.9
RELIEVED_UTILIZATION: Final = 0.75
