"""Connects an ingester to its :class:`~ring.replica.Replica`, and syncs the replica from background threads."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence

import structlog

from ingest.ingester.committer import AddressedAck, WriteMessage
from ingest.ingester.service import Ingester
from ring.core.replication import Replication
from ring.errors import NameInUseError
from ring.lease import RENEW_SECONDS
from ring.replica import SYNC_ERRORS, Replica

log = structlog.get_logger(__name__)

_CLAIM_POLL_SECONDS = 0.25


def guarded_write(
    replica: Replica,
    write: Callable[[Sequence[WriteMessage]], Sequence[AddressedAck]],
    messages: Sequence[WriteMessage],
    needs_lease: bool = True,
) -> Sequence[AddressedAck]:
    """Store the messages that the replica admits, and return the acks that it may send."""
    acks = write(
        [message for message in messages if replica.admit(Replication.of_batch(message.batch_id), needs_lease)]
    )
    replica.committed()
    return () if replica.fenced_by or (needs_lease and replica.why_not_serving()) else acks


class ReplicaRunner:
    """Holds the ingester's name from ``start`` to ``close``."""

    def __init__(
        self, ingester: Ingester, new_replica: Callable[[], Replica], commits_elsewhere: Callable[[], int]
    ) -> None:
        self._ingester = ingester
        self._new_replica = new_replica
        self._commits_elsewhere = commits_elsewhere
        self._closing = threading.Event()
        self._thread: threading.Thread | None = None
        self.replica: Replica  #: set by ``start``, because the directory must be locked before it is read

    def start(self, check_shutdown: Callable[[], object], on_fenced: Callable[[], None]) -> None:
        """Wait until the name is free, and take it. Raises NameInUseError if a live process has it.

        ``check_shutdown`` may raise to end the wait. ``on_fenced`` is called if another process takes over later.
        """
        self.replica = self._new_replica()
        logged = ""
        while reason := self._try_claim():
            if reason != logged:
                log.warning("ingester_waiting", ingester=self._ingester.instance, reason=reason)
                logged = reason
            check_shutdown()
            self._closing.wait(_CLAIM_POLL_SECONDS)
        self._ingester.lease_problem = self.replica.why_not_reading
        self._thread = threading.Thread(target=self._run, args=(on_fenced,), name="replica", daemon=True)
        self._thread.start()
        threading.Thread(target=self._run_archive, name="roster archive", daemon=True).start()

    def write(self, messages: Sequence[WriteMessage], needs_lease: bool = True) -> Sequence[AddressedAck]:
        return guarded_write(self.replica, self._ingester.write, messages, needs_lease)

    def close(self) -> None:
        self._closing.set()
        if self._thread is not None:
            self._thread.join()
            self.replica.release()

    def _try_claim(self) -> str:
        """Return why the name cannot be taken yet, or an empty string if it has been taken."""
        try:
            is_claimed = self.replica.try_claim(self._commits_elsewhere)
        except NameInUseError:
            raise
        except SYNC_ERRORS as error:
            return f"Redis cannot be reached: {error}"
        return "" if is_claimed else "Checking whether the previous process with this name is still running."

    def _run_archive(self) -> None:
        while not self._closing.wait(RENEW_SECONDS):
            try:
                self.replica.sync_archive()
            except SYNC_ERRORS as error:  # the health check already reports outages of the database
                log.debug("roster_not_archived", error=str(error))
            except Exception:
                log.exception("roster_archive_failed")

    def _run(self, on_fenced: Callable[[], None]) -> None:
        while not self._closing.wait(RENEW_SECONDS):
            try:
                if self._ingester.has_lost_wal_files():
                    self.replica.files_lost()
                self.replica.sync()
            except NameInUseError:
                on_fenced()
                return
            except SYNC_ERRORS as error:  # the lifecycler already logs outages of Redis
                log.debug("replica_not_synced", error=str(error))
            except Exception:  # a bug must not end the thread, or repairs would never finish
                log.exception("replica_sync_failed")
