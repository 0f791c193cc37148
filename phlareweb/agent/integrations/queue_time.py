"""Measures how long a request or task waited before its call began.

The wait starts on another host's clock. One-way timestamps cannot tell that clock's offset from a steady backlog, so no
offset is estimated.
"""

from __future__ import annotations

import re

from phlareweb.agent.calls import now_ns, unix_seconds
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import QUEUE_WAIT

#: A wait that is more negative is not counted, because the clocks differ too much.
_MAX_AHEAD_SECONDS = 1.0
#: Any client can send the header, and no proxy holds a request longer.
_MAX_REQUEST_SECONDS = 600
#: Nothing waits longer in a queue. Such a time comes from a clock that was not set.
_MAX_TASK_SECONDS = 30 * 86_400


def count_wait(profiler: ProcessProfiler, seconds: float, limit: float = _MAX_TASK_SECONDS) -> None:
    """Record the wait of the current call."""
    if not profiler.config.queue_time:
        return
    if -_MAX_AHEAD_SECONDS <= seconds <= limit:
        profiler.count_query(now_ns() - int(max(seconds, 0) * 1e9), QUEUE_WAIT)
    else:
        report_once("some times in the queue are not counted: the sender's clock differs from this host's")


def count_request_wait(profiler: ProcessProfiler, header: object) -> None:
    """Record the wait of the current request, given the value of its header ``X-Request-Start``."""
    if (start := request_start(header.decode("latin-1") if isinstance(header, bytes) else str(header))) is not None:
        count_wait(profiler, unix_seconds() - start, _MAX_REQUEST_SECONDS)
    else:
        report_once("X-Request-Start is ignored unless it is a Unix time with milliseconds, such as t=1700000000.250")


def request_start(header: str) -> float | None:
    """Return the Unix time in a header, or None if it has none with a fraction of a second.

    Whole seconds would add half a second to the mean wait.
    """
    if (match := re.match(r"(?a)\s*(?:t=)?(\d{10})(?:\.(\d{1,9})|(\d{9}|\d{1,6}))(?![\d.])", header)) is None:
        return None
    seconds, fraction, subseconds = match.groups()
    if subseconds:  # milliseconds, nanoseconds, or microseconds, which HAProxy's `date_us` does not pad
        fraction = subseconds if len(subseconds) == 3 else subseconds.zfill(6)
    return float(f"{seconds}.{fraction}")
