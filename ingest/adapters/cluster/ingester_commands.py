"""Executes an operator's commands on an ingester. Fast commands run in their task, and slow ones one at a time."""

from collections.abc import Callable

import structlog

from ingest.adapters.catalogue.tenant_tombstones import recently_removed
from ingest.adapters.cluster.ingester_process import IngesterProcess
from ingest.ingester.service import Phase
from ingest.operations.types import SLOW_COMMANDS, ActionOutcome, ActionResult, IngesterCommand

log = structlog.get_logger(__name__)


class CommandExecutor:
    """Translates commands into calls of the process, and their outcomes into messages for the operator."""

    def __init__(self, process: IngesterProcess) -> None:
        self._process = process
        self._ingester = process.ingester
        self._marker = process.marker

    def execute(self, command: IngesterCommand, reply: Callable[[ActionResult], None]) -> None:
        """Execute a command and pass the result to ``reply``, possibly from another thread."""
        log.info("ingester_ordered", ingester=self._ingester.instance, order=command.value)
        if command not in SLOW_COMMANDS:
            result = self._result_of(command)
            reply(result)
            if command is IngesterCommand.RESTART and result.outcome is ActionOutcome.ACCEPTED:
                self._process.request_stop()
        elif not self._process.submit_slow_command(lambda: reply(self._result_of(command))):
            reply(ActionResult(ActionOutcome.FAILED, f"{self._ingester.instance} is stopping."))

    def _result_of(self, command: IngesterCommand) -> ActionResult:
        try:
            return self._dispatch(command)
        except Exception as error:  # the caller must get a result for any error
            log.exception("order_failed", order=command.value)
            return ActionResult(
                ActionOutcome.FAILED, f"{self._ingester.instance} failed: {type(error).__name__}: {error}"
            )

    def _dispatch(self, command: IngesterCommand) -> ActionResult:
        name = self._ingester.instance
        match command:
            case IngesterCommand.FLUSH:
                self._ingester.start_flush()
                return ActionResult(ActionOutcome.ACCEPTED, f"{name} is flushing and uploading its data.")
            case IngesterCommand.FLUSH_AND_WAIT:
                return self._flush()
            case IngesterCommand.GET_PREPARED:
                return self._describe_marker(ActionOutcome.DONE)
            case IngesterCommand.PREPARE_SHUTDOWN:
                return self._describe_marker(ActionOutcome.DONE if self._marker.set() else ActionOutcome.UNCHANGED)
            case IngesterCommand.CANCEL_SHUTDOWN:
                return self._describe_marker(ActionOutcome.DONE if self._marker.unset() else ActionOutcome.UNCHANGED)
            case IngesterCommand.SHUTDOWN:
                return self._shut_down()
            case IngesterCommand.RESTART if self._has_left():
                return ActionResult(
                    ActionOutcome.ACCEPTED, f"{name} is exiting, and rejoins the ring when its supervisor restarts it."
                )
            case IngesterCommand.RESTART:
                return ActionResult(ActionOutcome.UNCHANGED, f"{name} has not been shut down.")
            case IngesterCommand.EVICT_REMOVED_TENANTS:
                held = {tenant: self._ingester.maintenance.evict_tenant(tenant) for tenant in recently_removed()}
                return ActionResult(ActionOutcome.DONE, f"{name} has evicted their uploaded blocks.", held)
            case IngesterCommand.GET_UNREGISTER:
                return self._describe_unregister(ActionOutcome.DONE)
            case (
                IngesterCommand.UNREGISTER | IngesterCommand.KEEP_REGISTERED | IngesterCommand.UNREGISTER_AS_CONFIGURED
            ):
                return self._switch_unregister(command)

    def _flush(self) -> ActionResult:
        name = self._ingester.instance
        if self._ingester.flush():
            return ActionResult(ActionOutcome.DONE, f"{name} has uploaded all its data.")
        maintenance = self._ingester.maintenance
        message = f"{name} could not upload everything and keeps retrying: {maintenance.last_error}"
        details = {"failing_tenants": maintenance.failing_tenants} if maintenance.is_failure_confined else {}
        return ActionResult(ActionOutcome.FAILED, message, details)

    def _describe_marker(self, outcome: ActionOutcome) -> ActionResult:
        is_set = self._marker.is_set
        name = self._ingester.instance
        text = "uploads everything, unregisters and discards its tokens" if is_set else "follows its settings"
        return ActionResult(outcome, f"The next shutdown of {name} {text}.", {"state": "set" if is_set else "unset"})

    def _switch_unregister(self, command: IngesterCommand) -> ActionResult:
        wanted = {IngesterCommand.UNREGISTER: True, IngesterCommand.KEEP_REGISTERED: False}.get(command)
        outcome = ActionOutcome.UNCHANGED if wanted == self._process.unregister_override else ActionOutcome.DONE
        self._process.unregister_override = wanted
        return self._describe_unregister(outcome)

    def _describe_unregister(self, outcome: ActionOutcome) -> ActionResult:
        unregister = self._process.shutdown_plan().unregister
        word = "leaves the ring on shutdown once everything is uploaded" if unregister else "stays in the ring"
        return ActionResult(outcome, f"{self._ingester.instance} {word}.", {"unregister": unregister})

    def _shut_down(self) -> ActionResult:
        """Upload everything and leave the ring, but do not exit. Safe to retry after a failure."""
        name = self._ingester.instance
        if self._has_left():
            return ActionResult(ActionOutcome.UNCHANGED, f"{name} has already left the ring and can be stopped.")
        is_removed = self._process.hand_over()
        if not self._has_left():
            why = self._ingester.maintenance.last_error or "not everything was uploaded"
            return ActionResult(
                ActionOutcome.FAILED, f"{name} could not upload everything and stays in the ring: {why}"
            )
        if not is_removed:
            return ActionResult(
                ActionOutcome.FAILED,
                f"{name} has uploaded everything, but its ring entry could not be removed: forget the "
                f"instance with `phlareweb ring forget {name}`.",
            )
        return ActionResult(ActionOutcome.DONE, f"{name} has uploaded everything and left the ring. It can be stopped.")

    def _has_left(self) -> bool:
        return self._ingester.phase is Phase.LEFT
