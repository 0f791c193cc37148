"""Keeps an ingester's :class:`~ring.replica.Replica` in sync, in a running ingester and while one is retired."""

import time
from collections.abc import Callable

import structlog

from ingest.ingester.service import Ingester
from ingest.polling_thread import PollingThread
from ring.errors import NameInUseError
from ring.lease import RENEW_SECONDS
from ring.replica import SYNC_ERRORS, Replica

log = structlog.get_logger(__name__)

_CLAIM_POLL_SECONDS = 0.25


class ReplicaRunner:
    """Holds the ingester's name from ``start`` to ``close``."""

    def __init__(self, ingester: Ingester, replica: Replica, on_fenced: Callable[[], None]) -> None:
        """Create the runner. ``on_fenced`` is called if another process takes over the name."""
        self._ingester = ingester
        self._replica = replica
        self._on_fenced = on_fenced
        self._has_name = False
        self._sync_thread = PollingThread("replica", self._sync, RENEW_SECONDS, "replica_sync_failed")
        self._archive_thread = PollingThread("roster archive", self._archive, RENEW_SECONDS, "roster_archive_failed")

    def start(self, commits_elsewhere: Callable[[], int], check_shutdown: Callable[[], object]) -> None:
        """Wait until the name is free, and take it. Raises NameInUseError if a live process has it.

        ``check_shutdown`` may raise to end the wait.
        """
        logged = ""
        while reason := self._try_claim(commits_elsewhere):
            if reason != logged:
                log.warning("ingester_waiting", ingester=self._ingester.instance, reason=reason)
                logged = reason
            check_shutdown()
            time.sleep(_CLAIM_POLL_SECONDS)
        self._has_name = True
        self._sync_thread.start(after_seconds=RENEW_SECONDS)
        self._archive_thread.start()

    def close(self) -> None:
        self._archive_thread.stop()  # a database that hangs must not delay the end of the process
        self._sync_thread.close()
        if self._has_name:
            self._replica.release()

    def _try_claim(self, commits_elsewhere: Callable[[], int]) -> str:
        """Return why the name cannot be taken yet, or an empty string if it has been taken."""
        try:
            is_claimed = self._replica.try_claim(commits_elsewhere)
        except NameInUseError:
            raise
        except SYNC_ERRORS as error:
            return f"Redis cannot be reached: {error}"
        return "" if is_claimed else "Checking whether the previous process with this name is still running."

    def _archive(self) -> float:
        try:
            self._replica.sync_archive()
        except SYNC_ERRORS as error:  # the health check already reports outages of the database
            log.debug("roster_not_archived", error=str(error))
        self._replica.wait_for_change(RENEW_SECONDS)
        return 0.0

    def _sync(self) -> None:
        try:
            if self._ingester.has_lost_wal_files():
                self._replica.files_lost()
            self._replica.sync()
        except NameInUseError:
            self._sync_thread.stop()
            self._on_fenced()
        except SYNC_ERRORS as error:  # the lifecycler already logs outages of Redis
            log.debug("replica_not_synced", error=str(error))
