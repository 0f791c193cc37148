"""The lifecycle of an ingester process: start, serve, execute operator commands, leave the ring.

``start`` and ``stop`` run on the worker's main thread. Commands arrive as tasks on the read queue. Slow commands run
one at a time on a dedicated thread, and fast commands run directly in their task.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import structlog

from ingest.adapters.cluster.replica_runner import ReplicaRunner
from ingest.adapters.cluster.status_publisher import StatusPublisher
from ingest.ingester.service import Ingester, Phase
from ingest.ingester.shutdown import HAND_OVER, ShutdownMarker, ShutdownPlan, shutdown_plan
from ingest.operations.types import SLOW_COMMANDS, ActionOutcome, ActionResult, IngesterCommand
from ring.core.states import WRITE
from ring.lifecycler import Lifecycler
from ring.replica import SYNC_ERRORS

log = structlog.get_logger(__name__)

#: Timeout for an update of the ring store. An update takes milliseconds unless Redis is unavailable.
STORE_SECONDS = 10.0
#: How long an ingester still accepts pushes after announcing its shutdown. Distributors are notified immediately. If
#: the notification is lost, they detect the shutdown within two seconds.
NOTICE_SECONDS = 2.5
_POLL_SECONDS = 0.1


class IngesterProcess:
    """Owns the ingester, its ring membership and its status publisher for the lifetime of the worker."""

    def __init__(
        self,
        ingester: Ingester,
        lifecycler: Lifecycler,
        runner: ReplicaRunner,
        status: StatusPublisher,
        marker: ShutdownMarker,
        configured: ShutdownPlan,
        end_process: Callable[[], None],
        drain_pushes: Callable[[], None],
    ) -> None:
        """Create the process object. The callback ``end_process`` must start a warm shutdown and return immediately.

        ``drain_pushes`` waits until the queued pushes are stored.
        """
        self._ingester = ingester
        self._lifecycler = lifecycler
        self._runner = runner
        self._status = status
        self._marker = marker
        self._configured = configured
        self._end_process = end_process
        self._drain_pushes = drain_pushes
        self._unregister: bool | None = None
        self._leave_announced = False
        self._commands = ThreadPoolExecutor(1, thread_name_prefix="orders")
        self._ending = threading.Event()
        ingester.membership_problem = lambda: lifecycler.why_not_ready() or ""
        ingester.is_shutdown_prepared = lambda: marker.is_set

    # ---------------------------------------------------------------------------------------------- start and stop

    def start(
        self, prepare: Callable[[], object], settle: Callable[[], object], check_shutdown: Callable[[], object]
    ) -> None:
        """Lock the data directory, take the name, call ``prepare``, replay the WAL, call ``settle``, and join the ring.

        Raises :class:`ingest.ingester.directory_lock.DirectoryInUseError` if another process has locked the directory,
        and :class:`ring.errors.NameInUseError` if one has the name. ``check_shutdown`` may raise to end a wait.
        """
        self._ingester.lock()
        self._runner.start(check_shutdown, self._step_down)
        self._lifecycler.before_change = self._runner.replica.sync
        prepare()
        self._status.start()
        self._runner.replica.opened(self._ingester.open().may_lack_data)
        if self._runner.replica.fenced_by is not None:
            raise self._runner.replica.fenced_by
        if self._runner.replica.may_be_copy:
            self._ingester.seal_heads()
        settle()
        self._lifecycler.start()
        self._ingester.serve()
        if self._marker.is_set:
            log.warning("shutdown_prepared", ingester=self._ingester.instance, next_stop="drain and hand over")

    def _step_down(self) -> None:
        """End this process because another one has taken its name. The ring entry and the status now belong to that."""
        self._leave_announced = True
        self._lifecycler.stop()
        self._status.close()
        self._end_process()

    @property
    def is_fenced(self) -> bool:
        """Whether another process has taken the name. The queued messages are then for that process."""
        return self._runner.replica.fenced_by is not None

    def announce_leaving(self) -> None:
        """Announce that the ingester is leaving, so that distributors send their pushes elsewhere."""
        if not self._leave_announced:
            self._leave_announced = True
            self._lifecycler.leave(STORE_SECONDS)

    def _finish_pushes(self) -> None:
        """Store the pushes that distributors send until they learn that this ingester is leaving."""
        self.announce_leaving()
        until_seconds = time.monotonic() + NOTICE_SECONDS
        with suppress(*SYNC_ERRORS):
            while self._has_active_peer():
                if time.monotonic() >= until_seconds:
                    self._drain_pushes()
                    return
                time.sleep(_POLL_SECONDS)

    def _has_active_peer(self) -> bool:
        """Without one, pushes fail anyway. A stop of the whole cluster therefore does not wait."""
        view, timeout_ms = self._lifecycler.store.load().view, self._lifecycler.config.rules.heartbeat_timeout_ms
        return any(instance.is_healthy(WRITE, view.ring_ms, timeout_ms) for instance in view.ring)

    def stop(self, close_queues: Callable[[], None]) -> None:
        """Finish pending work, then shut down. Reads are served until ``close_queues`` is called, after leaving.

        The settings, the operator's overrides and the shutdown marker determine whether the ingester flushes and
        unregisters. If another process has taken the name, uploads everything and raises NameInUseError.
        """
        self._ending.set()
        self._commands.shutdown(wait=True)
        plan = self._plan()
        fenced_by = self._runner.replica.fenced_by
        if self._ingester.phase is Phase.LEFT:
            shipped = True
        elif fenced_by is not None:
            close_queues()  # their messages are for the other process
            shipped = self._ingester.leave(flush=True)
        else:
            self._finish_pushes()
            shipped = self._ingester.leave(plan.flush)
            self._finish(plan, shipped)
        close_queues()
        self._ingester.close()
        self._status.close()
        self._runner.close()
        log.info("ingester_stopped", ingester=self._ingester.instance, shipped=shipped)
        if fenced_by is not None:
            raise fenced_by

    def _plan(self) -> ShutdownPlan:
        return shutdown_plan(self._configured, self._marker.is_set, self._unregister)

    def _finish(self, plan: ShutdownPlan, shipped: bool) -> bool:
        """Unregister from the ring if ``plan`` says so. Return whether the ring store was updated.

        An ingester unregisters only if it has uploaded all its data. While any data is not uploaded, the ring entry
        must remain, so that queriers know that some data is unavailable.
        """
        unregister = plan.unregister and shipped
        if unregister:
            with suppress(*SYNC_ERRORS):  # removing the ring entry then counts as forgetting, which is safe
                self._runner.replica.leave()
        is_updated = self._lifecycler.finish(STORE_SECONDS, unregister, plan.clear_tokens)
        if is_updated and unregister and self._marker.unset():
            log.info("shutdown_prepared_done", ingester=self._ingester.instance)
        return is_updated

    # ------------------------------------------------------------------------------------------------------ orders

    def follow(self, command: IngesterCommand, reply: Callable[[ActionResult], None]) -> None:
        """Execute a command and pass the result to ``reply``, possibly from another thread."""
        log.info("ingester_ordered", ingester=self._ingester.instance, order=command.value)
        if command not in SLOW_COMMANDS:
            result = self._guarded(command)
            reply(result)
            if command is IngesterCommand.RESTART and result.outcome is ActionOutcome.ACCEPTED:
                self._end_process()
        elif self._ending.is_set():
            reply(ActionResult(ActionOutcome.FAILED, f"{self._ingester.instance} is stopping."))
        else:
            self._commands.submit(lambda: reply(self._guarded(command)))

    def _guarded(self, command: IngesterCommand) -> ActionResult:
        try:
            return self._followed(command)
        except Exception as error:  # the caller must get a result for any error
            log.exception("order_failed", order=command.value)
            return ActionResult(
                ActionOutcome.FAILED, f"{self._ingester.instance} failed: {type(error).__name__}: {error}"
            )

    def _followed(self, command: IngesterCommand) -> ActionResult:
        name = self._ingester.instance
        match command:
            case IngesterCommand.FLUSH:
                self._ingester.start_flush()
                return ActionResult(ActionOutcome.ACCEPTED, f"{name} is flushing and uploading its data.")
            case IngesterCommand.FLUSH_AND_WAIT:
                return self._flushed()
            case IngesterCommand.GET_PREPARED:
                return self._prepared(ActionOutcome.DONE)
            case IngesterCommand.PREPARE_SHUTDOWN:
                return self._prepared(ActionOutcome.DONE if self._marker.set() else ActionOutcome.UNCHANGED)
            case IngesterCommand.CANCEL_SHUTDOWN:
                return self._prepared(ActionOutcome.DONE if self._marker.unset() else ActionOutcome.UNCHANGED)
            case IngesterCommand.SHUTDOWN:
                return self._shut_down()
            case IngesterCommand.RESTART if self._ingester.phase is Phase.LEFT:
                return ActionResult(
                    ActionOutcome.ACCEPTED, f"{name} is exiting, and rejoins the ring when its supervisor restarts it."
                )
            case IngesterCommand.RESTART:
                return ActionResult(ActionOutcome.UNCHANGED, f"{name} has not been shut down.")
            case IngesterCommand.GET_UNREGISTER:
                return self._unregisters(ActionOutcome.DONE)
            case (
                IngesterCommand.UNREGISTER | IngesterCommand.KEEP_REGISTERED | IngesterCommand.UNREGISTER_AS_CONFIGURED
            ):
                return self._switch_unregister(command)

    def _flushed(self) -> ActionResult:
        name = self._ingester.instance
        if self._ingester.flush():
            return ActionResult(ActionOutcome.DONE, f"{name} has uploaded all its data.")
        maintenance = self._ingester.maintenance
        message = f"{name} could not upload everything and keeps retrying: {maintenance.last_error}"
        details = {"failing_tenants": maintenance.failing_tenants} if maintenance.is_failure_confined else {}
        return ActionResult(ActionOutcome.FAILED, message, details)

    def _prepared(self, outcome: ActionOutcome) -> ActionResult:
        is_set = self._marker.is_set
        name = self._ingester.instance
        text = "uploads everything, unregisters and discards its tokens" if is_set else "follows its settings"
        return ActionResult(outcome, f"The next shutdown of {name} {text}.", {"state": "set" if is_set else "unset"})

    def _switch_unregister(self, command: IngesterCommand) -> ActionResult:
        wanted = {IngesterCommand.UNREGISTER: True, IngesterCommand.KEEP_REGISTERED: False}.get(command)
        outcome = ActionOutcome.UNCHANGED if wanted == self._unregister else ActionOutcome.DONE
        self._unregister = wanted
        return self._unregisters(outcome)

    def _unregisters(self, outcome: ActionOutcome) -> ActionResult:
        unregister = self._plan().unregister
        word = "leaves the ring on shutdown once everything is uploaded" if unregister else "stays in the ring"
        return ActionResult(outcome, f"{self._ingester.instance} {word}.", {"unregister": unregister})

    def _shut_down(self) -> ActionResult:
        """Upload everything and leave the ring, but do not exit. Safe to retry after a failure."""
        name = self._ingester.instance
        if self._ingester.phase is Phase.LEFT:
            return ActionResult(ActionOutcome.UNCHANGED, f"{name} has already left the ring and can be stopped.")
        self._finish_pushes()
        if not self._ingester.leave(flush=True):
            why = self._ingester.maintenance.last_error or "not everything was uploaded"
            return ActionResult(
                ActionOutcome.FAILED, f"{name} could not upload everything and stays in the ring: {why}"
            )
        is_updated = self._finish(HAND_OVER, shipped=True)
        self._ingester.left()
        log.info("ingester_left", ingester=name, told=is_updated)
        if not is_updated:
            return ActionResult(
                ActionOutcome.FAILED,
                f"{name} has uploaded everything, but its ring entry could not be removed: forget the "
                f"instance with `phlareweb ring forget {name}`.",
            )
        return ActionResult(ActionOutcome.DONE, f"{name} has uploaded everything and left the ring. It can be stopped.")
