"""The life of an ingester process. ``start`` and ``stop`` list its steps in order, on the worker's main thread."""

import os
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

import redis
import structlog
from celery.worker.state import maybe_shutdown
from django.conf import settings

from ingest.adapters.catalogue.storages_bucket import warn_of_blocks
from ingest.adapters.cluster.ingester_consumers import IngesterConsumers
from ingest.adapters.cluster.pending_uploads import publish_oldest
from ingest.adapters.cluster.replica_runner import ReplicaRunner
from ingest.adapters.cluster.ring_view import publish_status
from ingest.adapters.write_path.metrics import show_status
from ingest.ingester.service import NOT_READY, Ingester, IngesterStatus, Phase
from ingest.ingester.shutdown import HAND_OVER, ShutdownMarker, ShutdownPlan, shutdown_plan
from ingest.jit.warm_up import freeze_loaded_objects, warm_up_core_once
from ingest.operations.duties import Duty, deadline_seconds
from ingest.polling_thread import PollingThread
from ring.core.states import WRITE
from ring.lifecycler import Lifecycler
from ring.replica import SYNC_ERRORS, Replica

log = structlog.get_logger(__name__)

#: Timeout for an update of the ring store. An update takes milliseconds unless Redis is unavailable.
STORE_SECONDS = 10.0
#: How long an ingester still accepts pushes after announcing its shutdown. Distributors are notified immediately. If
#: the notification is lost, they detect the shutdown within two seconds.
NOTICE_SECONDS = 2.5
#: Interval at which the status is published for pages and metrics.
STATUS_SECONDS = 2.0
_POLL_SECONDS = 0.1


