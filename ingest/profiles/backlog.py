"""The limits for a backlog: profiles that their sender could not deliver in time.

The sender declares how long a request has waited. The age of its profiles is judged as of the time at which the wait
began, so a wrong clock is still rejected.
"""

from dataclasses import replace

from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_DAY

#: The longest wait that is honoured. The Python profiler keeps its spool for as long.
MAX_BACKLOG_AGE_NS = 7 * NS_PER_DAY


def limits_after_wait(limits: Limits, waited_ns: int) -> Limits:
    """Return the limits for a request that has waited at its sender.

    The retries of a short outage get the same object, because the distributor caches series by its identity.
    """
    if not limits.reject_older_than_ns or waited_ns < limits.reject_older_than_ns // 2:
        return limits
    return replace(limits, reject_older_than_ns=limits.reject_older_than_ns + min(waited_ns, MAX_BACKLOG_AGE_NS))


def backlog_margin_ns(limits: Limits) -> int:
    """Return what an ingester adds to the out-of-order window of profiles, because it cannot recognize a backlog.

    If ``reject_older_than`` is the stricter limit, only a backlog can arrive outside the out-of-order window. Otherwise
    the window is the operator's only bound on age, and applies to a backlog too.
    """
    is_age_bounded = 0 < limits.reject_older_than_ns <= limits.out_of_order_window_ns
    return MAX_BACKLOG_AGE_NS if is_age_bounded else 0
