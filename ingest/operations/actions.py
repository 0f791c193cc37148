"""Operator actions on the ring, shared by the REST API, the commands and the ring page. All are idempotent and audited.

Each action writes an audit log entry, runs, and then records its result. If the entry cannot be written, the action
does not run. A crash during the action leaves the entry in the state ``begun``.
"""

from collections.abc import Callable

from ingest.operations.ports import AuditLog, Ingesters, InstanceQueues, RingEntries
from ingest.operations.types import (
    ActionOutcome,
    ActionResult,
    Actor,
    IngesterCommand,
    QueueAction,
    RingAction,
    ServiceUnreachableError,
    Timeouts,
)

_UNREGISTER = {
    True: IngesterCommand.UNREGISTER,
    False: IngesterCommand.KEEP_REGISTERED,
    None: IngesterCommand.UNREGISTER_AS_CONFIGURED,
}


class RingActions:
    """The operator actions on a single instance. Thread-safe if the injected dependencies are thread-safe."""

    def __init__(
        self, entries: RingEntries, ingesters: Ingesters, queues: InstanceQueues, audit: AuditLog, timeouts: Timeouts
    ) -> None:
        self._entries = entries
        self._ingesters = ingesters
        self._queues = queues
        self._audit = audit
        self._timeouts = timeouts

    # ---------------------------------------------------------------------------------------------------- queries

    def read_only(self, instance: str) -> ActionResult:
        """Return whether an instance is read-only, and since when."""
        return self._catch_unreachable(lambda: self._read_only_state(instance))

    def shutdown_preparation(self, instance: str) -> ActionResult:
        """Return whether the ingester's next shutdown will drain it and remove it from the ring."""
        return self._catch_unreachable(lambda: self._send_command(instance, IngesterCommand.GET_PREPARED))

    def unregister_on_shutdown(self, instance: str) -> ActionResult:
        """Return whether an ingester will unregister when it stops."""
        return self._catch_unreachable(lambda: self._send_command(instance, IngesterCommand.GET_UNREGISTER))

    # ---------------------------------------------------------------------------------------------------- actions

    def flush(self, actor: Actor, instance: str, wait: bool) -> ActionResult:
        """Make an ingester write its heads to blocks and upload them. With ``wait``, block until it has finished."""
        command = IngesterCommand.FLUSH_AND_WAIT if wait else IngesterCommand.FLUSH
        return self._run_with_audit(actor, RingAction.FLUSH, instance, lambda: self._send_command(instance, command))

    def set_read_only(self, actor: Actor, instance: str, read_only: bool) -> ActionResult:
        """Stop or resume pushes to an instance. It continues to serve queries."""
        action = RingAction.SET_READ_ONLY if read_only else RingAction.UNSET_READ_ONLY

        def act() -> ActionResult:
            found = self._entries.find(instance)
            if found is not None and found.read_only == read_only:
                state = self._read_only_state(instance)
                return ActionResult(ActionOutcome.UNCHANGED, state.message, state.details)
            word = "read-only" if read_only else "read-write"
            if found is None or not self._entries.set_read_only(instance, read_only, f"{word}, by {actor.name}"):
                return _unknown(instance)
            return self._read_only_state(instance)

        return self._run_with_audit(actor, action, instance, act)

    def prepare_shutdown(self, actor: Actor, instance: str) -> ActionResult:
        """Tell the ingester to upload everything, unregister and discard its ring tokens at its next shutdown."""
        return self._run_with_audit(
            actor,
            RingAction.PREPARE_SHUTDOWN,
            instance,
            lambda: self._send_command(instance, IngesterCommand.PREPARE_SHUTDOWN),
        )

    def cancel_shutdown(self, actor: Actor, instance: str) -> ActionResult:
        """Undo :meth:`prepare_shutdown`."""
        return self._run_with_audit(
            actor,
            RingAction.CANCEL_SHUTDOWN,
            instance,
            lambda: self._send_command(instance, IngesterCommand.CANCEL_SHUTDOWN),
        )

    def set_unregister_on_shutdown(self, actor: Actor, instance: str, unregister: bool | None) -> ActionResult:
        """Override whether the ingester unregisters on shutdown. None restores the configured value.

        The override lasts until the ingester's process exits.
        """
        command = _UNREGISTER[unregister]
        return self._run_with_audit(
            actor, RingAction.SET_UNREGISTER, instance, lambda: self._send_command(instance, command)
        )

    def shutdown(self, actor: Actor, instance: str) -> ActionResult:
        """Make an ingester upload everything and leave the ring. Its process stays up, idle and not ready."""
        return self._run_with_audit(
            actor, RingAction.SHUTDOWN, instance, lambda: self._send_command(instance, IngesterCommand.SHUTDOWN)
        )

    def restart(self, actor: Actor, instance: str) -> ActionResult:
        """Undo :meth:`shutdown`: the idle process exits, and its supervisor starts a new process that joins
        the ring.
        """
        return self._run_with_audit(
            actor, RingAction.RESTART, instance, lambda: self._send_command(instance, IngesterCommand.RESTART)
        )

    def forget(
        self, actor: Actor, instance: str, force: bool, queue_action: QueueAction, accepted_loss: str = ""
    ) -> ActionResult:
        """Remove a permanently lost instance from the ring, and apply `queue_action` to its queue.

        Without ``force``, the action is rejected if the instance sent a heartbeat recently, because the next heartbeat
        would register the instance again. It is also rejected if the instance may have the last copy of some data,
        unless ``accepted_loss`` is the warning that applies now.
        """

        def act() -> ActionResult:
            found = self._entries.find(instance)
            if found is not None and found.is_alive and not force:
                message = (
                    f"{instance} is still running and would register again at once. Stop it first, or use the "
                    "force option."
                )
                return ActionResult(ActionOutcome.CONFLICT, message)
            if not force and (loss := self._entries.loss_by_forgetting(instance)) not in ("", accepted_loss):
                return ActionResult(ActionOutcome.CONFLICT, f"{loss} To forget it anyway, use the force option.")
            if not self._entries.remove(instance, f"forgotten by {actor.name}"):
                return _unknown(instance)
            settled = self._queues.settle(instance, queue_action)
            return ActionResult(ActionOutcome.DONE, f"{instance} is forgotten. {settled}".strip())

        return self._run_with_audit(actor, RingAction.FORGET, instance, act)

    # ---------------------------------------------------------------------------------------------------- details

    def _read_only_state(self, instance: str) -> ActionResult:
        found = self._entries.find(instance)
        if found is None:
            return _unknown(instance)
        word = "read-only" if found.read_only else "read-write"
        # As in Mimir: the time at which the instance became read-only, or 0 if it is not read-only.
        since = found.read_only_updated_ms // 1000 if found.read_only else 0
        return ActionResult(
            ActionOutcome.DONE, f"{instance} is {word}.", {"read_only": found.read_only, "timestamp": since}
        )

    def _send_command(self, instance: str, command: IngesterCommand) -> ActionResult:
        # An ingester that has left the ring accepts commands until its process exits.
        if not self._entries.is_registered(instance) and not self._ingesters.has_recent_status(instance):
            return _unknown(instance)
        return self._ingesters.send_command(instance, command, self._timeouts.of(command))

    def _run_with_audit(
        self, actor: Actor, action: RingAction, instance: str, act: Callable[[], ActionResult]
    ) -> ActionResult:
        try:
            number = self._audit.begin(actor, action, instance)
        except ServiceUnreachableError as error:
            return ActionResult(ActionOutcome.UNAVAILABLE, f"Nothing was changed: {error}")
        result = self._catch_unreachable(act)
        self._audit.end(number, result.outcome, result.message)
        return result

    def _catch_unreachable(self, act: Callable[[], ActionResult]) -> ActionResult:
        try:
            return act()
        except ServiceUnreachableError as error:
            return ActionResult(ActionOutcome.UNAVAILABLE, str(error))


def _unknown(instance: str) -> ActionResult:
    return ActionResult(ActionOutcome.NOT_FOUND, f"There is no instance {instance} in the ring.")
