"""Ports of the actions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from ingest.administration.types import ActionOutcome, ActionResult, Actor, IngesterCommand, QueueAction, RingAction


@dataclass(frozen=True, slots=True)
class RingEntry:
    """Entry of one instance in the ring."""

    is_alive: bool  #: its heartbeat is fresh
    read_only: bool
    read_only_updated_ms: int  #: 0 = never


class RingEntries(Protocol):
    """The authoritative ring, not a cached view of it. Every method raises ServiceUnreachableError without Redis."""

    def find(self, instance: str) -> RingEntry | None:
        """Return the entry of an instance; None if it has none."""

    def is_registered(self, instance: str) -> bool:
        """Return whether the ring has an entry of the instance, also one that cannot be read."""

    def set_read_only(self, instance: str, read_only: bool, reason: str) -> bool:
        """Set the flag; False if the instance is gone."""

    def remove(self, instance: str, reason: str) -> bool:
        """Delete the entry, readable or not; False if there was none."""


class Ingesters(Protocol):
    """The way to a running ingester. Both methods raise ServiceUnreachableError without Redis."""

    def is_heard(self, instance: str) -> bool:
        """Return whether an ingester of that name has reported its status in the last minute, in the ring or not."""

    def tell(self, instance: str, order: IngesterCommand, timeout_seconds: float) -> ActionResult:
        """Give an order and wait for the answer; NO_ANSWER after the timeout."""


class InstanceQueues(Protocol):
    """The messages that wait for an instance."""

    def settle(self, instance: str, queue_action: QueueAction) -> str:
        """Do with them what ``queue_action`` says and return in a sentence what was done. Raises
        ServiceUnreachableError.
        """


class AuditLog(Protocol):
    """Log of all actions."""

    def begin(self, actor: Actor, action: RingAction, instance: str) -> int:
        """Write a line for an action that begins, durably; returns its number. Raises ServiceUnreachableError: then the
        action must not be done.
        """

    def end(self, number: int, outcome: ActionOutcome, detail: str) -> None:
        """Write the result of an action. Must not raise: the action is done by then."""