class IngesterProcess:
    """Owns an ingester's data, its name, its ring entry and its queues for the lifetime of the worker."""

    def __init__(
        self,
        ingester: Ingester,
        replica: Replica,
        lifecycler: Lifecycler,
        consumers: IngesterConsumers,
        marker: ShutdownMarker,
        configured: ShutdownPlan,
        client: redis.Redis,
    ) -> None:
        self.ingester = ingester
        self.marker = marker
        self._replica = replica
        self._lifecycler = lifecycler
        self._consumers = consumers
        self._configured = configured
        self._client = client
        self._replica_runner = ReplicaRunner(ingester, replica, on_fenced=self._step_down)
        self._status_thread = PollingThread("status", self._publish_status, STATUS_SECONDS)
        self._slow_commands = ThreadPoolExecutor(1, thread_name_prefix="orders")
        self._stopping = threading.Event()
        self._is_leave_announced = False
        #: An operator's choice whether the next stop unregisters; None follows the settings.
        self.unregister_override: bool | None = None

    def start(self) -> None:
        """Start the ingester. Celery's event loop consumes the push queue once this has returned.

        Raises DirectoryInUseError, NewerFormatError, and NameInUseError if a live process has the name.
        """
        # 1. Two processes in one directory would delete each other's WAL.
        self.ingester.lock()
        # 2. Two processes with one name would take each other's messages. The lease is renewed from now on.
        self._replica_runner.start(self._consumers.commits_on_own_redis, check_shutdown=maybe_shutdown)
        # 3. The replay needs the kernels, and the first push must not wait for them.
        warm_up_core_once()
        # 4. Pages show the progress of the replay.
        self._status_thread.start()
        # 5. Replay the WAL. If data may be missing, the roster makes the other replicas upload theirs.
        self._replica.on_replay_finished(self.ingester.open().may_lack_data)
        if self._replica.fenced_by is not None:
            raise self._replica.fenced_by
        # 6. A copy of this directory may have uploaded heads with the same ids.
        if self._replica.may_be_copy:
            self.ingester.seal_heads()
        # 7. All long-lived objects exist now.
        freeze_loaded_objects()
        # 8. Join the ring (PENDING, JOINING, ACTIVE). Distributors send pushes only to an ACTIVE ingester.
        self._lifecycler.start()
        # 9. Start uploading, and then serve reads, commands and the queue on the ingester's own Redis.
        self.ingester.serve()
        self._consumers.start()
        warn_of_blocks()
        if self.marker.is_set:
            log.warning("shutdown_prepared", ingester=self.ingester.instance, next_stop="drain and hand over")

    def begin_stop(self) -> None:
        """React to the signal to stop. Celery has ended its event loop, and calls :meth:`stop` next."""
        # 1. Enter LEAVING, so that distributors send their pushes elsewhere.
        self._announce_leaving()
        # 2. Pushes still arrive until they notice, so a thread takes over the event loop's queue.
        if self._replica.fenced_by is None:
            self._consumers.take_over_writes()

    def stop(self) -> None:
        """Stop the ingester. If another process has taken the name, upload everything and raise NameInUseError."""
        # 3. A flush or a hand-over that is running needs the store.
        self._stopping.set()
        self._slow_commands.shutdown(wait=True)
        plan, fenced_by = self.shutdown_plan(), self._replica.fenced_by
        if self.ingester.phase is Phase.LEFT:
            is_uploaded = True
        elif fenced_by is not None:
            self._consumers.close()  # the queues and the ring entry belong to the other process
            is_uploaded = self.ingester.leave(flush=True)
        else:
            # 4. Store and acknowledge the pushes that were sent before the distributors noticed.
            self._finish_pushes()
            # 5. Reject later writes, and upload everything if the plan says so. Reads are still served.
            is_uploaded = self.ingester.leave(plan.flush)
            # 6. End the heartbeats. The entry is removed only if the bucket has all data.
            self._leave_ring(plan, is_uploaded)
        # 7. Queriers no longer need this ingester, or know that it is down.
        self._consumers.close()
        # 8. Close the WAL and unlock the directory.
        self.ingester.close()
        self._close_status()
        # 9. Free the name last, so that no successor starts while this process still writes.
        self._replica_runner.close()
        log.info("ingester_stopped", ingester=self.ingester.instance, shipped=is_uploaded)
        if fenced_by is not None:
            raise fenced_by

    def hand_over(self) -> bool:
        """Take steps 4 to 6 of a stop with a full upload, but keep running. Safe to retry after a failure.

        The phase is LEFT afterwards if everything was uploaded. Returns whether the ring entry was removed.
        """
        self._finish_pushes()
        if not self.ingester.leave(flush=True):
            return False
        is_removed = self._leave_ring(HAND_OVER, is_uploaded=True)
        self.ingester.left()
        log.info("ingester_left", ingester=self.ingester.instance, told=is_removed)
        return is_removed

    def shutdown_plan(self) -> ShutdownPlan:
        """Return what the next stop does, by the settings, the shutdown marker and the operator's override."""
        return shutdown_plan(self._configured, self.marker.is_set, self.unregister_override)

    def submit_slow_command(self, command: Callable[[], None]) -> bool:
        """Run ``command`` after the earlier slow commands, and before the stop. Return False if that has begun."""
        if self._stopping.is_set():
            return False
        self._slow_commands.submit(command)
        return True

    def request_stop(self) -> None:
        """Start a warm shutdown of the worker, and return immediately."""
        os.kill(os.getpid(), signal.SIGTERM)

    def status(self) -> IngesterStatus:
        """Return the ingester's status, with its readiness."""
        queue_problem = self._consumers.queue_problem()
        why_not_ready = NOT_READY.get(self.ingester.phase) or queue_problem or self._lifecycler.why_not_ready()
        return replace(
            self.ingester.status(),
            why_not_ready=why_not_ready or "",
            queue_problem=queue_problem,
            shutdown_prepared=self.marker.is_set,
            upload_deadline_seconds=deadline_seconds(Duty.UPLOADS, settings.INGEST),
        )

    def _announce_leaving(self) -> None:
        if not self._is_leave_announced:
            self._is_leave_announced = True
            self._lifecycler.leave(STORE_SECONDS)

    def _finish_pushes(self) -> None:
        """Wait until all distributors know that this ingester is LEAVING, and then until its queues are stored."""
        self._announce_leaving()
        until_seconds = time.monotonic() + NOTICE_SECONDS
        with suppress(*SYNC_ERRORS):
            while self._has_active_peer():
                if time.monotonic() >= until_seconds:
                    self._consumers.drain_writes()
                    return
                time.sleep(_POLL_SECONDS)

    def _has_active_peer(self) -> bool:
        """Return whether the ring has a healthy ingester that accepts writes.

        If it has none, pushes fail anyway, so a stopping ingester need not wait for them. This speeds up a stop of the
        whole cluster.
        """
        view, timeout_ms = self._lifecycler.store.load().view, self._lifecycler.config.rules.heartbeat_timeout_ms
        return any(instance.is_healthy(WRITE, view.ring_ms, timeout_ms) for instance in view.ring)

    def _leave_ring(self, plan: ShutdownPlan, is_uploaded: bool) -> bool:
        """Unregister from the ring if ``plan`` says so. Return whether the ring store was updated.

        While any data is not uploaded, the ring entry must remain, so that queriers know that some data is unavailable.
        """
        unregister = plan.unregister and is_uploaded
        if unregister:
            with suppress(*SYNC_ERRORS):  # removing the ring entry then counts as forgetting, which is safe
                self._replica.leave()
        is_updated = self._lifecycler.finish(STORE_SECONDS, unregister, plan.clear_tokens)
        if is_updated and unregister and self.marker.unset():
            log.info("shutdown_prepared_done", ingester=self.ingester.instance)
        return is_updated

    def _step_down(self) -> None:
        """End this process because another one has taken its name. The ring entry and the status now belong to that."""
        self._is_leave_announced = True
        self._lifecycler.stop()
        self._status_thread.close()
        self.request_stop()

    def _close_status(self) -> None:
        self._status_thread.close()
        if self._replica.fenced_by is None:
            self._publish_status()

    def _publish_status(self) -> None:
        status = self.status()
        if status.phase == Phase.SERVING:
            status = replace(status, write_stall_seconds=self._consumers.poll_write_stall())
        show_status(status)
        try:
            publish_status(self._client, status.instance, status.as_dict())
            if status.phase != Phase.STARTING:  # unknown until the WAL is replayed
                publish_oldest(self._client, status.instance, status.oldest_unuploaded_ms)
        except redis.RedisError as error:
            log.debug("status_not_published", error=str(error))
