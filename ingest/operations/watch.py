"""Refreshes the health status in the background, so that reading the status needs no I/O. Logs each change once."""

import time
from collections.abc import Callable
from dataclasses import replace

import structlog

from ingest.operations.facts import HealthFacts
from ingest.operations.health_status import HealthState, judge
from ingest.polling_thread import PollingThread

log = structlog.get_logger(__name__)

#: Minimum interval between checks.
PERIOD_SECONDS = 2.0
#: The interval is also at least this multiple of the CPU time of one check. With a thousand ingesters, a check can take
#: a second.
_INTERVAL_PER_CHECK_TIME = 10
#: A check that begins this late shows that the process was suspended, as on a laptop or a migrated virtual machine.
_SUSPENSION_SECONDS = 3.0


class HealthWatch:
    """Checks health in a background thread. Call ``start`` once; any thread may then read `facts` and `verdict`."""

    def __init__(
        self,
        collect: Callable[[], HealthFacts],
        first: HealthFacts,
        speaks: Callable[[], bool] = lambda: True,
        prepare: Callable[[], object] = lambda: None,
        period_seconds: float = PERIOD_SECONDS,
        cpu_seconds: Callable[[], float] = time.thread_time,
        unix_seconds: Callable[[], float] = time.time,
    ) -> None:
        """Create the watcher.

        ``collect`` is the function that collects the health facts. ``first`` holds the facts to use until ``collect``
        has returned for the first time. ``speaks`` returns whether this process should log changes. It prevents
        duplicate entries when several processes share a log. ``prepare`` is called once on the background thread,
        before the first check.
        """
        self._collect = collect
        self._period_seconds = period_seconds
        self._cpu_seconds = cpu_seconds
        self._unix_seconds = unix_seconds  # the monotonic clock stands still while the machine sleeps
        self._next_check_seconds: float | None = None  #: Unix time; None if the last poll has not checked
        self._speaks = speaks
        self._prepare = prepare
        self._is_prepared = False
        self.facts = first  #: result of the last check
        self.verdict = judge(first)  #: status derived from `facts`
        self._was_well = False
        self._last_logged = ""  #: key of the last logged status; starts as healthy, so a normal start logs nothing
        self._thread = PollingThread("health", self._poll, period_seconds, "health_unknown")

    def start(self) -> None:
        """Start the background thread."""
        self._thread.start()

    def close(self) -> None:
        """Stop the background thread."""
        self._thread.close()

    def refresh(self) -> None:
        """Check now, in the calling thread."""
        facts = self._collect()
        # Once the installation has been healthy, failures are no longer attributed to startup.
        self.facts = replace(facts, is_young=facts.is_young and not self._was_well)
        self.verdict = judge(self.facts)
        self._was_well = self._was_well or self.verdict.state is HealthState.OK
        self._log()

    def _poll(self) -> float:
        if not self._is_prepared:
            self._prepare()
            self._is_prepared = True
        due_seconds, self._next_check_seconds = self._next_check_seconds, None
        if due_seconds is not None and self._unix_seconds() - due_seconds > _SUSPENSION_SECONDS:
            # The cached ring and the heartbeats are as old as the suspension, which would look like an outage of Redis
            # or of the ingesters. They get one period to catch up. Two checks in a row are never skipped.
            return self._period_seconds
        began_seconds = self._cpu_seconds()
        self.refresh()
        pause_seconds = max(self._period_seconds, _INTERVAL_PER_CHECK_TIME * (self._cpu_seconds() - began_seconds))
        self._next_check_seconds = self._unix_seconds() + pause_seconds
        return pause_seconds

    def _log(self) -> None:
        verdict = self.verdict
        if verdict.state is HealthState.STARTING and self.facts.is_young:
            return  # do not log a normal startup
        if verdict.news == self._last_logged:
            return
        self._last_logged = verdict.news
        if self._speaks():
            write = log.info if verdict.state is HealthState.OK else log.warning
            write("health_changed", state=verdict.state.value, verdict=" ".join(verdict.lines))
