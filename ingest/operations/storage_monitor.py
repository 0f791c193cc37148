"""Polls the state of the storage in a background thread, so that a hung bucket does not delay the health status."""

import threading
from collections.abc import Callable

import structlog

from ingest.operations.facts import StorageFacts
from ingest.operations.health import WAIT_SECONDS
from ingest.polling_thread import PollingThread

log = structlog.get_logger(__name__)


class StorageMonitor:
    """Calls ``poll`` periodically and caches its last result."""

    def __init__(
        self, poll: Callable[[], StorageFacts], period_seconds: Callable[[StorageFacts], float | None]
    ) -> None:
        """Create the monitor.

        ``period_seconds`` is called with each poll's result. It returns the delay before the next poll, or None to stop
        polling.
        """
        self._poll = poll
        self._period_seconds = period_seconds
        self._facts = StorageFacts()
        self._has_polled = threading.Event()
        self._thread = PollingThread("storage", self._refresh, WAIT_SECONDS)
        self._thread.start()

    def facts(self) -> StorageFacts:
        """Return the last result. The first call waits for the first poll, at most ``WAIT_SECONDS``."""
        self._has_polled.wait(WAIT_SECONDS)
        self._has_polled.set()
        return self._facts

    def _refresh(self) -> float | None:
        try:
            self._facts = self._poll()
        except Exception as error:  # a service is unavailable; that service's own health check reports the error
            log.debug("storage_not_polled", error=str(error))
        self._has_polled.set()
        pause_seconds = self._period_seconds(self._facts)
        if pause_seconds is None:
            self._thread.stop()
        return pause_seconds
