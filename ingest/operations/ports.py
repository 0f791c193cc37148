"""The interfaces that the operator actions depend on."""

from dataclasses import dataclass
from typing import Protocol

from ingest.operations.types import ActionOutcome, ActionResult, Actor, IngesterCommand, QueueAction, RingAction


@dataclass(frozen=True, slots=True)
class RingEntry:
    """The ring entry of one instance."""

    is_alive: bool  #: whether its heartbeat is fresh
    read_only: bool
    read_only_updated_ms: int  #: 0 = never


class RingEntries(Protocol):
    """The authoritative ring, not a cached view. All methods raise ServiceUnreachableError if Redis is unavailable."""

    def find(self, instance: str) -> RingEntry | None:
        """Return an instance's ring entry, or None if there is no entry."""

    def is_registered(self, instance: str) -> bool:
        """Return whether the ring has an entry for the instance, even if the entry is unreadable."""

    def loss_by_forgetting(self, instance: str) -> str:
        """Return a warning if the instance may have the last copy of some data, or else an empty string."""

    def set_read_only(self, instance: str, read_only: bool, reason: str) -> bool:
        """Set the read-only flag. Return False if the instance is not in the ring."""

    def remove(self, instance: str, reason: str) -> bool:
        """Delete an instance's ring entry, even if the entry is unreadable. Return False if there was no entry."""


class Ingesters(Protocol):
    """Sends commands to running ingesters. Both methods raise ServiceUnreachableError if Redis is unavailable."""

    def has_recent_status(self, instance: str) -> bool:
        """Return whether the ingester has reported its status in the last minute, even if it is not in the ring."""

    def send_command(self, instance: str, command: IngesterCommand, timeout_seconds: float) -> ActionResult:
        """Send a command and wait for its result. The outcome is NO_ANSWER after the timeout."""


class InstanceQueues(Protocol):
    """The message queues of the instances."""

    def settle(self, instance: str, queue_action: QueueAction) -> str:
        """Apply ``queue_action`` to the instance's queue and return a summary. Raises ServiceUnreachableError."""


class AuditLog(Protocol):
    """Records all operator actions."""

    def begin(self, actor: Actor, action: RingAction, instance: str) -> int:
        """Durably record the start of an action and return the entry's id.

        Raises ServiceUnreachableError, in which case the action must not be performed.
        """

    def end(self, number: int, outcome: ActionOutcome, detail: str) -> None:
        """Record the result of an action. Must not raise, because the action has already happened."""
