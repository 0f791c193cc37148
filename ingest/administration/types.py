"""Actions of an operator on one ingester of the ring, and their results."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


class RingAction(StrEnum):
    """An action, by its name in the audit log and in REST answers."""

    FLUSH = "flush"
    SET_READ_ONLY = "set-read-only"
    UNSET_READ_ONLY = "unset-read-only"
    PREPARE_SHUTDOWN = "prepare-shutdown"
    CANCEL_SHUTDOWN = "cancel-prepared-shutdown"
    SET_UNREGISTER = "set-unregister-on-shutdown"
    SHUTDOWN = "shutdown"
    RESTART = "restart"
    FORGET = "forget"


class ActionOutcome(StrEnum):
    """Result of an action."""

    DONE = "done"
    UNCHANGED = "unchanged"  #: it was so already
    ACCEPTED = "accepted"  #: the ingester has heard it and works on it
    NOT_FOUND = "not found"
    CONFLICT = "conflict"  #: refused as things are; nothing was done
    NO_ANSWER = "no answer"  #: the ingester did not answer in time
    FAILED = "failed"  #: it was tried and did not go through; trying again is safe
    UNAVAILABLE = "unavailable"  #: Redis or the audit log cannot be reached; nothing was done


#: Outcomes after which what was asked for is so, or is on its way.
GOOD = frozenset({ActionOutcome.DONE, ActionOutcome.UNCHANGED, ActionOutcome.ACCEPTED})


class IngesterCommand(StrEnum):
    """Orders and questions to an ingester over its queue. The words travel on the wire."""

    FLUSH = "flush"
    FLUSH_AND_WAIT = "flush-and-wait"
    GET_PREPARED = "get-prepared"
    PREPARE_SHUTDOWN = "prepare-shutdown"
    CANCEL_SHUTDOWN = "cancel-shutdown"
    GET_UNREGISTER = "get-unregister"
    UNREGISTER = "unregister"
    KEEP_REGISTERED = "keep-registered"
    UNREGISTER_AS_CONFIGURED = "unregister-as-configured"
    SHUTDOWN = "shutdown"
    RESTART = "restart"


#: Orders that take as long as uploading takes; the others are answered at once.
SLOW_ORDERS = frozenset({IngesterCommand.FLUSH_AND_WAIT, IngesterCommand.SHUTDOWN})


class QueueAction(StrEnum):
    """Fate of the messages that wait for a forgotten instance."""

    REROUTE = "reroute"  #: to the instances that own their series now
    PURGE = "purge"
    KEEP = "keep"  #: for one that comes back within the time payloads are kept


@dataclass(frozen=True, slots=True)
class Actor:
    """Person or program that does an action, and its address."""

    name: str
    source: str  #: an address, or ``manage.py``


@dataclass(frozen=True, slots=True)
class ActionResult:
    """Result of an action or an order, as a word and a sentence."""

    outcome: ActionOutcome
    message: str
    details: Mapping[str, object] = field(default_factory=dict)

    @property
    def is_good(self) -> bool:
        """Return whether the action has succeeded, or will."""
        return self.outcome in GOOD


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Times that an ingester may take to answer."""

    quick_seconds: float
    slow_seconds: float  #: for :data:`SLOW_ORDERS`

    def of(self, order: IngesterCommand) -> float:
        """Return the bound of one order."""
        return self.slow_seconds if order in SLOW_ORDERS else self.quick_seconds


class ServiceUnreachableError(Exception):
    """Redis, or the database of the audit log, cannot be reached; the message says which and why."""
