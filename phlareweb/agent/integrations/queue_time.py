"""Measures how long a request or task waited before its call began. The wait starts on another host's clock."""

from __future__ import annotations

import os
import re
from collections import deque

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


def request_start(header: str) -> float | None:
    """Return the Unix time in a header. Proxies write seconds, milliseconds, microseconds or nanoseconds."""
    match = re.match(r"(?a)\s*(?:t=)?(\d{10})(?:\.(\d{1,9})|((?:\d{3}){0,3}))(?![\d.])", header)
    return None if match is None else float(f"{match[1]}.{match[2] or match[3]}0")


class SenderClocks:
    """Estimates how far the clock of each sending host is behind this one.

    An idle worker takes a task at once, so such a task's apparent wait is the offset. A rate limit or an outage also
    delays the tasks of an idle worker, but not several of them by the same time.
    """

    _MIN_IDLE_SECONDS = 0.2
    _OBSERVATIONS = 3
    #: Observations agree if they differ by less. A smaller offset cannot be told from the time of delivery.
    _TOLERANCE_SECONDS = 0.1
    _MAX_HOSTS = 1000

    def __init__(self, own_host: str = "") -> None:
        self._own_host = own_host or os.uname().nodename
        self._observed: dict[str, deque[float]] = {}
        self._offsets: dict[str, float] = {}

    def offset(self, host: str, apparent_wait: float, idle_seconds: float) -> float:
        """Observe a task, and return the seconds to add to a time from ``host``."""
        if idle_seconds >= self._MIN_IDLE_SECONDS and host != self._own_host:
            if len(self._observed) >= self._MAX_HOSTS:
                self._observed, self._offsets = {}, {}
            (waits := self._observed.setdefault(host, deque(maxlen=self._OBSERVATIONS))).append(apparent_wait)
            if len(waits) == self._OBSERVATIONS and max(waits) - min(waits) < self._TOLERANCE_SECONDS:
                self._offsets[host] = min(waits) if abs(min(waits)) >= self._TOLERANCE_SECONDS else 0
        return self._offsets.get(host, 0)
