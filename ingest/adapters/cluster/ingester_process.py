"""The life of an ingester's process: start, serve, follow an operator's orders, leave.

``start`` and ``stop`` belong to the worker's main thread. Orders come from the tasks of the read queue: those that take
long run one after the other on a thread of their own, the others are answered by the task.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import structlog

from ingest.adapters.cluster.status_publisher import StatusPublisher
from ingest.administration.types import SLOW_ORDERS, ActionOutcome, ActionResult, IngesterCommand
from ingest.ingester.service import Ingester, Phase
from ingest.ingester.shutdown import HAND_OVER, ShutdownMarker, ShutdownPlan, shutdown_plan
from ring.lifecycler import Lifecycler

log = structlog.get_logger(__name__)

#: How long the ring's store may take to hear something; it takes milliseconds unless Redis is away.
STORE_SECONDS = 10.0
#: How long an ingester that is told to shut down goes on taking pushes after it said that it leaves: distributors learn
#: of it at once by a message, and within two seconds if that gets lost.
NOTICE_SECONDS = 2.5


class IngesterProcess:
    """Owns the ingester, its membership and its word about itself for the life of the worker."""

    def __init__(
        self,
        ingester: Ingester,
        lifecycler: Lifecycler,
        status: StatusPublisher,
        marker: ShutdownMarker,
        configured: ShutdownPlan,
        end_process: Callable[[], None],
    ) -> None:
        """``end_process`` begins a warm shutdown and returns at once."""
        self._ingester = ingester
        self._lifecycler = lifecycler
        self._status = status
        self._marker = marker
        self._configured = configured
        self._end_process = end_process
        self._unregister: bool | None = None
        self._leave_asked = False
        self._orders = ThreadPoolExecutor(1, thread_name_prefix="orders")
        self._ending = threading.Event()
        ingester.membership_problem = lambda: lifecycler.why_not_ready() or ""
        ingester.is_shutdown_prepared = lambda: marker.is_set

    # ---------------------------------------------------------------------------------------------- start and stop

    def start(self, prepare: Callable[[], object], settle: Callable[[], object]) -> None:
        """Take the data directory, ``prepare``, replay, ``settle``, join.

        Raises :class:`ingest.ingester.directory_lock.DirectoryInUseError` when another process has the directory.
        """
        self._ingester.lock()
        prepare()
        self._status.start()
        self._ingester.open()
        settle()
        self._lifecycler.start()
        self._ingester.serve()
        if self._marker.is_set:
            log.warning("shutdown_prepared", ingester=self._ingester.instance, next_stop="drain and hand over")

    def announce_leaving(self) -> None:
        """Announce that the ingester leaves, so that distributors send their pushes elsewhere."""
        if not self._leave_asked:
            self._leave_asked = True
            self._lifecycler.leave(STORE_SECONDS)

    def stop(self) -> None:
        """Leave: finish what was taken, then do what the settings, the operator and the marker say."""
        self._ending.set()
        self._orders.shutdown(wait=True)
        plan = self._plan()
        if self._ingester.phase is Phase.LEFT:
            shipped = True
        else:
            self.announce_leaving()
            shipped = self._ingester.leave(plan.flush)
            self._finish(plan, shipped)
        self._ingester.close()
        self._status.close()
        log.info("ingester_stopped", ingester=self._ingester.instance, shipped=shipped)

    def _plan(self) -> ShutdownPlan:
        return shutdown_plan(self._configured, self._marker.is_set, self._unregister)

    def _finish(self, plan: ShutdownPlan, shipped: bool) -> bool:
        """Leave the ring, or stay in it; returns whether the store heard it.

        An entry that stays tells readers that somebody with data is away: only who shipped everything may vanish.
        """
        unregister = plan.unregister and shipped
        told = self._lifecycler.finish(STORE_SECONDS, unregister, plan.clear_tokens)
        if told and unregister and self._marker.unset():
            log.info("shutdown_prepared_done", ingester=self._ingester.instance)
        return told

    # ------------------------------------------------------------------------------------------------------ orders

    def follow(self, order: IngesterCommand, reply: Callable[[ActionResult], None]) -> None:
        """Follow an order; ``reply`` gets what came of it, from this thread or another."""
        log.info("ingester_ordered", ingester=self._ingester.instance, order=order.value)
        if order not in SLOW_ORDERS:
            result = self._guarded(order)
            reply(result)
            if order is IngesterCommand.RESTART and result.outcome is ActionOutcome.ACCEPTED:
                self._end_process()
        elif self._ending.is_set():
            reply(ActionResult(ActionOutcome.FAILED, f"{self._ingester.instance} is stopping."))
        else:
            self._orders.submit(lambda: reply(self._guarded(order)))

    def _guarded(self, order: IngesterCommand) -> ActionResult:
        try:
            return self._followed(order)
        except Exception as error:  # the one who gave the order has to hear of it, whatever it is
            log.exception("order_failed", order=order.value)
            return ActionResult(
                ActionOutcome.FAILED, f"{self._ingester.instance} failed: {type(error).__name__}: {error}"
            )

    def _followed(self, order: IngesterCommand) -> ActionResult:
        name = self._ingester.instance
        match order:
            case IngesterCommand.FLUSH:
                self._ingester.maintenance.wake(flush=True)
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
                return self._switch_unregister(order)

    def _flushed(self) -> ActionResult:
        name = self._ingester.instance
        if self._ingester.flush():
            return ActionResult(ActionOutcome.DONE, f"{name} has uploaded all its data.")
        why = self._ingester.maintenance.last_error
        return ActionResult(ActionOutcome.FAILED, f"{name} could not upload everything and keeps retrying: {why}")

    def _prepared(self, outcome: ActionOutcome) -> ActionResult:
        is_set = self._marker.is_set
        name = self._ingester.instance
        text = "uploads everything, unregisters and discards its tokens" if is_set else "follows its settings"
        return ActionResult(outcome, f"The next shutdown of {name} {text}.", {"state": "set" if is_set else "unset"})

    def _switch_unregister(self, order: IngesterCommand) -> ActionResult:
        wanted = {IngesterCommand.UNREGISTER: True, IngesterCommand.KEEP_REGISTERED: False}.get(order)
        outcome = ActionOutcome.UNCHANGED if wanted == self._unregister else ActionOutcome.DONE
        self._unregister = wanted
        return self._unregisters(outcome)

    def _unregisters(self, outcome: ActionOutcome) -> ActionResult:
        unregister = self._plan().unregister
        word = "leaves the ring on shutdown once everything is uploaded" if unregister else "stays in the ring"
        return ActionResult(outcome, f"{self._ingester.instance} {word}.", {"unregister": unregister})

    def _shut_down(self) -> ActionResult:
        """Hand everything over and stay as a process that takes nothing. Can be repeated until it went through."""
        name = self._ingester.instance
        if self._ingester.phase is Phase.LEFT:
            return ActionResult(ActionOutcome.UNCHANGED, f"{name} has left already and can be stopped.")
        self.announce_leaving()
        self._ending.wait(NOTICE_SECONDS)
        if not self._ingester.leave(flush=True):
            why = self._ingester.maintenance.last_error or "not everything was uploaded"
            return ActionResult(
                ActionOutcome.FAILED, f"{name} could not upload everything and stays in the ring: {why}"
            )
        told = self._finish(HAND_OVER, shipped=True)
        self._ingester.left()
        log.info("ingester_left", ingester=name, told=told)
        if not told:
            return ActionResult(
                ActionOutcome.FAILED,
                f"{name} has uploaded everything, but its ring entry could not be removed: forget the instance.",
            )
        return ActionResult(ActionOutcome.DONE, f"{name} has uploaded everything and left the ring. It can be stopped.")
