"""Actions of REST, the commands and the ring page on the ring: one implementation, every action idempotent and audited.

Each action writes to the audit log that it begins, acts, and writes what came of it; when the first line cannot be
written nothing is done. A crash in between leaves a line that says ``begun``.
"""

from __future__ import annotations

from collections.abc import Callable

from ingest.administration.ports import AuditLog, Ingesters, InstanceQueues, RingEntries
from ingest.administration.types import (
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
    """Everything an operator can do to one instance. Thread-safe as far as its ports are."""

    def __init__(
        self, entries: RingEntries, ingesters: Ingesters, queues: InstanceQueues, audit: AuditLog, timeouts: Timeouts
    ) -> None:
        self._entries = entries
        self._ingesters = ingesters
        self._queues = queues
        self._audit = audit
        self._timeouts = timeouts

    # ----------------------------------------------------------------------------------------------------- asking

    def read_only(self, instance: str) -> ActionResult:
        """Return whether an instance is read-only, and since when."""
        return self._guarded(lambda: self._read_only_state(instance))

    def prepared(self, instance: str) -> ActionResult:
        """Return whether the next stop of an ingester is to drain it and hand over."""
        return self._guarded(lambda: self._tell(instance, IngesterCommand.GET_PREPARED))

    def unregister_on_shutdown(self, instance: str) -> ActionResult:
        """Return whether an ingester will unregister when it stops."""
        return self._guarded(lambda: self._tell(instance, IngesterCommand.GET_UNREGISTER))

    # ----------------------------------------------------------------------------------------------------- acting

    def flush(self, actor: Actor, instance: str, wait: bool) -> ActionResult:
        """Have an ingester write its heads as blocks and upload them; with ``wait`` wait until it is done."""
        order = IngesterCommand.FLUSH_AND_WAIT if wait else IngesterCommand.FLUSH
        return self._audited(actor, RingAction.FLUSH, instance, lambda: self._tell(instance, order))

    def set_read_only(self, actor: Actor, instance: str, read_only: bool) -> ActionResult:
        """Stop pushes to an instance, or allow them again. It answers queries all the time."""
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

        return self._audited(actor, action, instance, act)

    def prepare_shutdown(self, actor: Actor, instance: str) -> ActionResult:
        """Have the next stop of an ingester upload everything, unregister and forget its tokens."""
        return self._audited(
            actor, RingAction.PREPARE_SHUTDOWN, instance, lambda: self._tell(instance, IngesterCommand.PREPARE_SHUTDOWN)
        )

    def cancel_shutdown(self, actor: Actor, instance: str) -> ActionResult:
        """Take :meth:`prepare_shutdown` back."""
        return self._audited(
            actor, RingAction.CANCEL_SHUTDOWN, instance, lambda: self._tell(instance, IngesterCommand.CANCEL_SHUTDOWN)
        )

    def set_unregister_on_shutdown(self, actor: Actor, instance: str, unregister: bool | None) -> ActionResult:
        """Override for the life of the process whether a stop unregisters; None: as configured."""
        order = _UNREGISTER[unregister]
        return self._audited(actor, RingAction.SET_UNREGISTER, instance, lambda: self._tell(instance, order))

    def shutdown(self, actor: Actor, instance: str) -> ActionResult:
        """Have an ingester upload everything and leave the ring; its process stays, takes nothing and is not ready."""
        return self._audited(
            actor, RingAction.SHUTDOWN, instance, lambda: self._tell(instance, IngesterCommand.SHUTDOWN)
        )

    def restart(self, actor: Actor, instance: str) -> ActionResult:
        """Take :meth:`shutdown` back: the idle process ends, so that its supervisor starts one that joins the ring."""
        return self._audited(actor, RingAction.RESTART, instance, lambda: self._tell(instance, IngesterCommand.RESTART))

    def forget(self, actor: Actor, instance: str, force: bool, queue_action: QueueAction) -> ActionResult:
        """Delete the entry of an instance that will not come back, and settle what waits for it.

        Refused while its heartbeat is fresh, unless ``force``: it would register again with its next heartbeat.
        """

        def act() -> ActionResult:
            found = self._entries.find(instance)
            if found is not None and found.is_alive and not force:
                message = f"{instance} is still running and would register again at once. Stop it first, or use force."
                return ActionResult(ActionOutcome.CONFLICT, message)
            if not self._entries.remove(instance, f"forgotten by {actor.name}"):
                return _unknown(instance)
            settled = self._queues.settle(instance, queue_action)
            return ActionResult(ActionOutcome.DONE, f"{instance} is forgotten. {settled}".strip())

        return self._audited(actor, RingAction.FORGET, instance, act)

    # ---------------------------------------------------------------------------------------------------- details

    def _read_only_state(self, instance: str) -> ActionResult:
        found = self._entries.find(instance)
        if found is None:
            return _unknown(instance)
        word = "read-only" if found.read_only else "read-write"
        # As Mimir answers: the moment it became read-only, and 0 while it is not.
        since = found.read_only_updated_ms // 1000 if found.read_only else 0
        return ActionResult(
            ActionOutcome.DONE, f"{instance} is {word}.", {"read_only": found.read_only, "timestamp": since}
        )

    def _tell(self, instance: str, order: IngesterCommand) -> ActionResult:
        # One that has left the ring still listens, as long as its process stays.
        if not self._entries.is_registered(instance) and not self._ingesters.is_heard(instance):
            return _unknown(instance)
        return self._ingesters.tell(instance, order, self._timeouts.of(order))

    def _audited(
        self, actor: Actor, action: RingAction, instance: str, act: Callable[[], ActionResult]
    ) -> ActionResult:
        try:
            number = self._audit.begin(actor, action, instance)
        except ServiceUnreachableError as error:
            return ActionResult(ActionOutcome.UNAVAILABLE, f"Nothing was changed: {error}")
        result = self._guarded(act)
        self._audit.end(number, result.outcome, result.message)
        return result

    def _guarded(self, act: Callable[[], ActionResult]) -> ActionResult:
        try:
            return act()
        except ServiceUnreachableError as error:
            return ActionResult(ActionOutcome.UNAVAILABLE, str(error))


def _unknown(instance: str) -> ActionResult:
    return ActionResult(ActionOutcome.NOT_FOUND, f"There is no instance {instance} in the ring.")
